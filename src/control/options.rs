//! Options of the client port.

use std::collections::BTreeMap;
use std::fmt;
use std::net::IpAddr;
use std::sync::Arc;

use hydrascale_acme::dns_challenge::Publisher;
use hydrascale_cluster::{NoiseKeySource, raw_noise_key};
use hydrascale_net::clock::Clock;
use hydrascale_net::reloadable::Reloadable;
use hydrascale_net::version::VersionInfo;
use ipnet::IpNet;
use tokio_util::sync::CancellationToken;

/// Function that returns addresses by lower-case name for `/bootstrap-dns`; called for every
/// request.
pub type BootstrapNames = Arc<dyn Fn() -> BTreeMap<String, Vec<IpAddr>> + Send + Sync>;

/// Options of the client port.
#[derive(Clone)]
pub struct ControlOptions {
    /// URL that clients are configured with, without a trailing slash.
    pub server_url: String,
    /// Name of the tailnet and suffix of its node names, for identity tokens.
    pub base_domain: Reloadable<String>,
    /// Version of this program; `/version` contains it as a headscale version.
    pub version: VersionInfo,
    /// Clock that decides if keys and nodes are expired before the state machine does.
    pub clock: Clock,
    /// Source of the cluster's Noise key.
    pub noise_key: NoiseKeySource,
    /// Names of the control plane and of the relays.
    pub bootstrap_names: BootstrapNames,
    /// Publisher of the challenges for certificates of nodes; absent = no certificates.
    pub challenges: Option<Arc<Publisher>>,
    /// Trusted load balancers and proxies: their own addresses do not identify a client, but the
    /// addresses that they forward do.
    pub trusted_proxies: Reloadable<Vec<IpNet>>,
    /// Cancelled when other options replace these, which happens only in an additional tailnet.
    /// Clients with a map stream then reconnect.
    pub retired: CancellationToken,
}

impl ControlOptions {
    /// Creates options with the system's clock, an unsealed Noise key and no bootstrap names.
    pub fn new(server_url: &str, version: VersionInfo) -> Self {
        Self {
            server_url: server_url.trim_end_matches('/').to_owned(),
            base_domain: Reloadable::default(),
            version,
            clock: Clock::system(),
            noise_key: Arc::new(raw_noise_key),
            bootstrap_names: Arc::new(BTreeMap::new),
            challenges: None,
            trusted_proxies: Reloadable::default(),
            retired: CancellationToken::new(),
        }
    }
}

impl fmt::Debug for ControlOptions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ControlOptions")
            .field("server_url", &self.server_url)
            .field("version", &self.version)
            .finish_non_exhaustive()
    }
}
