//! Services that a node advertises.

use serde::Deserialize;

/// `tailcfg.C2NVIPServicesResponse`, the answer to `GET /vip-services`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default)]
pub struct VipServicesResponse {
    /// Services that the node has configured or advertises.
    #[serde(rename = "VIPServices")]
    pub services: Option<Vec<VipService>>,
    /// Value of [`super::Hostinfo::services_hash`] for these services.
    #[serde(rename = "ServicesHash")]
    pub hash: String,
}

/// `tailcfg.VIPService`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct VipService {
    /// Name, starting with `svc:`.
    pub name: String,
    /// Ports that the node serves, such as `tcp:80`; `*` for a service in TUN mode.
    pub ports: Option<Vec<String>>,
    /// True if the node wants new connections.
    pub active: bool,
}
