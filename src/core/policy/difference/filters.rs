//! Nodes whose packet filters may differ between two engines.

use std::collections::BTreeSet;

use super::affected::AffectedNodes;
use super::comparison::EngineComparison;
use super::edit::Edit;
use crate::engine::Engine;
use crate::plan::{Rule, SourceNo};
use crate::recorders::tags_of_capabilities;
use crate::sets::node_set::NodeSet;

impl EngineComparison<'_> {
    /// Returns the nodes whose packet filters may differ.
    pub(super) fn filters(&self) -> AffectedNodes {
        if self.before.plan.services_in_sources != self.after.plan.services_in_sources {
            return AffectedNodes::All;
        }
        let (old, new) = (&self.before.plan.rules, &self.after.plan.rules);
        let mut affected = FilterComparison::new(self);
        let edit = Edit::of(old, new, |old, new| self.is_alike(old, new));
        for (engine, rules) in self.engines().into_iter().zip(edit.changed) {
            for rule in rules {
                if is_self_rule(rule) {
                    return AffectedNodes::All;
                }
                affected.add_rule(engine, rule);
            }
        }
        for (rule, later) in edit.kept {
            affected.compare_terms(rule, later);
        }
        affected.finish()
    }
}

/// Collector of the nodes whose filters may differ.
struct FilterComparison<'a> {
    comparison: &'a EngineComparison<'a>,
    nodes: NodeSet,
    /// Sources and protocols of rules that may now be merged at another position: before, after.
    merged: [BTreeSet<(SourceNo, Option<u8>)>; 2],
}

impl<'a> FilterComparison<'a> {
    /// Starts with the changed nodes, all nodes with routes and all hosts of services. The latter
    /// have rules for other addresses than their own, are few, and are always reported.
    fn new(comparison: &'a EngineComparison<'a>) -> Self {
        let mut nodes = comparison.changed_nodes.clone();
        for engine in comparison.engines() {
            nodes.add(&engine.table.approved_routes.nodes_with_routes);
            for service in &engine.plan.services {
                nodes.add(&engine.terms.concerned_nodes(&[service.term]));
            }
            nodes.add(&users_of_changed_recorders(engine, &comparison.changed_nodes));
        }
        if comparison.engines().iter().any(|engine| !engine.plan.self_sources.is_empty()) {
            nodes.add(&comparison.owned_with(&comparison.changed_nodes));
        }
        Self { comparison, nodes, merged: Default::default() }
    }

    /// Adds the nodes of a rule that only one of the engines has, or has with these sources.
    fn add_rule(&mut self, engine: &Engine, rule: &Rule) {
        self.nodes.add(&engine.terms.concerned_nodes(&rule.terms()));
        if rule.has_any_target() {
            self.nodes.add(&engine.table.all());
        }
        if let Rule::Ports { connections, .. } = rule {
            let key = (engine.sources.same(rule.source()), connections.protocol);
            let is_after = std::ptr::eq(engine, self.comparison.after);
            let [before, after] = &mut self.merged;
            if is_after { after } else { before }.insert(key);
        }
    }

    /// Adds the nodes of a rule that both plans have (as `later` in the later plan), if its terms
    /// resolve differently.
    fn compare_terms(&mut self, rule: &Rule, later: &Rule) {
        let comparison = self.comparison;
        let plan = &comparison.before.plan;
        let source = plan
            .sources
            .get(rule.source())
            .map(|source| source.terms.as_slice())
            .unwrap_or_default();
        let terms = rule.terms();
        // If `*` is among the sources, each route is a separate entry.
        let shows_same = comparison.has_same_routes || !comparison.lists_routes(rule);
        let is_same = comparison.are_same(source) && shows_same;
        if is_self_rule(rule) {
            if !is_same {
                let nodes = comparison.changed_matches(source);
                self.nodes.add(&comparison.owned_with(&nodes));
            }
            return;
        }
        let is_same = is_same || (shows_same && comparison.writes_same_wildcard(rule));
        if is_same && comparison.are_same(&terms) {
            return;
        }
        let changes_more =
            |term| comparison.changes_emptiness(term) || comparison.changes_addresses(term);
        if is_same && !terms.iter().copied().any(changes_more) {
            self.nodes.add(&comparison.changed_matches(&terms));
            return;
        }
        self.add_rule(comparison.before, rule);
        self.add_rule(comparison.after, later);
    }

    fn finish(mut self) -> AffectedNodes {
        for (engine, merged) in self.comparison.engines().into_iter().zip(&self.merged) {
            for rule in engine.plan.rules.iter().filter(|_| !merged.is_empty()) {
                if let Rule::Ports { connections, .. } = rule {
                    let key = (engine.sources.same(rule.source()), connections.protocol);
                    if merged.contains(&key) {
                        self.nodes.add(&engine.terms.concerned_nodes(&rule.terms()));
                        if rule.has_any_target() {
                            self.nodes.add(&engine.table.all());
                        }
                    }
                }
            }
            for (source, _) in merged.iter().filter(|_| !engine.plan.self_sources.is_empty()) {
                self.nodes.add(&self_rule_nodes(engine, *source));
            }
        }
        AffectedNodes::Indexes(self.nodes)
    }
}

/// Returns the nodes whose capabilities may list one of the changed nodes as a recorder.
fn users_of_changed_recorders(engine: &Engine, changed_nodes: &NodeSet) -> NodeSet {
    let mut users = NodeSet::default();
    let terms = Vec::from_iter(engine.plan.capability_recorders.values().copied());
    if !engine.terms.matched_nodes(&terms).intersects(changed_nodes) {
        return users;
    }
    for rule in &engine.plan.rules {
        if let Rule::Caps { caps, .. } | Rule::SelfCaps { caps, .. } = rule
            && tags_of_capabilities(caps).next().is_some()
        {
            if is_self_rule(rule) {
                return engine.table.all();
            }
            users.add(&engine.terms.concerned_nodes(&rule.terms()));
        }
    }
    users
}

/// Returns the nodes on which `autogroup:self` rules can have exactly these sources. There they are
/// merged at the position of rules with the same sources, even if those do not concern the nodes.
/// These are the nodes of the sources' owner, if all sources have the same one.
fn self_rule_nodes(engine: &Engine, source: SourceNo) -> NodeSet {
    let source = engine.plan.sources.get(source);
    let terms = source.map(|source| source.terms.as_slice());
    let matched = engine.terms.matched_nodes(terms.unwrap_or_default());
    let mut owners = engine.table.nodes_at(&matched).map(|node| node.owner);
    let owner = owners.next().flatten();
    let owned = owner
        .filter(|owner| owners.all(|other| other == Some(*owner)))
        .map_or(&[][..], |owner| engine.table.owned(owner));
    NodeSet::of(owned.iter().copied())
}

/// Returns true if the rule exists because of `autogroup:self`.
const fn is_self_rule(rule: &Rule) -> bool {
    matches!(rule, Rule::SelfPorts { .. } | Rule::SelfCaps { .. } | Rule::SelfCompanion { .. })
}
