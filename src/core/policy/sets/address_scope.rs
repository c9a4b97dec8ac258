//! Address scopes: what a selector matches, as nodes and addresses.

use ipnet::{IpNet, Ipv4Net, Ipv6Net};

use super::address_set::{AddressSet, Range};
use super::node_set::NodeSet;
use super::ranges::tailnet_addresses;
use crate::node_table::NodeTable;
use crate::node_table::approved_routes::ApprovedRoutes;

/// Number of routes that can be scanned in the time of the lookups for one range.
const LOOKUPS_PER_RANGE: usize = 128;

/// Set of nodes, each with all its addresses, and of addresses that are named directly.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct AddressScope {
    pub(crate) nodes: NodeSet,
    pub(crate) addresses: AddressSet,
    /// True if exit nodes lead to the addresses (`term::is_internet`).
    pub(crate) is_internet: bool,
}

impl AddressScope {
    pub(crate) fn nodes(nodes: NodeSet) -> Self {
        Self { nodes, ..Self::default() }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.nodes.is_empty() && self.addresses.is_empty()
    }

    pub(crate) fn union_of<'a>(all: impl Iterator<Item = &'a Self> + Clone) -> Self {
        let mut nodes = NodeSet::default();
        all.clone().for_each(|scope| nodes.add(&scope.nodes));
        Self {
            nodes,
            is_internet: all.clone().any(|scope| scope.is_internet),
            addresses: AddressSet::union_of(all.map(|scope| &scope.addresses)),
        }
    }

    /// Returns the default route of a family if the scope has nothing but addresses of that family.
    pub(crate) fn only_family(&self) -> Option<IpNet> {
        let ranges = [self.addresses.ranges().next()?, self.addresses.ranges().last()?];
        match ranges.map(|range| range.ends().0.is_ipv4()) {
            _ if !self.nodes.is_empty() => None,
            [true, true] => Some(IpNet::V4(Ipv4Net::default())),
            [false, false] => Some(IpNet::V6(Ipv6Net::default())),
            _ => None,
        }
    }

    /// Returns the nodes that are named, or have an address that is.
    pub(crate) fn matched_nodes(&self, table: &NodeTable) -> NodeSet {
        let mut matched = table.with_address_in(&self.addresses);
        matched.add(&self.nodes);
        matched
    }

    /// Returns true if the set has an address inside the route.
    pub(crate) fn overlaps(&self, table: &NodeTable, route: &IpNet) -> bool {
        if self.addresses.overlaps(route) {
            return true;
        }
        if route.prefix_len() == route.max_prefix_len() {
            let index = table.with_address(route.addr());
            return index.is_some_and(|index| self.nodes.contains(index));
        }
        let inside = table.with_address_in(&AddressSet::of([*route]));
        inside.intersects(&self.nodes)
    }

    /// Returns the part of the set that belongs to the nodes in `allowed`. Addresses that no node of
    /// the tailnet can have stay, because the devices behind subnet routers are unknown.
    pub(crate) fn restricted_to(&self, table: &NodeTable, allowed: &NodeSet) -> Self {
        let mut nodes = self.nodes.intersection(allowed);
        let mut single = Vec::new();
        let named = table.with_address_in(&self.addresses);
        for index in named.intersection(allowed).iter() {
            let addresses =
                table.node(index).map(|node| &node.addresses).into_iter().flatten().copied();
            let (inside, outside): (Vec<_>, Vec<_>) =
                addresses.partition(|address| self.addresses.contains(*address));
            if outside.is_empty() {
                nodes.insert(index);
            } else {
                single.extend(inside.into_iter().map(IpNet::from));
            }
        }
        let others = self.addresses.minus(tailnet_addresses());
        let others = without_others(&others, table, allowed);
        Self {
            nodes,
            addresses: others.union(&AddressSet::of(single)),
            is_internet: self.is_internet,
        }
    }

    /// Returns all addresses as sorted prefixes, one per address for nodes.
    pub(crate) fn prefixes(&self, table: &NodeTable) -> Vec<IpNet> {
        let mut prefixes = self.addresses.prefixes();
        for node in table.nodes_at(&self.nodes) {
            let outside =
                node.addresses.iter().copied().filter(|address| !self.addresses.contains(*address));
            prefixes.extend(outside.map(IpNet::from));
        }
        prefixes.sort_unstable();
        prefixes
    }

    /// Returns the addresses of the nodes.
    pub(crate) fn node_addresses(&self, table: &NodeTable) -> AddressSet {
        let addresses = table.nodes_at(&self.nodes).flat_map(|node| &node.addresses);
        AddressSet::of(addresses.copied().map(IpNet::from))
    }
}

/// Returns the sorted entries of a filter for addresses that are named directly, and for those of nodes.
pub(crate) fn filter_entries(direct: &AddressSet, of_nodes: &AddressSet) -> Vec<String> {
    let mut texts = direct.texts();
    texts.extend(of_nodes.minus(direct).node_texts());
    texts.sort_unstable();
    texts
}

/// Returns the addresses, except the addresses of nodes that are not in `allowed`.
fn without_others(addresses: &AddressSet, table: &NodeTable, allowed: &NodeSet) -> AddressSet {
    let others = table.with_address_in(addresses).without(allowed);
    let others = table.nodes_at(&others).flat_map(|node| node.addresses.iter().copied());
    addresses.minus(&AddressSet::of(others.map(IpNet::from)))
}

impl ApprovedRoutes {
    /// Returns the routes with an address that is also in the scope.
    pub(crate) fn overlapping(&self, scope: &AddressScope, table: &NodeTable) -> NodeSet {
        let mut found = NodeSet::default();
        if scope.addresses.ranges().len() * LOOKUPS_PER_RANGE < self.routes.len() {
            scope.addresses.ranges().for_each(|range| self.add_overlapping(range, &mut found));
        } else {
            let routes = self.routes.iter().enumerate();
            let overlapping =
                routes.filter(|(_, approved)| scope.addresses.overlaps(&approved.route));
            overlapping.for_each(|(number, _)| found.insert(number));
        }
        // Clients use an exit node only if it has the default routes of both families.
        for route in [IpNet::V4(Ipv4Net::default()), IpNet::V6(Ipv6Net::default())] {
            if let Some(number) = self.number(&route)
                && (scope.is_internet || has_family(scope, table, &route))
            {
                found.insert(number);
            }
        }
        found
    }

    /// Adds the routes that begin inside a range, and those that contain its first address.
    fn add_overlapping(&self, range: &Range, found: &mut NodeSet) {
        let (first, last) = range.ends();
        // The exit routes come before all others.
        let start = self
            .routes
            .partition_point(|approved| approved.is_exit() || approved.route.addr() < first);
        let end = self
            .routes
            .partition_point(|approved| approved.is_exit() || approved.route.addr() <= last);
        let containing = std::iter::successors(Some(IpNet::from(first)), IpNet::supernet);
        found.insert_range(start..end);
        for number in containing.filter_map(|route| self.number(&route)) {
            found.insert(number);
        }
    }
}

/// Returns true if a node of the scope has an address of the route's family.
fn has_family(scope: &AddressScope, table: &NodeTable, route: &IpNet) -> bool {
    table
        .nodes_at(&scope.nodes)
        .any(|node| node.addresses.iter().any(|address| route.contains(address)))
}
