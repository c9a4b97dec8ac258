# Three replicas and HAProxy on one host. They survive the failure and the upgrade of a replica, but not of the host.
#
#   export HOST=10.0.0.10
#   docker compose up --detach --build
#   docker compose exec a hydrascale apikeys create      # for http://10.0.0.10:8080/console
#
# HOST is a private IPv4 address at which clients reach this host. For a name and TLS, see haproxy.cfg.
name: hydrascale

x-replica: &replica
  image: hydrascale
  pull_policy: never
  user: hydrascale
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  configs: [{source: hydrascale, target: /etc/hydrascale/config.yaml}]
  # HYDRASCALE_BACKUP_URL and the AWS_* variables, for backups to a bucket (docs/BACKUPS.md).
  env_file: [{path: backup.env, required: false}]
  depends_on: {secret: {condition: service_completed_successfully}}
  restart: unless-stopped
  stop_grace_period: 60s

services:
  # Creates the secret with which the replicas form their cluster.
  secret:
    image: hydrascale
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
      HYDRASCALE_CLUSTER_PEER_ADVERTISE_ADDR: 172.30.0.11:7443
    volumes: ["data-a:/var/lib/hydrascale", "backups:/var/backups/hydrascale", "secret:/run/secret:ro"]
    networks: {default: {ipv4_address: 172.30.0.11}}

  b:
    <<: *replica
    hostname: b
    environment:
      HYDRASCALE_CLUSTER_PEER_ADVERTISE_ADDR: 172.30.0.12:7443
    volumes: ["data-b:/var/lib/hydrascale", "backups:/var/backups/hydrascale", "secret:/run/secret:ro"]
    networks: {default: {ipv4_address: 172.30.0.12}}

  c:
    <<: *replica
    hostname: c
    environment:
      HYDRASCALE_CLUSTER_PEER_ADVERTISE_ADDR: 172.30.0.13:7443
    volumes: ["data-c:/var/lib/hydrascale", "backups:/var/backups/hydrascale", "secret:/run/secret:ro"]
    networks: {default: {ipv4_address: 172.30.0.13}}

  # HAProxy carries the relays, but not STUN.
  stun:
    image: hydrascale
    pull_policy: never
    user: hydrascale
    cap_drop: [ALL]
    command: [stun]
    ports: ["${HOST}:3478:3478/udp"]
    depends_on: {secret: {condition: service_completed_successfully}}
    networks: {default: {ipv4_address: 172.30.0.14}}
    # The responder has no handler for SIGTERM, which process 1 would ignore.
    init: true
    restart: unless-stopped

  haproxy:
    image: haproxy:2.6.36
    environment:
      REPLICA_A: 172.30.0.11:8080
      REPLICA_B: 172.30.0.12:8080
      REPLICA_C: 172.30.0.13:8080
      HYDRASCALE_HAPROXY_SOCKET: /tmp/admin.sock
    ports: ["${HOST}:8080:8080"]
    volumes: ["./haproxy.cfg:/usr/local/etc/haproxy/haproxy.cfg:ro"]
    networks: {default: {ipv4_address: 172.30.0.10}}
    # HAProxy reserves memory for each file that it may open.
    ulimits: {nofile: 65536}
    restart: unless-stopped

  # The public side of Funnel (FUNNEL.md): HOST=ADDRESS FUNNEL_AUTH_KEY=KEY docker compose --profile funnel up --detach
  ingress:
    profiles: [funnel]
    image: hydrascale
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
    image: tailscale/tailscale:v1.102.5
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

configs:
  hydrascale:
    content: |
      server_url: http://${HOST:?set HOST to the private IPv4 address of this host}:8080
      listen_addr: 0.0.0.0:8080
      proxy_protocol: {client: [172.30.0.10]}
      unix_socket: /run/hydrascale/hydrascale.sock
      prefixes: {v4: 100.64.0.0/10, v6: "fd7a:115c:a1e0::/48"}
      dns: {base_domain: tailnet.internal, override_local_dns: false}
      backup: {directory: /var/backups/hydrascale, recovery_secret_file: /run/secret/recovery.key}
      cluster:
        bootstrap_expect: 3
        peers: [172.30.0.11:7443, 172.30.0.12:7443, 172.30.0.13:7443]
        bootstrap_secret_file: /run/secret/bootstrap.key

networks:
  default:
    ipam: {config: [{subnet: 172.30.0.0/24}]}

volumes: {secret: {}, backups: {}, data-a: {}, data-b: {}, data-c: {}, ingress-state: {}, ingress-socket: {}}
