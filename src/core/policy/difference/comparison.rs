//! Two engines and the differences between them.

use std::collections::BTreeSet;
use std::sync::Arc;

use hydrascale_state::User;

use super::affected::AffectedNodes;
use super::edit::Edit;
use crate::attributes::AttributeGrant;
use crate::engine::Engine;
use crate::login::LoginRule;
use crate::plan::term::TermNo;
use crate::plan::{Rule, Source, SourceFormat, SourceNo};
use crate::sets::node_set::NodeSet;

/// Two engines with equal node indexes, and the differences between them.
pub(super) struct EngineComparison<'a> {
    pub(super) before: &'a Engine,
    pub(super) after: &'a Engine,
    /// Nodes that differ in more than their device, which has an effect only through terms.
    pub(super) changed_nodes: NodeSet,
    /// True if all nodes have the same routes.
    pub(super) has_same_routes: bool,
    /// For each term of the earlier plan its number in the later plan; `earlier` is the reverse.
    later: Vec<Option<TermNo>>,
    earlier: Vec<Option<TermNo>>,
    /// Terms of the earlier plan that have the same nodes and addresses in both engines.
    same_terms: NodeSet,
}

impl<'a> EngineComparison<'a> {
    pub(super) fn of(before: &'a Engine, after: &'a Engine) -> Option<Self> {
        if !have_equal_indexes(before, after) {
            return None;
        }
        let mut changed_nodes = NodeSet::default();
        let mut readdressed = NodeSet::default();
        for index in before.table.changed_indexes(&after.table).iter() {
            let both = before.table.node(index).zip(after.table.node(index));
            changed_nodes.set(index, both.is_none_or(|(old, new)| !old.equals_but_for_device(new)));
            readdressed.set(index, both.is_none_or(|(old, new)| old.addresses != new.addresses));
        }
        let later = before.plan.numbers_in(&after.plan);
        let same_terms = NodeSet::of(later.iter().enumerate().filter_map(|(term, number)| {
            let (old, new) = (before.terms.resolved(term)?, after.terms.resolved((*number)?)?);
            let is_same = Arc::ptr_eq(old, new)
                || old.scope == new.scope
                    && old.concerned_nodes().eq(new.concerned_nodes())
                    && !old.matched_nodes().any(|nodes| nodes.intersects(&readdressed));
            is_same.then_some(term)
        }));
        Some(Self {
            before,
            after,
            changed_nodes,
            has_same_routes: have_same_routes(before, after),
            later,
            earlier: after.plan.numbers_in(&before.plan),
            same_terms,
        })
    }

    pub(super) fn engines(&self) -> [&'a Engine; 2] {
        [self.before, self.after]
    }

    /// Returns the number in the later plan of a term of the earlier one.
    fn later(&self, term: TermNo) -> Option<TermNo> {
        self.later.get(term).copied().flatten()
    }

    /// Returns the number in the earlier plan of a term of the later one.
    fn earlier(&self, term: TermNo) -> Option<TermNo> {
        self.earlier.get(term).copied().flatten()
    }

    /// Returns true if these terms of the earlier plan have the same nodes and addresses in both engines.
    pub(super) fn are_same(&self, terms: &[TermNo]) -> bool {
        terms.iter().all(|term| self.same_terms.contains(*term))
    }

    /// Returns true if a term matches nothing in one of the engines, and something in the other.
    pub(super) fn changes_emptiness(&self, term: TermNo) -> bool {
        let later = self.later(term).and_then(|later| self.after.terms.resolved(later));
        let earlier = self.before.terms.resolved(term);
        let both = earlier.zip(later);
        both.is_none_or(|(one, other)| one.scope.is_empty() != other.scope.is_empty())
    }

    /// Returns true if a term names other addresses. A filter contains the whole range around its
    /// node, so it can differ although the node matches the term in both engines.
    pub(super) fn changes_addresses(&self, term: TermNo) -> bool {
        let later = self.later(term).and_then(|later| self.after.terms.resolved(later));
        let both = self.before.terms.resolved(term).zip(later);
        both.is_none_or(|(one, other)| {
            one.scope.addresses != other.scope.addresses
                || one.scope.is_internet != other.scope.is_internet
        })
    }

    /// Returns the nodes that match one of these terms, or have a subnet route to it, in only one
    /// of the engines. Terms are compared one by one, and matches apart from routes: a node can
    /// change from one term to another, or from having a route to a term to matching it.
    pub(super) fn changed_matches(&self, terms: &[TermNo]) -> NodeSet {
        let mut nodes = NodeSet::default();
        for term in terms.iter().filter(|term| !self.same_terms.contains(**term)) {
            let later = self.later(*term);
            let (old, new) = (&[*term][..], later.as_slice());
            let (before, after) = (&self.before.terms, &self.after.terms);
            for (old, new) in [
                (before.concerned_nodes(old), after.concerned_nodes(new)),
                (before.matched_nodes(old), after.matched_nodes(new)),
            ] {
                nodes.add_difference(&old, &new);
            }
        }
        nodes
    }

