# Configuration of one Hydrascale replica. Copy it to /etc/hydrascale/config.yaml on each host and
# change the settings that differ: at least cluster.peer_advertise_addr.
#
# Keys that also exist in headscale have the same meaning here; `cluster:` is specific to Hydrascale.
# Every key can also be set by an environment variable: HYDRASCALE_ (or HEADSCALE_), then the key in
# upper case with `_` for `.`, such as HYDRASCALE_CLUSTER_DATA_DIR. Relative paths are relative to
# the directory of this file. `hydrascale configtest` checks the file and lists its errors.

# URL at which clients reach the cluster: a load balancer, or a DNS name that resolves to all
# replicas. Must be the same on all replicas. This value matches the unmodified haproxy.cfg, which
# uses plain HTTP. Plain HTTP needs a private IP address as the host, because clients reconnect to
# any other host only by TLS. For a host name, use https:// and follow the instructions at the top
# of haproxy.cfg.
server_url: http://10.0.0.10:8080

# Listen address of this replica for clients. `0.0.0.0` means all interfaces, IPv4 and IPv6.
listen_addr: 0.0.0.0:8080

# Certificate and key of the client port (PEM). Renewed files are used within a minute, or at once
# after `systemctl reload hydrascale`. Without them the port uses plain HTTP, which is meant for a
# private network or a load balancer that terminates TLS.
tls_cert_path: ""
tls_key_path: ""

# Instead of these files: a certificate that the cluster orders and renews (how-to/get-certificates.md).
# tls_letsencrypt_hostname: hs.example.com
# tls_letsencrypt_challenge_type: HTTP-01   # or TLS-ALPN-01, DNS-01
# tls_letsencrypt_listen: ":http"           # for HTTP-01; redirects other requests to server_url
# acme_url: https://acme-v02.api.letsencrypt.org/directory
# acme_ca_file: acme-ca.pem                 # root certificate of a private authority's server
# acme_email: ops@example.com
# acme_profile: shortlived                  # by default the authority chooses

# Clients of an https:// address try port 80 first. Without a load balancer, serve their encrypted
# sessions there. The port also answers HTTP-01, and redirects other requests. Off by default.
# http_listen_addr: ":80"

# TCP load balancers that pass on each client's address by the PROXY protocol, version 1 or 2, as
# haproxy.cfg does. Connections from these addresses must start with the PROXY header. The header is
# not accepted from any other host.
proxy_protocol:
  client: [192.0.2.10] # listen_addr, including the REST API
  # members: true # for listen_addr, also the IP address in peer_advertise_addr of each member
  # members_secret: 16 or more random characters # the members' HAProxy must sign its headers with it
  # grpc: []
  # relay: [] # cluster.derp.listen_addr
  # optional: true # only while you switch the balancer: without its header, a client can forge one

# Address that keepalived moves between the hosts, which each run HAProxy (proxy_protocol.members).
# After a change, restart the replica and run `hydrascale setup balancer --install`.
# floating_address: 192.0.2.100

# HTTP proxies, whose X-Forwarded-For header is trusted, and other public hosts that are exempt from
# per-address limits, such as health checkers. Do not list a TCP load balancer here: it
# forwards the header that a client has written.
# trusted_proxies: [198.51.100.7]

# Web console at SERVER_URL/console (how-to/use-the-console.md). It needs the same credentials as the REST API.
console:
  enabled: true

# Listen address for metrics and debug pages. Do not expose it to the internet. "" disables it.
metrics_listen_addr: 127.0.0.1:9090

# Listen address for gRPC and REST, for tools built for headscale 0.29 or older. The port is open if this
# replica has a certificate, or with grpc_allow_insecure, which sends API keys unencrypted.
# "" disables it.
# grpc_listen_addr: ":50443"
# grpc_allow_insecure: false

# Local socket for the command line. Every user who can open it can administer the tailnet.
unix_socket: /var/run/hydrascale/hydrascale.sock
unix_socket_permission: "0770"

# Prefixes of the nodes' IP addresses; at least one is required. Must be the same on all replicas.
prefixes:
  v4: 100.64.0.0/10
  v6: fd7a:115c:a1e0::/48
  allocation: sequential # or: random

# Headscale's Noise key. It is imported once, when the cluster is created, so that its clients can
# connect.
# noise:
#   private_key_path: /var/lib/headscale/noise_private.key

