//! Subnet routes that depend on the region of the viewer.

use std::collections::BTreeSet;
use std::sync::Arc;

use hydrascale_types::NodeId;
use ipnet::IpNet;

use super::NetmapInput;

impl NetmapInput {
    /// Returns the subnet routes and exit routes that a viewer can use through a peer.
    pub fn subnet_routes(&self, viewer: NodeId, peer: NodeId) -> BTreeSet<IpNet> {
        let regional = self.regional();
        if !regional.has_router(peer) {
            return self.engine.routes(viewer, peer, self.primary(peer));
        }
        let region = self.state.routing_region(viewer);
        let mut primary = self.primary(peer).to_vec();
        primary.retain(|prefix| !regional.prefers_other(region, *prefix, peer));
        // A router without a location is chosen above, by rank alone, so it must win here too.
        let choose = |routers: &[NodeId]| match routers.first() {
            Some(first) if !regional.has_router(*first) => Some(*first),
            Some(_) | None => regional.nearest(region, routers),
        };
        self.engine.routes_choosing(viewer, peer, &primary, Some(&choose))
    }

    /// Returns true if both inputs choose the same routers for each region.
    pub(super) fn has_same_regional_routes(&self, other: &Self) -> bool {
        Arc::ptr_eq(self.regional(), other.regional())
    }

    /// Returns the regional routers through which a viewer reaches other subnets in a later input.
    pub(super) fn moved_routers(&self, after: &Self, viewer: NodeId) -> BTreeSet<NodeId> {
        if self.has_same_regional_routes(after)
            && self.state.routing_region(viewer) == after.state.routing_region(viewer)
        {
            return BTreeSet::new();
        }
        let mut moved =
            BTreeSet::from_iter(self.regional().routers().chain(after.regional().routers()));
        moved.retain(|id| {
            self.engine.sees(viewer, *id)
                && after.engine.sees(viewer, *id)
                && self.subnet_routes(viewer, *id) != after.subnet_routes(viewer, *id)
        });
        moved
    }
}