    /// Returns the nodes of users for whom `of` returns different values.
    fn nodes_of_changed_users<T: PartialEq>(&self, of: impl Fn(&User) -> T) -> NodeSet {
        let mut nodes = NodeSet::default();
        let (old, new) = (&self.before.table.users, &self.after.table.users);
        for id in new.all.changed_since(&old.all) {
            if old.user(id).map(&of) == new.user(id).map(&of) {
                continue;
            }
            for engine in self.engines() {
                nodes.add(&NodeSet::of(engine.table.owned(id).iter().copied()));
            }
        }
        nodes
    }

    /// Returns all nodes of the owners of these nodes.
    pub(super) fn owned_with(&self, nodes: &NodeSet) -> NodeSet {
        owned_with(self.engines(), nodes)
    }

    /// Returns true if filters write a source list of the earlier plan alike in both engines.
    pub(super) fn writes_same_source(&self, source: SourceNo) -> bool {
        self.before.plan.sources.get(source).is_some_and(|source| {
            // If `*` is among the sources, each route is a separate entry.
            (self.has_same_routes || source.format != SourceFormat::Separate)
                && (self.are_same(&source.terms) || self.writes_same_wildcard(source))
        })
    }

    /// Returns true if a source list of the earlier plan contains `*`, and filters write it alike in
    /// both engines. Each new node matches `*`, but is not listed.
    fn writes_same_wildcard(&self, source: &Source) -> bool {
        let has_same_texts = |term: &TermNo| {
            let later = self.later(*term).and_then(|later| self.after.terms.resolved(later));
            let both = self.before.terms.resolved(*term).zip(later);
            !self.changes_emptiness(*term)
                && both.is_some_and(|(old, new)| {
                    Arc::ptr_eq(old, new)
                        || (old.is_small()
                            && new.is_small()
                            && old.texts(&self.before.table) == new.texts(&self.after.table))
                })
        };
        source.format != SourceFormat::Union && source.terms.iter().all(has_same_texts)
    }

    pub(super) fn has_same_plan(&self) -> bool {
        Arc::ptr_eq(&self.before.plan, &self.after.plan)
    }

    /// Returns true if the rules, the nodes and the results of all terms are the same.
    pub(super) fn has_same_matches(&self) -> bool {
        self.has_same_plan()
            && self.changed_nodes.is_empty()
            && self.same_terms.len() == self.later.len()
    }

    /// Returns true if two rules are the same, without regard to what their terms resolve to.
    pub(super) fn is_alike(&self, old: &Rule, new: &Rule) -> bool {
        if self.has_same_plan() {
            return true;
        }
        let mut renumbered = new.clone();
        *renumbered.source_mut() = old.source();
        renumbered.terms_mut().for_each(|term| self.renumber(term));
        self.is_same_list(old.source(), new.source()) && *old == renumbered
    }

    /// Returns true if a source list of the earlier plan and one of the later plan have the same terms.
    pub(super) fn is_same_list(&self, old: SourceNo, new: SourceNo) -> bool {
        let both = self.before.plan.sources.get(old).zip(self.after.plan.sources.get(new));
        both.is_some_and(|(old, new)| {
            let later = old.terms.iter().map(|term| self.later(*term));
            old.format == new.format && later.eq(new.terms.iter().copied().map(Some))
        })
    }

    /// Gives a term of the later plan its number in the earlier one, or a number that no term has.
    fn renumber(&self, term: &mut TermNo) {
        *term = self.earlier(*term).unwrap_or(TermNo::MAX);
    }

    pub(super) fn ssh_policies(&self) -> AffectedNodes {
        let (old, new) = (&self.before.plan.login_rules, &self.after.plan.login_rules);
        if old.is_empty() && new.is_empty() {
            return AffectedNodes::Indexes(NodeSet::default());
        }
        let are_alike = |old: &LoginRule, new: &LoginRule| {
            let mut new = new.clone();
            let terms = [&mut new.src, &mut new.dst, &mut new.recorder].into_iter();
            terms.flatten().for_each(|term| self.renumber(term));
            *old == new
        };
        let edit = Edit::of(old, new, |old, new| self.has_same_plan() || are_alike(old, new));
        let mut affected = self.changed_nodes.clone();
        for (engine, rules) in self.engines().into_iter().zip(edit.changed) {
            for rule in rules {
                affected.add(&engine.terms.matched_nodes(&rule.dst));
                let sources = engine.terms.matched_nodes(&rule.src);
                if rule.is_self {
                    affected.add(&self.owned_with(&sources));
                }
                if rule.has_localparts() {
                    affected.add(&sources);
                }
            }
        }
        let readdressed = self.nodes_of_changed_users(|user| user.email.clone());
        for (rule, _) in edit.kept {
            self.add_login_rule(rule, &readdressed, &mut affected);
        }
        AffectedNodes::Indexes(affected)
    }

