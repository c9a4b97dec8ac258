//! Approved routes of all nodes.

use ipnet::IpNet;

use super::node_set::NodeSet;
use super::policy_node::{ChangedNode, PolicyNode};

/// The approved routes of all nodes, without duplicates; referred to by index.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct ApprovedRoutes {
    /// Sorted by route.
    pub(super) routes: Vec<ApprovedRoute>,
    /// Nodes with any of these routes.
    pub(super) nodes_with_routes: NodeSet,
    /// Nodes with subnet routes.
    pub(super) routers: NodeSet,
    /// Nodes with exit routes.
    pub(super) exit_nodes: NodeSet,
}

/// A route and the nodes that advertise it.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct ApprovedRoute {
    pub(super) route: IpNet,
    /// Nodes that advertise the route, in order.
    pub(super) nodes: Vec<usize>,
}

impl ApprovedRoute {
    pub(super) fn is_exit(&self) -> bool {
        self.route.prefix_len() == 0
    }
}

impl ApprovedRoutes {
    /// Returns true if a changed node has other routes.
    pub(super) fn are_changed_by(&self, changed: &ChangedNode) -> bool {
        let routes_of = |node: &PolicyNode| (node.subnets.clone(), node.exits.clone());
        let (old, new) = (changed.old.as_deref(), changed.new.as_deref());
        let routes = |node: Option<&PolicyNode>| node.filter(|n| n.has_routes()).map(routes_of);
        routes(old) != routes(new)
    }

    /// Returns the subnet routes.
    pub(super) fn subnet_routes(&self) -> impl Iterator<Item = &IpNet> {
        let subnets = self.routes.iter().filter(|approved| !approved.is_exit());
        subnets.map(|approved| &approved.route)
    }

    /// Returns the number of a route.
    pub(super) fn number(&self, route: &IpNet) -> Option<usize> {
        let found = self.routes.binary_search_by_key(route, |approved| approved.route);
        found.ok()
    }

    /// Returns the nodes that advertise a route, in order.
    pub(super) fn nodes_with(&self, route: &IpNet) -> &[usize] {
        let approved = self.number(route).and_then(|number| self.routes.get(number));
        approved.map_or(&[], |approved| approved.nodes.as_slice())
    }

    /// Returns the nodes with one of these routes as a subnet route.
    pub(super) fn routers_of(&self, routes: &NodeSet) -> NodeSet {
        let routes = routes.iter().filter_map(|number| self.routes.get(number));
        let subnets = routes.filter(|approved| !approved.is_exit());
        NodeSet::of(subnets.flat_map(|approved| approved.nodes.iter().copied()))
    }
}