# Headscale's database. The first start of a new cluster imports it (how-to/migrate-from-headscale.md).
# database:
#   type: sqlite # or: postgres
#   sqlite: {path: /var/lib/headscale/db.sqlite}
#   postgres: {host: localhost, port: 5432, name: headscale, user: headscale, pass: secret, ssl: verify-full}

# DNS settings of the tailnet. Must be the same on all replicas.
dns:
  # Nodes have the DNS names <name>.<base_domain>. The host of server_url must not be in
  # base_domain.
  magic_dns: true
  base_domain: tailnet.example.com
  # false: clients keep their own resolvers for all other names. true: they send these queries to
  # the global nameservers, whose operator then sees every name that your devices look up.
  override_local_dns: false
  nameservers:
    global: [] # such as [10.0.0.53]
    # split:
    #   corp.example.com: [10.0.0.53]
  search_domains: []
  extra_records: []
  #  - {name: grafana.tailnet.example.com, type: A, value: 100.64.0.3}
  #  - {name: git.example.com, type: ALIAS, value: web} # follows the node web; or: svc:web
  # Instead of extra_records: a JSON list of such records. A change to the file takes effect within
  # seconds, for all replicas. If the replicas' files differ, the most recently changed one applies.
  # extra_records_path: records.json
  # Public addresses of the ingresses. The provider below publishes them for the names that have
  # Funnel on; see how-to/publish-with-funnel.md.
  # funnel_addresses: [203.0.113.10]
  # Certificates for `tailscale cert` and `tailscale serve`; see how-to/configure-dns.md. Configure one provider,
  # the same on all replicas.
  # certificates:
  #   provider: builtin # the replicas are the name servers of base_domain; or: rfc2136
  #   builtin:
  #     # UDP and TCP. On a host with several addresses, name the one that receives the queries.
  #     listen_addr: 192.0.2.11:53
  #     nameservers: [replica-1.example.com, replica-2.example.com, replica-3.example.com]
  #   rfc2136:
  #     server: ns1.example.com:53 # primary name server, over TCP
  #     zone: example.com # default: base_domain
  #     key_name: hydrascale
  #     key_algorithm: hmac-sha256 # or: hmac-sha384, hmac-sha512
  #     key_file: tsig.secret # the secret in base64; read at start
  #     # Servers that must have a new record, as host:port. Default: the NS records of the zone.
  #     check_servers: []

# Access policy. The mode must be the same on all replicas.
policy:
  mode: database # policy set with `hydrascale policy set`; or: file
  # path: policy.hujson # for `mode: file`: read at start and on reload, applies to all replicas

node:
  # Lifetime of a node's key, such as 180d; 0 = no expiry. Keys of tagged nodes never expire.
  expiry: 180d
  # Instead of `expiry`: the lifetime in a cluster that is created with this file. An existing
  # cluster keeps its own.
  # initial_expiry: 180d
  # true: only keys from single sign-on expire. Default: false, or true with headscale's oidc.expiry.
  # expiry_sso_only: false
  # How long before its key expires a client starts to show a warning, at most a quarter of
  # `expiry`; 0 = never. Default: 7d, or 0 if a provider has use_expiry_from_token.
  # expiry_warning: 7d
  # Older clients tell their users to update; see how-to/manage-nodes.md. Default: none.
  # client_version:
  #   minimum: 1.90.0 # older clients cannot log in; those that are logged in keep their access
  #   recommended: 1.104.4
  # Maximum number of nodes per user; 0 = no limit. Tagged nodes do not count.
  max_per_user: 0
  # Delete nodes that stay offline this long, such as 90d; at least 1d, or 0 = never. Outages of the
  # cluster do not count. Try the value first: hydrascale nodes prune --not-seen 90d --dry-run
  prune_after: 0
  ephemeral:
    # Time offline after which an ephemeral node is deleted; must be more than 65s.
    inactivity_timeout: 30m
    # An ephemeral node that got the name pod-1 gets the name pod once the ephemeral node with that
    # name is gone, if both have the same user or the same tags; see reference/nodes.md.
    reuse_names: false
  routes:
    # Clients use the nearest router of a subnet, instead of one primary for all; see reference/routes.md.
    regional: false
    # Probes of routers that share a subnet. A primary that stops answering is replaced within
    # probe_interval + probe_timeout. The cluster uses the leader's settings.
    ha:
      probe_interval: 6s # 0 = off; default: probe_timeout + 1s
      probe_timeout: 5s

