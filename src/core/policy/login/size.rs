//! Sizes of the rules in the SSH policy of a node, computed without building them.

use std::collections::BTreeSet;

use super::LoginRule;
use crate::cost_limits::allowance::{Demand, Listing};
use crate::cost_limits::{ENTRY_BYTES, PRINCIPAL_BYTES, RULE_BYTES, product, strings_bytes};
use crate::engine::Engine;
use crate::node_table::NodeTable;
use crate::recorders::RECORDERS_MAX;
use crate::selector::resolved_terms::ResolvedTerms;
use crate::sets::node_set::NodeSet;

/// Returns the demands of the rules that concern the node at this index.
pub(crate) fn demands(engine: &Engine, index: usize) -> Vec<Demand> {
    let Engine { plan, terms, table, .. } = engine;
    let node = table.node(index);
    plan.login_rules
        .iter()
        .zip(&plan.login_origins)
        .enumerate()
        .filter(|(_, (rule, _))| node.is_some_and(|node| rule.concerns(terms, index, node)))
        .map(|(number, (_, origin))| Demand {
            rule: *origin,
            bytes: 0,
            sources: Listing::Login(number),
            has_recorders: false,
        })
        .collect()
}

/// Returns the size of the complete SSH policy of the node at this index.
pub(crate) fn policy_bytes(
    rules: &[LoginRule],
    terms: &ResolvedTerms,
    table: &NodeTable,
    index: usize,
) -> usize {
    let node = table.node(index);
    let relevant =
        rules.iter().filter(|rule| node.is_some_and(|node| rule.concerns(terms, index, node)));
    relevant
        .map(|rule| rule.bytes(&rule.sources_for(terms, table, index, None), terms, table))
        .sum()
}

impl LoginRule {
    /// Returns the size of this rule in an SSH policy with these sources.
    pub(crate) fn bytes(
        &self,
        sources: &NodeSet,
        terms: &ResolvedTerms,
        table: &NodeTable,
    ) -> usize {
        if sources.is_empty() {
            return 0;
        }
        // As in Tailscale, a node is listed once for each of its tags.
        let listed =
            table.nodes_at(sources).map(|node| node.addresses.len() * node.tags.len().max(1));
        let principals = product([listed.sum(), PRINCIPAL_BYTES]);
        let rule = RULE_BYTES
            + 2 * strings_bytes(self.users.keys())
            + strings_bytes(&self.accept_env)
            + 2 * ENTRY_BYTES * terms.matched_nodes(&self.recorder).len().min(RECORDERS_MAX);
        if !self.has_localparts() {
            return rule + principals;
        }
        // Each user gets two rules.
        let owners = BTreeSet::from_iter(table.nodes_at(sources).map(|node| node.owner));
        2 * (product([owners.len(), rule]) + principals)
    }
}
