//! Difference in the visible peers that the policy causes: other rules, or nodes that match other
//! rules.

use std::collections::BTreeSet;

use hydrascale_policy::{Difference, PeerChange};
use hydrascale_types::NodeId;
use hydrascale_types::tailcfg::CapMap;
use ipnet::IpNet;

use super::NetmapInput;

/// Differences in the peers of a visibility class between two inputs, without the changes of the
/// nodes themselves. All sets are in ID order. The viewer can be in a set if its whole class is.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct VisiblePeersDiff {
    /// Peers that became visible.
    pub(super) added: BTreeSet<NodeId>,
    /// Peers that are no longer visible.
    pub(super) removed: BTreeSet<NodeId>,
    /// Visible peers whose routes, attributes or addresses changed for the viewer.
    pub(super) changed: BTreeSet<NodeId>,
}

impl VisiblePeersDiff {
    /// Computes the differences for all viewers that are in the classes of `viewer` before and
    /// after the change.
    pub(super) fn of(
        before: &NetmapInput,
        after: &NetmapInput,
        difference: &Difference,
        viewer: NodeId,
    ) -> Self {
        let (old, new) = (&before.engine, &after.engine);
        let PeerChange { added, removed } = PeerChange::of(old, new, viewer);
        let routes = difference.may_change_routes(new, viewer);
        let routers = old.nodes_with_routes().chain(new.nodes_with_routes()).filter(|_| routes);
        let others = difference.changed_for_peers().iter().copied();
        let known =
            routers.chain(others).filter(|id| old.sees(viewer, *id) && new.sees(viewer, *id));
        let changed = known
            .filter(|id| PeerView::of(before, viewer, *id) != PeerView::of(after, viewer, *id));
        Self { changed: changed.collect(), added, removed }
    }
}

/// Policy results for a peer, as seen by one viewer.
#[derive(PartialEq)]
struct PeerView {
    routes: BTreeSet<IpNet>,
    attributes: CapMap,
    hides_ipv4: bool,
}

impl PeerView {
    fn of(input: &NetmapInput, viewer: NodeId, peer: NodeId) -> Self {
        Self {
            routes: input.routes(viewer, peer),
            attributes: input.engine.peer_attributes(peer),
            hides_ipv4: input.engine.hides_ipv4(peer),
        }
    }
}
