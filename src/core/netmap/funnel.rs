//! Funnel in netmaps: the nodes that are published, and an ingress as their peer.

use hydrascale_policy::{FUNNEL, FunnelPorts};
use hydrascale_state::Node;
use hydrascale_types::tailcfg::{self, CapMap};
use hydrascale_types::{Timestamp, UserId};

use super::Basis;
use super::profile::{INGRESSES, owner};

impl Basis {
    /// Returns the nodes that are reachable through Funnel, in ID order: they have Funnel on, the
    /// policy allows it, and they are authorized and not expired at the time of the state.
    pub fn funnel_nodes(&self) -> impl Iterator<Item = &Node> {
        let now = self.state.effective_now(Timestamp::default());
        let nodes = self.engine.funnel_nodes();
        let nodes = nodes.filter_map(|id| self.state.node(id).map(|node| &**node));
        nodes.filter(move |node| node.has_access(now))
    }

    /// Returns the user whom peers get as the owner of a node. Ingresses have a user of their own:
    /// a client answers the DNS queries of any peer with its own user, and tagged nodes share one.
    pub(super) fn owner_for_peers(&self, node: &Node) -> UserId {
        match self.engine.is_ingress(node.id) {
            true => INGRESSES,
            false => owner(node),
        }
    }

    /// Hides an ingress from `tailscale status`, and lets it open connections only to the peer API.
    /// The packet filter does the same, but arrives in a later message than a new peer.
    pub(super) fn confine_ingress(&self, node: &Node, peer: &mut tailcfg::Node) {
        if self.engine.is_ingress(node.id) {
            peer.user = INGRESSES;
            peer.is_jailed = true;
            peer.hostinfo.get_or_insert_default().sharee_node = true;
        }
    }
}

/// Removes the attribute `funnel` if the policy names no ingress, and so gives no ports. The client
/// then asks why Funnel is off (`feature/query`).
pub(super) fn remove_unusable_funnel(attributes: &mut CapMap) {
    if FunnelPorts::of(attributes.keys()).is_none() {
        attributes.remove(FUNNEL);
    }
}
