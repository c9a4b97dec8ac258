//! Attributes that change what the peers of a node get. A netmap reads them for each peer, so their
//! nodes are collected once for each engine.

use hydrascale_state::Availability;
use hydrascale_types::tailcfg::CapMap;

use super::{
    DISABLE_IPV4, DNS_SUBDOMAINS, SUGGEST_EXIT_NODE, SUGGEST_NO_EXIT_NODE,
    disables_hybrid_handshakes,
};
use crate::engine::Engine;
use crate::node_table::NodeTable;
use crate::sets::node_set::NodeSet;

/// The nodes that have each of these attributes.
#[derive(Clone)]
pub(crate) struct PeerAttributes {
    suggested: Targets,
    not_suggested: Targets,
    subdomains: Targets,
    without_ipv4: Targets,
    pub(crate) disables_hybrid_handshakes: bool,
}

impl PeerAttributes {
    pub(crate) fn of(engine: &Engine) -> Self {
        Self {
            suggested: Targets::of(engine, SUGGEST_EXIT_NODE),
            not_suggested: Targets::of(engine, SUGGEST_NO_EXIT_NODE),
            subdomains: Targets::of(engine, DNS_SUBDOMAINS),
            without_ipv4: Targets::of(engine, DISABLE_IPV4),
            disables_hybrid_handshakes: disables_hybrid_handshakes(engine.document()),
        }
    }

    /// Returns the attributes of a node that are sent to its peers (`tailcfg.Node.CapMap` of a peer).
    /// All exit nodes are suggested, unless the policy chooses some or their shields are up.
    pub(crate) fn of_node(&self, table: &NodeTable, index: usize) -> CapMap {
        let availability = table.node(index).map(|node| node.rank.availability);
        let is_suggested = table.approved_routes.exit_nodes.contains(index)
            && availability != Some(Availability::ShieldsUp)
            && !self.not_suggested.contains(table, index)
            && (self.suggested.contains(table, index) || !self.suggested.is_in_policy);
        let suggestion = is_suggested.then_some(SUGGEST_EXIT_NODE);
        let subdomains = self.subdomains.contains(table, index).then_some(DNS_SUBDOMAINS);
        let names = suggestion.into_iter().chain(subdomains);
        names.map(|name| (name.to_owned(), Vec::new())).collect()
    }

    pub(crate) fn hides_ipv4(&self, table: &NodeTable, index: usize) -> bool {
        self.without_ipv4.contains(table, index)
    }
}

/// The nodes to which the policy gives one attribute.
#[derive(Clone, Default)]
struct Targets {
    name: &'static str,
    is_in_policy: bool,
    is_for_all: bool,
    nodes: NodeSet,
}

impl Targets {
    fn of(engine: &Engine, name: &'static str) -> Self {
        let mut targets = Self { name, ..Self::default() };
        let grants = engine.plan.attribute_grants.iter();
        for grant in grants.filter(|grant| grant.attributes.contains_key(name)) {
            targets.is_in_policy = true;
            match &grant.targets {
                Some(terms) => targets.nodes.add(&engine.terms.matched_nodes(terms)),
                None => targets.is_for_all = true,
            }
        }
        targets
    }

    /// Returns true if the policy or an administrator gives the attribute to the node at this index.
    fn contains(&self, table: &NodeTable, index: usize) -> bool {
        table.node(index).is_some_and(|node| {
            self.is_for_all
                || self.nodes.contains(index)
                || node.attributes.has_capability(self.name)
        })
    }
}
