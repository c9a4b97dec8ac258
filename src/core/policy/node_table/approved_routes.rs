//! Approved routes of all nodes.

use ipnet::IpNet;

use super::policy_node::{ChangedNode, PolicyNode};
use crate::sets::node_set::NodeSet;

/// Number of words of a set of routes that form a block.
const BLOCK_WORDS: usize = 4;
/// Number of consecutive routes whose routers are collected in advance.
const BLOCK_ROUTES: usize = 64 * BLOCK_WORDS;

/// The approved routes of all nodes, without duplicates; referred to by index.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct ApprovedRoutes {
    /// Sorted by [`order`].
    pub(crate) routes: Vec<ApprovedRoute>,
    /// Nodes with any of these routes.
    pub(crate) nodes_with_routes: NodeSet,
    /// Nodes with subnet routes.
    pub(crate) routers: NodeSet,
    /// Nodes with exit routes.
    pub(crate) exit_nodes: NodeSet,
    /// Subnet routers of each full block, so that a wide term does not read each route.
    pub(super) block_routers: Vec<NodeSet>,
}

/// A route and the nodes that advertise it.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct ApprovedRoute {
    pub(crate) route: IpNet,
    pub(super) key: SortKey,
    /// Nodes that advertise the route, in order.
    pub(crate) nodes: Vec<usize>,
}

impl ApprovedRoute {
    pub(crate) fn is_exit(&self) -> bool {
        self.route.prefix_len() == 0
    }
}

impl ApprovedRoutes {
    /// Returns true if a changed node has other routes.
    pub(crate) fn are_changed_by(&self, changed: &ChangedNode) -> bool {
        let routes_of = |node: &PolicyNode| (node.subnets.clone(), node.exits.clone());
        let (old, new) = (changed.old.as_deref(), changed.new.as_deref());
        let routes = |node: Option<&PolicyNode>| node.filter(|n| n.has_routes()).map(routes_of);
        routes(old) != routes(new)
    }

    /// Returns the subnet routes.
    pub(crate) fn subnet_routes(&self) -> impl Iterator<Item = &IpNet> {
        let subnets = self.routes.iter().filter(|approved| !approved.is_exit());
        subnets.map(|approved| &approved.route)
    }

    /// Returns the number of a route.
    pub(crate) fn number(&self, route: &IpNet) -> Option<usize> {
        let key = SortKey::of(*route);
        self.routes.binary_search_by(|approved| approved.key.cmp(&key)).ok()
    }

    /// Returns the nodes that advertise a route, in order.
    pub(crate) fn nodes_with(&self, route: &IpNet) -> &[usize] {
        let approved = self.number(route).and_then(|number| self.routes.get(number));
        approved.map_or(&[], |approved| approved.nodes.as_slice())
    }

    /// Returns the nodes with one of these routes as a subnet route.
    pub(crate) fn routers_of(&self, routes: &NodeSet) -> NodeSet {
        let mut routers = NodeSet::default();
        let blocks = routes.words().chunks(BLOCK_WORDS).zip(self.routes.chunks(BLOCK_ROUTES));
        for (number, (words, block)) in blocks.enumerate() {
            if *words == [u64::MAX; BLOCK_WORDS]
                && let Some(all) = self.block_routers.get(number)
            {
                routers.add(all);
            } else if words.iter().any(|word| *word != 0) {
                let offsets = NodeSet::of_words(words.to_vec());
                routers.add(&subnet_routers(offsets.iter().filter_map(|offset| block.get(offset))));
            }
        }
        routers
    }
}

/// Returns [`ApprovedRoutes::block_routers`] for these routes.
pub(super) fn block_routers(routes: &[ApprovedRoute]) -> Vec<NodeSet> {
    let (blocks, _) = routes.as_chunks::<BLOCK_ROUTES>();
    blocks.iter().map(|block| subnet_routers(block.iter())).collect()
}

fn subnet_routers<'a>(routes: impl Iterator<Item = &'a ApprovedRoute>) -> NodeSet {
    let subnets = routes.filter(|approved| !approved.is_exit());
    NodeSet::of(subnets.flat_map(|approved| approved.nodes.iter().copied()))
}

/// Position of a route, as integers, which are faster to compare than IPv6 addresses. Exit routes lead
/// to every term that has a node, so they come first and keep their numbers when a subnet is added.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct SortKey {
    is_subnet: bool,
    is_ipv6: bool,
    address: u128,
    prefix_len: u8,
}

impl SortKey {
    pub(super) fn of(route: IpNet) -> Self {
        let (is_ipv6, address) = match route {
            IpNet::V4(route) => (false, route.addr().to_bits().into()),
            IpNet::V6(route) => (true, route.addr().to_bits()),
        };
        let prefix_len = route.prefix_len();
        Self { is_subnet: prefix_len > 0, is_ipv6, address, prefix_len }
    }
}