preauth_keys:
  # How long a key that was revoked through API v2 is still listed; 0 = forever.
  revoked_retention: 168h
  # How long an expired or used-up key is still listed. Its nodes are not affected.
  expired_retention: 720h
  # Maximum number of existing nodes that one key can have registered; 0 = no limit.
  max_nodes: 0

# Maximum lifetimes of new credentials; 0 = no limit. A request for a longer lifetime is refused.
# A key must meet both the limit for its type and the limit for where it is created.
max_lifetime:
  # Pre-auth keys.
  auth_key: 0
  # API keys.
  api_key: 0
  # Secrets of OAuth clients. An older secret gets no tokens until `oauth-clients rotate` replaces it.
  client_secret: 0
  # Keys that are created through API v2, for example by Terraform.
  api_v2: 90d
  # Keys that are created in the console, or after `hydrascale login`.
  console: 365d

# Client settings.
logtail:
  enabled: false # no log upload
taildrop:
  enabled: true # file sharing
auto_update:
  enabled: false # true affects only devices that have no preference yet (reference/settings.md)

# Relay (DERP) and STUN server of this replica. Clients reach both at the host of server_url, unless
# cluster.derp names another address (how-to/configure-relays.md).
derp:
  # true: `cluster status` warns if a replica's relay or STUN address does not answer as that replica.
  check_addresses: true
  server:
    # true: only nodes of the tailnet can use the relay.
    verify_clients: true
    stun_listen_addr: 0.0.0.0:3478
    # ID, code and name of the DERP region; 0 = the lowest free ID from 900, "" = the replica's name.
    # A replica keeps the ID from its first start.
    region_id: 0
    region_code: ""
    region_name: ""
  # Up to 12 DERP maps with more relays: URLs (JSON), then files (YAML). Use the same lists on all
  # replicas; the leader reads them after its election and on reload.
  urls: []
  paths: []
  # true: the leader also reads them at this interval.
  auto_update_enabled: false
  update_frequency: 3h

webhooks:
  # Networks in which endpoints can have a private address or use plain HTTP, such as
  # [10.0.0.7/32]. Without an entry, events go only to public addresses, with HTTPS.
  # This also applies to log streams and to the issuers of federated identities.
  allowed_networks: []
  # Names that HTTPS_PROXY resolves, such as [hooks.slack.com]. Every tailnet can reach
  # their port 443. For other names, the replica checks the address and gives it to the proxy.
  proxy_resolved_hosts: []

# Retention of the audit log, and a syslog server to which this replica sends all records.
audit:
  max_age: 365d
  max_size_mib: 16 # for changes, and again for logins; the two refusal logs get a quarter each
  # syslog: tcp://syslog.example.com:601 # or udp://HOST:PORT, unix:///dev/log

log:
  level: info # error, warn, info, debug, trace
  format: text # or: json

# Export of traces over OTLP/gRPC; disabled without an endpoint.
# otlp:
#   endpoint: http://127.0.0.1:4317
#   sample_ratio: 0.1

# Remote command-line access to a cluster. The first address that answers is used. Create the
# API key with `hydrascale apikeys create`.
# cli:
#   address: [replica-1.example.com:8080, replica-2.example.com:8080]
#   api_key: hskey-api-...
#   timeout: 5s
#   insecure: false
#   # Headscale version that `-o json` imitates: 0.29 (default if called as `headscale`) or 0.30.
#   output_form: 0.30

# Archive of connection logs and recorded sessions (reference/archive.md). Its retention is the
# tailnet setting archive.max_age.
# archive:
#   # S3-compatible bucket, the same on all replicas. Without it, the archive is in the data
#   # directories. The endpoint and the credentials come from the AWS_* environment variables.
#   url: s3://example-archive/production
#   # Size for all tailnets together: 10 GiB on disks, and 1 TiB in a bucket.
#   max_size_mib: 10240

