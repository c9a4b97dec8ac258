//! Configuration of a replica under test, as an operator would write it.

use std::path::Path;

use crate::certificate;
use crate::network::address::{
    BALANCER_IP, CLIENT_PORT, CONTROL_NAME, GRPC_PORT, METRICS_PORT, PEER_PORT, RELAY_PORT,
    STUN_PORT, balancer_address, replica_ip,
};
use crate::network::links;
use crate::network::sites::{self, Site};

/// MagicDNS suffix of the tailnet under test.
pub(super) const BASE_DOMAIN: &str = "tail.test";

/// Timeout of the command line, long enough for a slow test machine.
const COMMAND_TIMEOUT: &str = "20s";

/// File with the bootstrap secret of replicas that form a cluster by themselves, in the scenario's
/// directory.
pub(super) const BOOTSTRAP_KEY: &str = "bootstrap.key";
/// DNS name that resolves to the addresses of all replicas.
const PEERS_NAME: &str = "replicas.test";

/// Returns the lines of a hosts file for [`PEERS_NAME`].
pub(super) fn peers_hosts(count: usize) -> String {
    let lines = (0..count).map(|index| format!("{} {PEERS_NAME}\n", replica_ip(index)));
    lines.collect()
}

/// Component that terminates the TLS of clients.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Tls {
    /// None: clients use plain HTTP, with Noise inside.
    #[default]
    Off,
    /// The replicas; the balancer forwards TLS.
    Replicas,
    /// The balancer.
    Balancer,
    /// The replicas, with the certificate that the keys in [`Options::blocks`] order.
    Acme,
}

impl Tls {
    /// Returns the control URL for clients, which is the URL of the balancer.
    pub fn url(self) -> String {
        let scheme = match self {
            Self::Off => "http",
            Self::Replicas | Self::Balancer => "https",
            Self::Acme => return format!("https://{CONTROL_NAME}:{CLIENT_PORT}"),
        };
        format!("{scheme}://{}", balancer_address())
    }
}

/// Default factor by which the timers of replicas under test are stretched.
pub const TIMING_MULTIPLIER: u32 = 3;

/// Options of a cluster under test.
#[derive(Clone, Copy, Debug)]
pub struct Options {
    /// Factor for Raft's timers. Virtual machines with two cores stall for longer than production
    /// timers allow.
    pub timing_multiplier: u32,
    /// Number of log entries between two snapshots, and number of entries kept after one; `None`
    /// for the product's defaults.
    pub snapshot_every: Option<u64>,
    /// Value of the setting `log.level`.
    pub log_level: &'static str,
    /// Component that terminates the TLS of clients.
    pub tls: Tls,
    /// Additional lines of the `cluster:` block, each after a line break and two spaces.
    pub cluster_lines: &'static str,
    /// Additional lines of the `dns:` block, in the same form.
    pub dns_lines: &'static str,
    /// Additional lines of the `derp:` block, in the same form.
    pub derp_lines: &'static str,
    /// Additional blocks. In all additional lines, `$ADDRESS` is the address of the replica.
    pub blocks: &'static str,
    /// Additional environment variables of the replicas and their commands.
    pub variables: &'static [(&'static str, &'static str)],
    /// True if clients get a global name server. `dns_lines` then continue its block `nameservers:`,
    /// as in "\n    split: ...".
    pub global_nameserver: bool,
    /// True if the relays have a certificate that clients trust, instead of a pinned one.
    pub trusted_relays: bool,
    /// True if the relays are announced at the balancer, as by default, instead of on their own ports.
    pub balanced_relays: bool,
    /// True if the relays also have an IPv6 address. Each then has another port.
    pub dual_stack_relays: bool,
    /// True if replicas connect to each other by name. Each replica resolves these names to its own
    /// proxies.
    pub proxied: bool,
    /// True if each replica has its own wall clock. Requires `proxied`.
    pub own_clock: bool,
    /// True if the syncs of each replica can be delayed. Requires `proxied`.
    pub slow_sync: bool,
    /// True if the monotonic clock of each replica can leap. Requires `proxied`.
    pub leap: bool,
    /// Number of replicas that form the cluster by themselves; `None` if they join with tokens.
    pub expect: Option<usize>,
    /// Size in MiB of a separate disk for each data directory; `None` for a plain directory.
    pub disk_mib: Option<u32>,
    /// Site and zone of each replica, on a network that has [their hosts](sites::Network::add_replicas).
    /// Empty without such a network.
    pub sites: &'static [Site],
}

impl Options {
    /// Options of a production cluster.
    pub const PRODUCTION: Self = Self {
        timing_multiplier: 1,
        snapshot_every: None,
        log_level: "info",
        tls: Tls::Off,
        cluster_lines: "",
        dns_lines: "",
        derp_lines: "",
        blocks: "",
        variables: &[],
        global_nameserver: false,
        trusted_relays: false,
        balanced_relays: false,
        dual_stack_relays: false,
        proxied: false,
        own_clock: false,
        slow_sync: false,
        leap: false,
        expect: None,
        disk_mib: None,
        sites: &[],
    };
}

