# Three replicas and HAProxy on one host. They survive the failure and the upgrade of a replica, but not of the host.
#
#   echo HOST=10.0.0.10 >.env
#   docker compose up --detach --build
#   docker compose exec a hydrascale apikeys create      # for http://10.0.0.10:8080/console
#
# HOST is a private IPv4 address at which clients reach this host. The configuration is in compose-config/.
# Apply changes with ./compose-upgrade.sh: `up` can restart all replicas at once. See docs/how-to/run-with-compose.md.
name: hydrascale

x-image: &image ${HYDRASCALE_IMAGE:-hydrascale}

x-environment: &environment
  HYDRASCALE_SERVER_URL: http://${HOST:?set HOST to the private IPv4 address of this host}:8080

x-replica: &replica
  image: *image
  pull_policy: never
  user: hydrascale
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  # HYDRASCALE_BACKUP_URL and the AWS_* variables, for backups to a bucket (docs/how-to/back-up.md).
  env_file: [{path: backup.env, required: false}]
  depends_on: {secret: {condition: service_completed_successfully}}
  # Passes while the replica can read the current state, which needs a quorum.
  healthcheck: {test: [CMD, hydrascale, health], interval: 10s, timeout: 10s, start_period: 2m}
  restart: unless-stopped
  stop_grace_period: 60s

