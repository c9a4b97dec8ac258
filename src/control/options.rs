//! Options of the client port.

use std::collections::BTreeMap;
use std::fmt;
use std::net::IpAddr;
use std::sync::Arc;

use hydrascale_core::state::State;
use hydrascale_core::types::{MachinePrivateKey, Timestamp};
use ipnet::IpNet;
use serde::Serialize;

use crate::dns_challenge::Publisher;
use crate::reloadable::Reloadable;

/// Function that returns the current time.
pub type Clock = Arc<dyn Fn() -> Timestamp + Send + Sync>;
/// Function that returns the cluster's Noise key from the state, unsealed if it is sealed.
pub type NoiseKeySource =
    Arc<dyn Fn(&State) -> Result<MachinePrivateKey, NoiseKeyError> + Send + Sync>;
/// Function that returns addresses by lower-case name for `/bootstrap-dns`; called for every
/// request.
pub type BootstrapNames = Arc<dyn Fn() -> BTreeMap<String, Vec<IpAddr>> + Send + Sync>;

/// Reason why a replica cannot use the cluster's Noise key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NoiseKeyError {
    /// The tailnet does not exist yet.
    #[error("the cluster is not initialised yet")]
    NotInitialised,
    /// The key is sealed, and this replica cannot unseal it.
    #[error("this replica cannot unseal the cluster's Noise key; check cluster.sealing_key_file")]
    Sealed,
}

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
}

impl ControlOptions {
    /// Creates options with the system's clock, an unsealed Noise key and no bootstrap names.
    pub fn new(server_url: &str, version: VersionInfo) -> Self {
        Self {
            server_url: server_url.trim_end_matches('/').to_owned(),
            base_domain: Reloadable::default(),
            version,
            clock: Arc::new(system_clock),
            noise_key: Arc::new(raw_noise_key),
            bootstrap_names: Arc::new(BTreeMap::new),
            challenges: None,
            trusted_proxies: Reloadable::default(),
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

/// headscale release whose REST API this server provides.
pub const HEADSCALE_API: &str = "0.30.0";
/// headscale release whose command line `headscale` provides.
pub const HEADSCALE_CLI: &str = "0.29.2";

/// Version of a program, in the format of headscale's `/version`.
#[derive(Clone, Debug, Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct VersionInfo {
    /// Program version.
    pub version: String,
    /// Commit of the build; may be empty.
    pub commit: String,
    /// Time of the build; may be empty.
    pub build_time: String,
    /// Compiler and platform, under headscale's field name.
    #[serde(rename = "go")]
    pub toolchain: ToolchainInfo,
    /// True if the sources differed from the commit.
    pub dirty: bool,
}

impl VersionInfo {
    /// Returns this information with the version of a headscale release, and the program's own as
    /// its build suffix: `0.30.0+hydrascale.0.1.0`. Tools choose their requests by that version.
    pub fn as_headscale(&self, release: &str) -> Self {
        Self {
            version: format!("{release}+hydrascale.{}", self.version),
            ..self.clone()
        }
    }
}

/// Compiler and platform.
#[derive(Clone, Debug, Default, Serialize)]
pub struct ToolchainInfo {
    /// Compiler version; may be empty.
    pub version: String,
    /// Operating system.
    pub os: String,
    /// Processor architecture.
    pub arch: String,
}

fn system_clock() -> Timestamp {
    let since_epoch = std::time::SystemTime::now()
        .duration_since(std::time::SystemTime::UNIX_EPOCH)
        .unwrap_or_default();
    Timestamp::default().saturating_add(since_epoch)
}

/// Returns the Noise key in the state if it is not sealed.
fn raw_noise_key(state: &State) -> Result<MachinePrivateKey, NoiseKeyError> {
    let stored = state.noise_private_key();
    let bytes = stored.ok_or(NoiseKeyError::NotInitialised)?;
    let bytes: [u8; 32] = bytes.try_into().map_err(|_| NoiseKeyError::Sealed)?;
    Ok(MachinePrivateKey::from_bytes(bytes))
}
