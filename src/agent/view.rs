//! What the agent knows about its node, and which connections concern it.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use ipnet::{IpNet, Ipv4Net, Ipv6Net};
use serde::{Deserialize, Serialize};

const TAILNET_V4: Ipv4Net = Ipv4Net::new_assert(Ipv4Addr::new(100, 64, 0, 0), 10);
const TAILNET_V6: Ipv6Net =
    Ipv6Net::new_assert(Ipv6Addr::new(0xfd7a, 0x115c, 0xa1e0, 0, 0, 0, 0, 0), 48);
/// Addresses of the client's own resolver.
const RESOLVER: [IpAddr; 2] = [
    IpAddr::V4(Ipv4Addr::new(100, 100, 100, 100)),
    IpAddr::V6(Ipv6Addr::new(0xfd7a, 0x115c, 0xa1e0, 0, 0, 0, 0, 0x53)),
];

/// Returns true if a node can have this address.
pub(crate) fn is_in_tailnet(address: IpAddr) -> bool {
    match address {
        IpAddr::V4(address) => TAILNET_V4.contains(&address),
        IpAddr::V6(address) => TAILNET_V6.contains(&address),
    }
}

/// Node that `tailscaled` is logged in as.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Identity {
    pub(crate) control_url: String,
    pub(crate) node: String,
}

/// Settings of the node that decide what the agent can see.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct View {
    pub(crate) identity: Identity,
    /// False in userspace mode, where no connection passes the kernel.
    pub(crate) has_tun: bool,
    pub(crate) addresses: Vec<IpAddr>,
    /// Advertised subnets that the kernel forwards to.
    pub(crate) routes: BTreeSet<IpNet>,
    pub(crate) is_exit_node: bool,
    /// TCP ports whose connections end inside `tailscaled`.
    pub(crate) hidden_ports: BTreeSet<u16>,
}

/// Kind of destination of a connection from the tailnet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Target {
    /// This node, or a host in one of its subnets.
    Named,
    Internet,
}

impl View {
    /// Returns `None` unless the connection has arrived from the tailnet.
    pub(crate) fn target(&self, source: IpAddr, destination: IpAddr) -> Option<Target> {
        let is_peer = is_in_tailnet(source)
            && !self.addresses.contains(&source)
            && !RESOLVER.contains(&source);
        let is_named = || {
            self.addresses.contains(&destination)
                || self.routes.iter().any(|route| route.contains(&destination))
        };
        match is_peer {
            true if is_named() => Some(Target::Named),
            true if self.is_exit_node && !is_in_tailnet(destination) => Some(Target::Internet),
            true | false => None,
        }
    }
}