# Automatic backups (how-to/back-up.md): within five minutes of a change, and otherwise at this interval.
# Hourly, daily and weekly generations are kept, and at least `keep` backups. The packages create
# this directory; put it on a different disk from the data. Remove the block to turn backups off.
backup:
  directory: /var/backups/hydrascale
  interval: 24h
  keep: 7
  # S3-compatible bucket for encrypted backups, which survive the loss of all hosts. The endpoint and
  # the credentials come from the AWS_* environment variables.
  # url: s3://example-backups/production
  # File from `hydrascale generate recovery-secret`, the same on all replicas. Keep a copy elsewhere.
  # recovery_secret_file: /etc/hydrascale/recovery.key

# Single sign-on (how-to/set-up-sso.md); the same on all replicas. Redirect URL: SERVER_URL/oidc/callback.
# oidc:
#   issuer: https://id.example.com
#   display_name: Example  # on the login page
#   client_id: hydrascale
#   # Read at each use; ${VARIABLE} is replaced. Alternative: client_secret.
#   client_secret_path: /etc/hydrascale/oidc-secret
#   # true: a new cluster is created only if the provider answers. Later starts never wait for it.
#   only_start_if_oidc_is_available: true
#   scope: [openid, profile, email]  # many providers also need `groups`
#   extra_params: {domain_hint: example.com}
#   pkce: {enabled: true, method: S256}  # off by default
#   # An account must pass each list that is not empty.
#   allowed_domains: [example.com]
#   allowed_users: []
#   allowed_groups: []
#   # true: without a list, every account is meant to be admitted. Never works for a public provider.
#   admit_all: false
#   # Whether invited guests can log in here: never, also (beside the accounts that pass the lists) or only.
#   guests: never
#   # true: an e-mail address counts only if the provider has verified it.
#   email_verified_required: true
#   # false: an SSH check also passes if the provider does not say when the user last authenticated,
#   # so an open session at the provider can be enough.
#   auth_time_required: true
#   # Claims for the user name, the e-mail address and the groups. Each is a whole name, such as
#   # https://example.com/groups, or a path, such as realm_access.roles. An address in a claim other
#   # than `email` is verified if it equals `email`, or if the claim `email_verified` below is true.
#   claims: {name: preferred_username, email: email, groups: groups, email_verified: email_verified}
#   # true: a node expires with the ID token of its login instead of after node.expiry.
#   use_expiry_from_token: false
#   # Groups by role: owner, admin, network_admin, it_admin, auditor, billing_admin. The first
#   # matching role applies; other users become members. Without this key, logins change no role.
#   roles: {admin: [it], auditor: [security]}
#   # Interval at which each user is checked at the provider; 0 = only at logins.
#   # With 0 and without scim, people who have left keep their access until their keys expire.
#   # auto: every 15m, and a login for which the provider issues no refresh token is not refused.
#   refresh_interval: 15m
#   # Age at which the provider refuses refresh tokens, so that users are asked to log in before.
#   # By default, the age that the provider states, or 90d for Okta's own issuer; 0 = no such age.
#   refresh_token_lifetime: 90d
#   # Time that users have to log in after the provider has refused many tokens at once; can be 0.
#   refresh_grace_period: 1h
#   # Provisioning at /scim/v2. The file contains this provider's bearer token, at least 32
#   # characters. required: false also admits users who are not provisioned, and whom SCIM therefore
#   # cannot deactivate; use it only until the provider has sent the existing users.
#   scim: {token_path: /etc/hydrascale/scim-token, required: true}
#   # Additional providers, with the same keys and defaults. The one above has the name `default`.
#   providers:
#     partner: {issuer: "https://id.partner.example", client_id: a, client_secret_path: /etc/b}