    /// Adds the nodes whose SSH policy may differ by this rule. `readdressed` are the nodes of
    /// users with a new email address.
    fn add_login_rule(&self, rule: &LoginRule, readdressed: &NodeSet, affected: &mut NodeSet) {
        affected.add(&self.changed_matches(&rule.dst));
        let mut changed_nodes = self.changed_nodes.clone();
        changed_nodes.add(&self.changed_matches(&rule.src));
        if rule.has_localparts() {
            changed_nodes.add(readdressed);
        }
        let is_unchanged = |terms: &[TermNo]| {
            self.are_same(terms) && !self.matched_nodes(terms).intersects(&changed_nodes)
        };
        let has_same_recorders = is_unchanged(&rule.recorder);
        if has_same_recorders && is_unchanged(&rule.src) {
            return;
        }
        affected.add(&self.matched_nodes(&rule.dst));
        if rule.is_self || rule.has_localparts() {
            // Such a rule also gives a node the sources of its own owner, and all recorders.
            if !has_same_recorders {
                changed_nodes.add(&self.matched_nodes(&rule.src));
            }
            affected.add(&changed_nodes);
            affected.add(&self.owned_with(&changed_nodes));
        }
    }

    /// Returns the nodes that these terms of the earlier plan match in either engine.
    fn matched_nodes(&self, terms: &[TermNo]) -> NodeSet {
        let later = Vec::from_iter(terms.iter().filter_map(|term| self.later(*term)));
        let mut nodes = self.before.terms.matched_nodes(terms);
        nodes.add(&self.after.terms.matched_nodes(&later));
        nodes
    }

    pub(super) fn attributes(&self) -> AffectedNodes {
        let has_same_admins = self.before.table.has_admin == self.after.table.has_admin;
        let (old, new) = (&self.before.plan.attribute_grants, &self.after.plan.attribute_grants);
        let are_alike = |old: &AttributeGrant, new: &AttributeGrant| {
            let later = |term: &TermNo| self.later(*term);
            let old_targets: Option<Vec<Option<TermNo>>> =
                old.targets.as_ref().map(|targets| targets.iter().map(later).collect());
            let new_targets: Option<Vec<Option<TermNo>>> =
                new.targets.as_ref().map(|targets| targets.iter().copied().map(Some).collect());
            old.attributes == new.attributes && old_targets == new_targets
        };
        let edit = Edit::of(old, new, |old, new| self.has_same_plan() || are_alike(old, new));
        let has_same_ingresses = self.before.table.ingress_tags == self.after.table.ingress_tags;
        if !has_same_ingresses || !has_same_admins {
            return AffectedNodes::All;
        }
        let mut affected = self.changed_nodes.clone();
        affected.add(&self.nodes_of_changed_users(User::role_in_force));
        for (engine, grants) in self.engines().into_iter().zip(edit.changed) {
            for grant in grants {
                let Some(targets) = &grant.targets else {
                    return AffectedNodes::All;
                };
                affected.add(&engine.terms.matched_nodes(targets));
            }
        }
        for (grant, _) in edit.kept {
            affected.add(&self.changed_matches(grant.targets.as_deref().unwrap_or_default()));
        }
        affected.add(&self.service_attributes());
        AffectedNodes::Indexes(affected)
    }
}

/// Returns all nodes that the owners of these nodes have in either engine.
pub(super) fn owned_with(engines: [&Engine; 2], nodes: &NodeSet) -> NodeSet {
    let mut owners = BTreeSet::new();
    for engine in engines {
        owners.extend(engine.table.nodes_at(nodes).filter_map(|node| node.owner));
    }
    let owned =
        owners.into_iter().flat_map(|owner| engines.map(|engine| engine.table.owned(owner)));
    NodeSet::of(owned.flatten().copied())
}

/// Returns true if the nodes have the same routes in both engines.
fn have_same_routes(one: &Engine, other: &Engine) -> bool {
    let (one, other) = (&one.table.approved_routes, &other.table.approved_routes);
    Arc::ptr_eq(one, other) || one == other
}

/// Returns true if the nodes that are in both engines have the same indexes in both.
pub(super) fn have_equal_indexes(one: &Engine, other: &Engine) -> bool {
    let (one, other) = (one.table.ids(), other.table.ids());
    let common = one.len().min(other.len());
    std::ptr::eq(one, other) || one.get(..common) == other.get(..common)
}
