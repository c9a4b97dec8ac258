//! Equal shares of a list of sources for all owners.

use std::collections::{BTreeMap, BTreeSet};

use ipnet::IpNet;

use crate::node_table::NodeTable;
use crate::plan::{Source, SourceFormat};
use crate::selector::resolved_terms::ResolvedTerms;
use crate::sets::address_scope::filter_entries;
use crate::sets::address_set::AddressSet;
use crate::sets::node_set::NodeSet;

/// The oldest nodes and the first routes of each owner. The owner of a tagged node is its first tag.
pub(crate) struct Share {
    /// Maximum number of nodes, and of routes, of one owner.
    pub(super) size: usize,
    /// Maximum number of nodes of all tags together.
    pub(super) tagged_max: Option<usize>,
    pub(crate) nodes: NodeSet,
    pub(super) routes: BTreeSet<IpNet>,
}

impl Share {
    pub(super) fn of(table: &NodeTable, size: usize, tagged_max: Option<usize>) -> Self {
        let mut share =
            Self { size, tagged_max, nodes: NodeSet::default(), routes: BTreeSet::new() };
        let mut remaining = BTreeMap::new();
        let mut tagged = 0;
        for (index, node) in table.iter() {
            tagged += usize::from(node.is_tagged());
            if node.is_tagged() && tagged_max.is_some_and(|max| tagged > max) {
                continue;
            }
            let (nodes, routes) =
                remaining.entry((node.owner, node.tags.first())).or_insert((size, size));
            if *nodes > 0 {
                *nodes -= 1;
                share.nodes.insert(index);
            }
            share.routes.extend(node.subnets.iter().take(*routes));
            *routes = routes.saturating_sub(node.subnets.len());
        }
        share
    }

    /// Returns the entries of a list, without the nodes and routes beyond the share.
    pub(super) fn texts(
        &self,
        source: &Source,
        terms: &ResolvedTerms,
        table: &NodeTable,
    ) -> Vec<String> {
        let mut scope = terms.union(source.named_terms());
        scope.nodes = scope.nodes.intersection(&self.nodes);
        if source.format == SourceFormat::Separate {
            scope.addresses = scope.addresses.union(&AddressSet::of(self.routes.iter().copied()));
        }
        filter_entries(&scope.addresses, &scope.node_addresses(table))
    }
}