services:
  # Pulls or builds the image. Creates the secret with which the replicas form their cluster, and rejoin it without data.
  secret:
    image: *image
    build: {context: .., dockerfile: deploy/Containerfile}
    user: hydrascale
    working_dir: /var/lib/hydrascale
    entrypoint: [sh, -c, test -f bootstrap.key || hydrascale generate sealing-key --file bootstrap.key]
    volumes: ["secret:/var/lib/hydrascale"]
    network_mode: none

  a:
    <<: *replica
    hostname: a
    environment:
      <<: *environment
      HYDRASCALE_CLUSTER_PEER_ADVERTISE_ADDR: 172.30.0.11:7443
    volumes:
      - data-a:/var/lib/hydrascale
      - &config ./compose-config:/etc/hydrascale:ro,z
      - &backups backups:/var/backups/hydrascale
      - &secret secret:/run/secret:ro
    # With a new MAC address, the other containers would not reach a recreated one until their ARP entries expire.
    networks: {default: {ipv4_address: 172.30.0.11, mac_address: "02:00:00:00:00:11"}}

  b:
    <<: *replica
    hostname: b
    environment:
      <<: *environment
      HYDRASCALE_CLUSTER_PEER_ADVERTISE_ADDR: 172.30.0.12:7443
    volumes: ["data-b:/var/lib/hydrascale", *config, *backups, *secret]
    networks: {default: {ipv4_address: 172.30.0.12, mac_address: "02:00:00:00:00:12"}}

  c:
    <<: *replica
    hostname: c
    environment:
      <<: *environment
      HYDRASCALE_CLUSTER_PEER_ADVERTISE_ADDR: 172.30.0.13:7443
    volumes: ["data-c:/var/lib/hydrascale", *config, *backups, *secret]
    networks: {default: {ipv4_address: 172.30.0.13, mac_address: "02:00:00:00:00:13"}}

  # HAProxy carries the relays, but not STUN.
  stun:
    image: *image
    pull_policy: never
    user: hydrascale
    cap_drop: [ALL]
    command: [stun, --metrics-listen, "0.0.0.0:9090"]
    ports: ["${HOST}:3478:3478/udp"]
    depends_on: {secret: {condition: service_completed_successfully}}
    networks: {default: {ipv4_address: 172.30.0.14, mac_address: "02:00:00:00:00:14"}}
    # The responder has no handler for SIGTERM, which process 1 would ignore.
    init: true
    restart: unless-stopped

  haproxy:
    image: docker.io/library/haproxy:2.6.36
    environment:
      REPLICA_A: 172.30.0.11:8080
      REPLICA_B: 172.30.0.12:8080
      REPLICA_C: 172.30.0.13:8080
      HYDRASCALE_HAPROXY_SOCKET: /tmp/admin.sock
    ports: ["${HOST}:8080:8080"]
    volumes: ["./haproxy.cfg:/usr/local/etc/haproxy/haproxy.cfg:ro,z"]
    networks: {default: {ipv4_address: 172.30.0.10}}
    # HAProxy reserves memory for each file that it may open.
    ulimits: {nofile: 65536}
    restart: unless-stopped

  # The public side of Funnel (how-to/publish-with-funnel.md): FUNNEL_AUTH_KEY=KEY docker compose --profile funnel up --detach --no-recreate
  ingress:
    profiles: [funnel]
    image: *image
    pull_policy: never
    user: hydrascale
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true"]
    command: [ingress, --listen, "0.0.0.0:20443=443", --tailscaled-socket, /run/tailscale/tailscaled.sock]
    ports: ["443:20443"]
    volumes: ["ingress-socket:/run/tailscale"]
    depends_on: {secret: {condition: service_completed_successfully}}
    networks: {default: {ipv4_address: 172.30.0.15}}
    restart: unless-stopped

  ingress-node:
    profiles: [funnel]
    image: docker.io/tailscale/tailscale:v1.104.4
    hostname: ingress
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true"]
    environment:
      TS_AUTHKEY: ${FUNNEL_AUTH_KEY:-}
      TS_AUTH_ONCE: "true"
      TS_EXTRA_ARGS: --login-server=http://${HOST}:8080
      TS_SOCKET: /run/tailscale/tailscaled.sock
      TS_STATE_DIR: /var/lib/tailscale
      TS_USERSPACE: "true"
    volumes: ["ingress-state:/var/lib/tailscale", "ingress-socket:/run/tailscale"]
    networks: {default: {ipv4_address: 172.30.0.16}}
    restart: unless-stopped

  # A recorder of SSH sessions (reference/recorder.md): RECORDER_AUTH_KEY=KEY docker compose --profile recorder up --detach --no-recreate
  recorder:
    profiles: [recorder]
    image: *image
    pull_policy: never
    # tailscaled gives identity tokens only to root. The image's own entrypoint would change to another user.
    user: root
    entrypoint: [hydrascale]
    cap_drop: [ALL]
    cap_add: [NET_BIND_SERVICE]
    security_opt: ["no-new-privileges:true"]
    command: [recorder, --tailscaled-socket, /run/tailscale/tailscaled.sock]
    volumes: ["recorder-spool:/var/lib/hydrascale-recorder", "recorder-socket:/run/tailscale"]
    depends_on: {secret: {condition: service_completed_successfully}, recorder-node: {condition: service_started}}
    # tailscaled forwards the sessions to its own loopback address.
    network_mode: service:recorder-node
    restart: unless-stopped
    # There is no second recorder, so this one accepts sessions until it can stop without interrupting any.
    stop_signal: SIGHUP
    stop_grace_period: 15m

  recorder-node:
    profiles: [recorder]
    image: docker.io/tailscale/tailscale:v1.104.4
    hostname: recorder
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true"]
    environment:
      TS_AUTHKEY: ${RECORDER_AUTH_KEY:-}
      TS_AUTH_ONCE: "true"
      TS_EXTRA_ARGS: --login-server=http://${HOST}:8080
      TS_SOCKET: /run/tailscale/tailscaled.sock
      TS_STATE_DIR: /var/lib/tailscale
      TS_USERSPACE: "true"
    volumes: ["recorder-state:/var/lib/tailscale", "recorder-socket:/run/tailscale"]
    networks: {default: {ipv4_address: 172.30.0.17}}
    restart: unless-stopped

networks:
  default:
    ipam: {config: [{subnet: 172.30.0.0/24}]}

# Compose takes a name of one letter for a Windows drive, and silently does not mount that volume.
volumes:
  secret: {}
  backups: {}
  data-a: {}
  data-b: {}
  data-c: {}
  ingress-state: {}
  ingress-socket: {}
  recorder-spool: {}
  recorder-state: {}
  recorder-socket: {}
