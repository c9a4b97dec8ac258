//! Nodes that are published, from the status of `tailscaled` (`ipnstate.Status`).

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};

use hydrascale_sidecar::{NotRunning, check_running};
use hydrascale_types::{FUNNEL_INGRESS, FunnelPorts};
use serde::Deserialize;
use serde::de::IgnoredAny;

use crate::hello::canonical;

/// Fields of the status that the ingress reads. Go writes an empty list or map as null.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct Status {
    backend_state: String,
    #[serde(rename = "TUN", default)]
    has_tun: bool,
    #[serde(rename = "TailscaleIPs")]
    addresses: Option<Vec<IpAddr>>,
    #[serde(rename = "Self")]
    own: Option<NodeStatus>,
    peer: Option<BTreeMap<String, NodeStatus>>,
}

/// `ipnstate.PeerStatus`.
#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct NodeStatus {
    #[serde(rename = "ID")]
    id: String,
    #[serde(rename = "DNSName")]
    dns_name: String,
    #[serde(rename = "PeerAPIURL")]
    peer_api_urls: Option<Vec<String>>,
    cap_map: Option<BTreeMap<String, IgnoredAny>>,
    expired: bool,
}

impl NodeStatus {
    fn attributes(&self) -> impl Iterator<Item = &String> {
        self.cap_map.iter().flat_map(BTreeMap::keys)
    }
}

/// Reason why `tailscaled` is no ingress.
#[derive(Debug, thiserror::Error)]
pub(crate) enum NotAnIngress {
    #[error(transparent)]
    NotRunning(#[from] NotRunning),
    #[error("this node needs a tag that has the {FUNNEL_INGRESS:?} attribute in nodeAttrs")]
    NoAttribute,
}

/// Published node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Target {
    /// Stable ID of the node.
    pub(crate) id: String,
    pub(crate) peer_api: SocketAddr,
    pub(crate) ports: FunnelPorts,
}

/// Published nodes by name.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Directory {
    pub(crate) targets: BTreeMap<String, Target>,
    /// True if this host has routes to the nodes.
    pub(crate) has_tun: bool,
}

impl Directory {
    /// Returns the peers that have a list of Funnel ports, which only the control server can give.
    pub(crate) fn of(status: &Status, is_locked_out: bool) -> Result<Self, NotAnIngress> {
        check_running(&status.backend_state)?;
        let mut own = status.own.iter().flat_map(NodeStatus::attributes);
        if !own.any(|name| name == FUNNEL_INGRESS) {
            return Err(NotAnIngress::NoAttribute);
        }
        if is_locked_out {
            return Err(NotRunning::LockedOut.into());
        }
        let is_reachable = |api: &SocketAddr| {
            let mut own = status.addresses.iter().flatten();
            own.any(|own| own.is_ipv4() == api.is_ipv4())
        };
        let peers = status.peer.iter().flat_map(BTreeMap::values);
        let targets = peers.filter(|peer| !peer.expired).filter_map(|peer| {
            let urls = peer.peer_api_urls.iter().flatten();
            let mut apis = urls.filter_map(|url| url.strip_prefix("http://")?.parse().ok());
            let target = Target {
                id: peer.id.clone(),
                peer_api: apis.find(is_reachable)?,
                ports: FunnelPorts::of(peer.attributes())?,
            };
            Some((canonical(&peer.dns_name), target))
        });
        Ok(Self { targets: targets.collect(), has_tun: status.has_tun })
    }

    /// Returns true if the name still belongs to this node, and the port is still open.
    pub(crate) fn allows(&self, name: &str, port: u16, id: &str) -> bool {
        let target = self.targets.get(name);
        target.is_some_and(|target| target.id == id && target.ports.contains(port))
    }
}
