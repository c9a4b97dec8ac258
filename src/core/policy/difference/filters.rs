//! Nodes whose packet filters may differ between two engines.

use std::collections::BTreeSet;

use super::affected::AffectedNodes;
use super::comparison::EngineComparison;
use super::edit::Edit;
use crate::engine::Engine;
use crate::plan::term::TermNo;
use crate::plan::{Rule, SourceNo};
use crate::recorders::tags_of_capabilities;
use crate::sets::node_set::NodeSet;

impl EngineComparison<'_> {
    /// Returns the nodes whose packet filters may differ.
    pub(super) fn filters(&self) -> AffectedNodes {
        if self.has_same_matches() {
            return AffectedNodes::Indexes(NodeSet::default());
        }
        if self.before.plan.services_in_sources != self.after.plan.services_in_sources {
            return AffectedNodes::All;
        }
        let (old, new) = (&self.before.plan.rules, &self.after.plan.rules);
        let mut affected = FilterComparison::new(self);
        let edit = Edit::of(old, new, |old, new| self.is_alike(old, new));
        for (engine, rules) in self.engines().into_iter().zip(edit.changed) {
            for rule in rules {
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
    /// Sources of rules with `autogroup:self` that affect all nodes of their owners.
    self_sources: NodeSet,
    /// Sources and protocols of rules that may now be merged at another position: before, after.
    merged: [BTreeSet<(SourceNo, Option<u8>)>; 2],
}

impl<'a> FilterComparison<'a> {
    /// Starts with the nodes whose filters may differ under the same rules and terms.
    fn new(comparison: &'a EngineComparison<'a>) -> Self {
        let mut nodes = comparison.changed_nodes.clone();
        nodes.add(&comparison.service_filters());
        for engine in comparison.engines() {
            nodes.add(&users_of_changed_recorders(engine, &comparison.changed_nodes));
        }
        if comparison.engines().iter().any(|engine| !engine.plan.self_sources.is_empty()) {
            nodes.add(&comparison.owned_with(&comparison.changed_nodes));
        }
        Self { comparison, nodes, self_sources: NodeSet::default(), merged: Default::default() }
    }

    /// Adds the nodes of a rule that only one of the engines has, or has with these sources.
    fn add_rule(&mut self, engine: &Engine, rule: &Rule) {
        if is_self_rule(rule) {
            self.self_sources.add(&engine.terms.matched_nodes(source_terms(engine, rule.source())));
        }
        self.nodes.add(&destinations(engine, rule));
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
        if is_self_rule(rule) {
            let sources = source_terms(comparison.before, rule.source());
            self.self_sources.add(&comparison.changed_matches(sources));
            return;
        }
        let terms = rule.terms();
        let is_same = comparison.writes_same_source(rule.source());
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
        self.nodes.add(&self.comparison.owned_with(&self.self_sources));
        for (engine, merged) in self.comparison.engines().into_iter().zip(&self.merged) {
            for rule in engine.plan.rules.iter().filter(|_| !merged.is_empty()) {
                if let Rule::Ports { connections, .. } | Rule::Via { connections, .. } = rule {
                    let key = (engine.sources.same(rule.source()), connections.protocol);
                    if merged.contains(&key) {
                        self.nodes.add(&destinations(engine, rule));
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

fn source_terms(engine: &Engine, source: SourceNo) -> &[TermNo] {
    engine.plan.sources.get(source).map_or(&[], |source| source.terms.as_slice())
}

/// Returns the nodes whose filters can contain a rule, apart from `autogroup:self`.
fn destinations(engine: &Engine, rule: &Rule) -> NodeSet {
    if rule.has_any_target() {
        return engine.table.all();
    }
    let terms = rule.terms();
    let mut nodes = engine.terms.concerned_nodes(&terms);
    if engine.terms.each(&terms).any(|term| !term.scope.addresses.is_empty()) {
        nodes.add(&engine.table.approved_routes.exit_nodes);
    }
    nodes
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
    let matched = engine.terms.matched_nodes(source_terms(engine, source));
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
