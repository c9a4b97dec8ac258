//! Nodes for which any result may differ between two engines.
//!
//! Two nodes see each other if a rule links a term of one with a term of the other. So their relation
//! changes only if such a link comes or goes, or if one of them has moved to other terms.

use std::collections::BTreeSet;
use std::sync::Arc;

use hydrascale_types::NodeId;

use super::Difference;
use super::affected::AffectedNodes;
use super::comparison::EngineComparison;
use crate::engine::Engine;
use crate::plan::term::TermNo;
use crate::sets::node_set::NodeSet;

impl EngineComparison<'_> {
    /// Returns the nodes that may get other peers, other data of their peers, or other results of
    /// their own; `None` for all nodes.
    pub(super) fn audience(&self, difference: &Difference) -> Option<BTreeSet<NodeId>> {
        if !self.has_same_plan() && self.has_other_special_links() {
            return None;
        }
        let mut nodes = self.moved_nodes();
        for viewers in self.engines().map(|engine| engine.viewers_at(&nodes)) {
            nodes.add(&viewers);
        }
        nodes.add(&self.relinked_nodes());
        for own in [&difference.filters, &difference.ssh_policies, &difference.attributes] {
            match own {
                AffectedNodes::All => return None,
                AffectedNodes::Indexes(indexes) => nodes.add(indexes),
            }
        }
        // A node beyond the end of the later table no longer exists.
        let ids = self.after.table.ids();
        let ids = nodes.iter().filter_map(|index| ids.get(index).copied());
        // Every viewer gets these changes, also one that sees the node only because of Funnel.
        let marked = &difference.changed_for_peers;
        let viewers = self.engines().map(|engine| engine.viewers(marked));
        let ids = ids.chain(viewers.iter().flatten().chain(marked).copied());
        Some(ids.chain(self.funnel_nodes()).collect())
    }

    /// Returns true if two plans may differ in `via` or `autogroup:self`, whose links are not among
    /// those between terms.
    fn has_other_special_links(&self) -> bool {
        let self_terms = |engine: &Engine| {
            let plan = &engine.plan;
            let sources = plan.self_sources.iter().filter_map(|source| plan.sources.get(*source));
            let terms = sources.flat_map(|source| &source.terms);
            BTreeSet::from_iter(terms.filter_map(|term| plan.terms.get(*term).cloned()))
        };
        self.engines().iter().any(|engine| engine.plan.has_via)
            || self_terms(self.before) != self_terms(self.after)
    }

    /// Returns the nodes that differ or are in other terms. If the use of any route may differ, that
    /// includes all routers, because the routes through one can depend on the others.
    fn moved_nodes(&self) -> NodeSet {
        let terms = 0..self.before.plan.terms.len();
        let changed = terms.filter(|term| self.later(*term).is_some() && !self.is_same(*term));
        let changed = Vec::from_iter(changed);
        let mut moved = self.changed_matches(&changed);
        moved.add(&self.changed_nodes);
        let mut routers = NodeSet::default();
        for engine in self.engines() {
            routers.add(&engine.table.approved_routes.nodes_with_routes);
        }
        if !self.has_same_routes
            || moved.intersects(&routers)
            || changed.iter().any(|term| self.changes_routes(*term))
        {
            moved.add(&routers);
        }
        moved
    }

    /// Returns true if other routes lead to a term of both plans.
    fn changes_routes(&self, term: TermNo) -> bool {
        let later = self.later(term).and_then(|number| self.after.terms.resolved(number));
        let both = self.before.terms.resolved(term).zip(later);
        both.is_none_or(|(old, new)| {
            old.routes != new.routes || old.scope.is_internet != new.scope.is_internet
        })
    }

    /// Returns the nodes in the terms that have a link in only one of the plans.
    pub(super) fn relinked_nodes(&self) -> NodeSet {
        let mut nodes = NodeSet::default();
        if !self.has_same_plan() {
            nodes.add(&unlinked(self.before, self.after, |number| self.later(number)));
            nodes.add(&unlinked(self.after, self.before, |number| self.earlier(number)));
        }
        nodes
    }

    /// Returns the ingresses and the nodes with Funnel on, unless nothing has changed for them.
    fn funnel_nodes(&self) -> impl Iterator<Item = NodeId> {
        let (before, after) = (self.before, self.after);
        let is_same =
            before.funnel == after.funnel && Arc::ptr_eq(before.document(), after.document());
        let engines = self.engines().into_iter().filter(move |_| !is_same);
        engines.flat_map(|engine| engine.ingresses().chain(engine.funnel_requests()))
    }
}

/// Returns the nodes in the terms of `engine` that have a link which `other` lacks. `in_other` returns
/// the number of a term there.
fn unlinked(
    engine: &Engine,
    other: &Engine,
    in_other: impl Fn(TermNo) -> Option<TermNo>,
) -> NodeSet {
    let loses_link = |(term, links): &(TermNo, &Vec<TermNo>)| {
        let kept = in_other(*term).and_then(|term| other.plan.links.get(term));
        let is_kept = |link: &TermNo| {
            let both = kept.zip(in_other(*link));
            both.is_some_and(|(kept, link)| kept.binary_search(&link).is_ok())
        };
        !links.iter().all(is_kept)
    };
    let terms = engine.plan.links.iter().enumerate().filter(loses_link);
    let terms = Vec::from_iter(terms.map(|(term, _)| term));
    engine.terms.concerned_nodes(&terms)
}