cluster:
  # Directory for all persistent data of this replica. Initialize the first replica with `hydrascale
  # cluster init`. For each other one, create a token with `hydrascale cluster join-token create`
  # and run `hydrascale cluster join TOKEN`. Without a `cluster:` block, the directory is
  # `hydrascale` beside headscale's database (database.sqlite.path), or beside
  # noise.private_key_path.
  data_dir: /var/lib/hydrascale

  # Name of the replica in status and logs [default: the hostname]. The name and the address below
  # can be changed with a restart.
  # replica_name: replica-1

  # Listen address for the other replicas (mutual TLS), and the address at which they reach it.
  peer_listen_addr: ":7443"
  # peer_advertise_addr: replica-1.example.com:7443

  # File with a join token, with which the replica joins a cluster if it has no data yet.
  # join_token_file: /etc/hydrascale/join-token

  # Automatic bootstrap, as an alternative to `cluster init` and join tokens: replicas without data
  # and with the same values here form a cluster once exactly `bootstrap_expect` of them are
  # reachable. `peers` lists all replicas, or one DNS name that resolves to all of them. The secret
  # is a key created by `hydrascale generate sealing-key`, the same on all replicas.
  # Without the other two keys, `peers` only lets replicas find each other after all have moved.
  # bootstrap_expect: 3
  # peers: [hydrascale-peers.example.com:7443]
  # bootstrap_secret_file: /etc/hydrascale/bootstrap.key

  # File with the sealing keys. They encrypt the cluster's secrets (its Noise key and the key of its
  # certificate authority) in the log, snapshots and backups. Create the file with `hydrascale
  # generate sealing-key --file FILE` and copy it to every replica, with mode 0600. Keep a copy:
  # without the file, the secrets are lost.
  # sealing_key_file: /etc/hydrascale/sealing.key
  # Instead of the file, its text can come from one of these:
  # sealing_key_env: SEALING_KEYS # name of an environment variable
  # sealing_key_credential: sealing.key # name of a systemd credential
  # sealing_key_command: [vault, kv, get, -field=keys, secret/hydrascale] # no shell; 30 s timeout

  # true: join as a non-voting replica, for distant sites. It serves clients and relays traffic, and
  # no write waits for it. `cluster promote` makes it a voter.
  # non_voting: true

  # true: join as a spare, which is non-voting until a voter has been dead for `spare_after`. A
  # spare of the dead voter's `zone` is preferred. `cluster demote --spare` makes a member a spare.
  # spare: true
  # spare_after: 10m
  # zone: west

  # Zone in which the leader runs while that zone has a healthy voter. Set the same value on all
  # replicas. Default: the leader runs where writes are fastest.
  # preferred_leader_zone: west

  # true: a damaged replica sets its data aside and rejoins, and spares replace dead voters. false on
  # any replica: no replica is replaced without a command.
  # auto_repair: true
  # File with a key from `hydrascale generate sealing-key`, the same on all replicas. With it and
  # `peers`, a replica that has lost all data rejoins under its old name and address.
  # rejoin_secret_file: /etc/hydrascale/bootstrap.key
  # Interval between checks of the stored data and of the newest backup [default: 1m to 6h,
  # depending on how long they take].
  # verify_interval: 1h

  # true: once all replicas are upgraded, the feature level rises automatically, after which the
  # previous version cannot be started. false on any replica: only `cluster upgrade finalize` raises
  # it.
  # auto_upgrade: true

  # How long this replica still serves netmaps to connecting clients after it has lost its
  # quorum, from 10s to 720h. Revocations do not reach these clients; see concepts/availability.md.
  # serve_without_quorum: 15m

  # true: clients reconnect to the public addresses of the replicas (`derp` below) instead of the
  # host of server_url. Only for a cluster without a load balancer: nothing else moves clients away
  # from a frozen replica. The replicas must terminate TLS on the port of server_url.
  # dial_plan: false

  # Only if clients should reach each replica's relay directly instead of at server_url (how-to/configure-relays.md).
  # derp:
    # Host, addresses and ports at which clients reach this replica [default: those of server_url].
    # public_host: replica-1.example.com
    # public_ipv4: 203.0.113.1
    # public_ipv6: 2001:db8::1
    # public_port: 443
    # stun_port: 3478
    # Separate port of the relay, with its own TLS, for a replica that does not serve server_url
    # itself. The default of public_host is then the host of peer_advertise_addr.
    # listen_addr: ":8443"
    # Certificate (PEM) of that port. Without one, the replica creates a self-signed certificate,
    # which the DERP map pins (clients from 1.82).
    # cert_file: /etc/hydrascale/derp.crt
    # key_file: /etc/hydrascale/derp.key

  raft:
    # Multiplier for all timers, 1 to 10; use the same on all replicas. 1 allows round trips of up to
    # 250 ms between replicas, and 2 allows 500 ms. Raise it for longer round trips or slow disks.
    timing_multiplier: 1
    # Number of log entries between two snapshots, and number of entries that are kept before a
    # snapshot for replicas that lag. A replica that lags further receives a snapshot instead.
    snapshot_every: 20000
    log_kept: 20000