impl Default for Options {
    fn default() -> Self {
        Self { timing_multiplier: TIMING_MULTIPLIER, log_level: "debug", ..Self::PRODUCTION }
    }
}

/// Returns the text of `config.yaml` for replica `index`, whose files are in `dir`.
pub(super) fn text(index: usize, name: &str, dir: &Path, options: &Options) -> String {
    let address = replica_ip(index);
    let advertised = if options.proxied { links::host_name(name) } else { address.to_string() };
    let url = server_url(options);
    let (certificate, relay_certificate) = certificate_lines(dir, options);
    let relay = relay_lines(index, &relay_certificate, options);
    let grpc = match options.tls {
        Tls::Replicas | Tls::Acme => format!("\ngrpc_listen_addr: {address}:{GRPC_PORT}"),
        Tls::Off | Tls::Balancer => String::new(),
    };
    let nameservers = match options.global_nameserver {
        true => "true\n  nameservers:\n    global: [127.0.0.1]",
        false => "false",
    };
    let dir = dir.display();
    let Options {
        timing_multiplier, log_level, cluster_lines, dns_lines, derp_lines, blocks, ..
    } = options;
    let snapshots = options
        .snapshot_every
        .map(|entries| format!("\n    snapshot_every: {entries}\n    log_kept: {entries}"))
        .unwrap_or_default();
    let place = match options.expect {
        Some(count) => format!(
            "\n  bootstrap_expect: {count}\n  peers: [\"{PEERS_NAME}:{PEER_PORT}\"]\n  \
             bootstrap_secret_file: ../{BOOTSTRAP_KEY}"
        ),
        None if index == 0 => String::new(),
        None => "\n  join_token_file: join-token".to_owned(),
    };
    let zone = options
        .sites
        .get(index)
        .map(|site| format!("\n  zone: {}", sites::NAMES[*site]))
        .unwrap_or_default();
    // The PROXY protocol is optional, because tests also connect directly, from the same addresses.
    format!(
        "server_url: {url}
listen_addr: {address}:{CLIENT_PORT}{certificate}{grpc}
proxy_protocol: {{client: [{BALANCER_IP}/24], optional: true}}
metrics_listen_addr: {address}:{METRICS_PORT}
unix_socket: {dir}/replica.sock
unix_socket_permission: \"0700\"
noise:
  private_key_path: noise_private.key
prefixes:
  v4: 100.64.0.0/10
  v6: fd7a:115c:a1e0::/48
dns:
  magic_dns: true
  base_domain: {BASE_DOMAIN}
  override_local_dns: {nameservers}{dns_lines}
derp:
  server:
    stun_listen_addr: {address}:{STUN_PORT}{derp_lines}
cli:
  timeout: {COMMAND_TIMEOUT}
log:
  level: {log_level}
cluster:
  data_dir: data
  replica_name: {name}
  peer_listen_addr: {address}:{PEER_PORT}
  peer_advertise_addr: {advertised}:{PEER_PORT}{place}{zone}{cluster_lines}
  raft:
    timing_multiplier: {timing_multiplier}{snapshots}{relay}
{blocks}"
    )
    .replace("$ADDRESS", &address.to_string())
}

/// Returns the block `cluster.derp`.
fn relay_lines(index: usize, certificate: &str, options: &Options) -> String {
    if options.balanced_relays {
        return String::new();
    }
    let address = replica_ip(index);
    let listen = match options.dual_stack_relays {
        true => format!("\"[::]:{}\"\n    public_ipv6: \"::1\"", usize::from(RELAY_PORT) + index),
        false => format!("{address}:{RELAY_PORT}"),
    };
    format!(
        "
  derp:
    listen_addr: {listen}
    public_host: {address}
    public_ipv4: {address}
    insecure_for_tests: true{certificate}"
    )
}

/// Returns the configuration lines for the replica's certificate, for clients and for the relay.
/// The certificate is in the scenario's directory, one level above the replica's.
fn certificate_lines(dir: &Path, options: &Options) -> (String, String) {
    let lines = |dir: &Path, cert_key: &str, key_key: &str| {
        let cert = certificate::certificate(dir);
        let key = certificate::key(dir);
        format!("\n{cert_key}: {}\n{key_key}: {}", cert.display(), key.display())
    };
    let relay = |dir: &Path| lines(dir, "    cert_file", "    key_file");
    let scratch = dir.parent().unwrap_or(dir);
    if options.tls == Tls::Replicas {
        (lines(scratch, "tls_cert_path", "tls_key_path"), relay(scratch))
    } else if options.trusted_relays && options.tls != Tls::Acme {
        (String::new(), relay(&certificate::relay_dir(scratch)))
    } else {
        Default::default()
    }
}

/// On a network with sites, the replicas use the name of the first site, which they can resolve.
fn server_url(options: &Options) -> String {
    match options.sites.first().filter(|_| options.tls == Tls::Replicas) {
        Some(site) => format!("https://{}.{CONTROL_NAME}:{CLIENT_PORT}", sites::NAMES[*site]),
        None => options.tls.url(),
    }
}
