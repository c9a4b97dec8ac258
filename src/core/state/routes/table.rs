//! Routes by node. The state determines the primary router of each subnet. Exit routes belong to
//! every node that offers them: clients choose one.

use std::collections::BTreeMap;
use std::sync::Arc;

use hydrascale_types::NodeId;
use ipnet::IpNet;

use crate::{Change, Node, NodeChange, RegionalRoutes, State};

/// Prefixes that the primary subnet routes of each node carry, for one state.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RouteTable {
    primary: BTreeMap<NodeId, Vec<IpNet>>,
    regional: Arc<RegionalRoutes>,
}

impl RouteTable {
    /// Collects the primary routes of a state.
    pub fn of(state: &State) -> Self {
        let mut routers = BTreeMap::new();
        // Two routes can carry the same prefix. The more specific route comes later, and keeps it.
        for route in state.subnets() {
            if let Some(id) = state.primary_router(route) {
                routers.extend(state.carried_by(route).into_iter().map(|carried| (carried, id)));
            }
        }
        let mut primary: BTreeMap<NodeId, Vec<IpNet>> = BTreeMap::new();
        let regional = Arc::new(RegionalRoutes::of(state));
        for (prefix, only) in routers {
            let alone = [only];
            for id in regional.primaries.get(&prefix).map_or(alone.as_slice(), Vec::as_slice) {
                primary.entry(*id).or_default().push(prefix);
            }
        }
        Self { primary, regional }
    }

    /// Returns true if a change can move a route to another node.
    pub fn concerns(state: &State, change: &Change) -> bool {
        let moves = |node: &NodeChange| node.added || node.removed || node.routes || node.online;
        let is_router =
            |id: &NodeId| state.node(*id).is_some_and(|node| node.subnets().next().is_some());
        let relocates = |(id, node): (&NodeId, &NodeChange)| {
            (node.home_derp || node.hostinfo || node.details || node.expiry) && is_router(id)
        };
        change.settings
            || change.nodes.values().any(moves)
            || state.routes_regionally() && change.nodes.iter().any(relocates)
    }

    /// Updates the table to the state after a change, and adds the nodes whose routes moved to the
    /// change.
    pub fn follow(&mut self, state: &State, change: &mut Change) {
        let next = Self::of(state);
        for id in self.differing_nodes(&next) {
            if state.node(id).is_some() {
                change.nodes.entry(id).or_default().routes = true;
            }
        }
        self.primary = next.primary;
        if self.regional != next.regional {
            self.regional = next.regional;
        }
    }

    /// Returns the routes that depend on the viewer's region; the same `Arc` while they are equal.
    pub const fn regional(&self) -> &Arc<RegionalRoutes> {
        &self.regional
    }

    /// Returns the nodes that have other routes in the other table, some of them twice.
    pub fn differing_nodes<'a>(&'a self, other: &'a Self) -> impl Iterator<Item = NodeId> {
        let ids = self.primary.keys().chain(other.primary.keys()).copied();
        ids.filter(move |id| self.primary(*id) != other.primary(*id))
    }

    /// Returns the subnet routes for which the node is primary in some region, sorted.
    pub fn primary(&self, id: NodeId) -> &[IpNet] {
        self.primary.get(&id).map_or(&[], Vec::as_slice)
    }
}

/// Returns the exit routes that the node offers to its peers.
pub fn exit_routes(node: &Node) -> impl Iterator<Item = IpNet> {
    let exits = node.approved_routes.iter().copied().filter(|route| route.prefix_len() == 0);
    exits.filter(|route| node.is_authorized() && node.hostinfo.advertises(route))
}
