//! Two engines and the differences between them.

use std::sync::Arc;

use hydrascale_state::User;

use super::affected::AffectedNodes;
use super::edit::Edit;
use crate::attributes::AttributeGrant;
use crate::engine::Engine;
use crate::login::LoginRule;
use crate::plan::term::TermNo;
use crate::plan::{Plan, Rule, SourceFormat, SourceNo};
use crate::sets::node_set::NodeSet;

/// Two engines with equal node indexes, and the differences between them.
pub(super) struct EngineComparison<'a> {
    pub(super) before: &'a Engine,
    pub(super) after: &'a Engine,
    /// Nodes that differ.
    pub(super) changed_nodes: NodeSet,
    /// True if all nodes have the same routes.
    pub(super) has_same_routes: bool,
    /// For each term of the earlier plan its number in the later plan; `earlier` is the reverse.
    later: Vec<Option<TermNo>>,
    earlier: Vec<Option<TermNo>>,
}

impl<'a> EngineComparison<'a> {
    pub(super) fn of(before: &'a Engine, after: &'a Engine) -> Option<Self> {
        have_equal_indexes(before, after).then(|| Self {
            before,
            after,
            changed_nodes: before.table.changed_indexes(&after.table),
            has_same_routes: have_same_routes(before, after),
            later: before.plan.numbers_in(&after.plan),
            earlier: after.plan.numbers_in(&before.plan),
        })
    }

    pub(super) fn engines(&self) -> [&'a Engine; 2] {
        [self.before, self.after]
    }

    /// Returns the number in the later plan of a term of the earlier one.
    pub(super) fn later(&self, term: TermNo) -> Option<TermNo> {
        self.later.get(term).copied().flatten()
    }

    /// Returns the number in the earlier plan of a term of the later one.
    pub(super) fn earlier(&self, term: TermNo) -> Option<TermNo> {
        self.earlier.get(term).copied().flatten()
    }

    /// Returns true if a term of the earlier plan resolves to the same in both engines.
    pub(super) fn is_same(&self, term: TermNo) -> bool {
        let later = self.later(term).and_then(|later| self.after.terms.resolved(later));
        let earlier = self.before.terms.resolved(term);
        earlier.zip(later).is_some_and(|(one, other)| Arc::ptr_eq(one, other))
    }

    pub(super) fn are_same(&self, terms: &[TermNo]) -> bool {
        terms.iter().all(|term| self.is_same(*term))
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
        both.is_none_or(|(one, other)| one.scope.addresses != other.scope.addresses)
    }

    /// Returns the nodes that match one of these terms, or have a subnet route to it, in only one
    /// of the engines. Terms are compared one by one, and matches apart from routes: a node can
    /// change from one term to another, or from having a route to a term to matching it.
    pub(super) fn changed_matches(&self, terms: &[TermNo]) -> NodeSet {
        let mut nodes = NodeSet::default();
        for term in terms.iter().filter(|term| !self.is_same(**term)) {
            let later = self.later(*term);
            let (old, new) = (&[*term][..], later.as_slice());
            let (before, after) = (&self.before.terms, &self.after.terms);
            for (old, new) in [
                (before.concerned_nodes(old), after.concerned_nodes(new)),
                (before.matched_nodes(old), after.matched_nodes(new)),
            ] {
                nodes.add(&old.without(&new));
                nodes.add(&new.without(&old));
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
        let mut all = NodeSet::default();
        for engine in self.engines() {
            for owner in engine.table.nodes_at(nodes).filter_map(|node| node.owner) {
                all.add(&NodeSet::of(engine.table.owned(owner).iter().copied()));
            }
        }
        all
    }

    /// Returns true if filters list routes as sources of this rule of the earlier plan.
    pub(super) fn lists_routes(&self, rule: &Rule) -> bool {
        let source = self.before.plan.sources.get(rule.source());
        source.is_some_and(|source| source.format == SourceFormat::Separate)
    }

    /// Returns true if the sources of a rule of the earlier plan contain `*`, and filters write them
    /// alike in both engines. Each new node matches `*`, but is not listed.
    pub(super) fn writes_same_wildcard(&self, rule: &Rule) -> bool {
        let has_same_texts = |term: &TermNo| {
            let later = self.later(*term).and_then(|later| self.after.terms.resolved(later));
            let both = self.before.terms.resolved(*term).zip(later);
            !self.changes_emptiness(*term)
                && both.is_some_and(|(old, new)| {
                    old.texts(&self.before.table) == new.texts(&self.after.table)
                })
        };
        let source = self.before.plan.sources.get(rule.source());
        source.is_some_and(|source| {
            source.format != SourceFormat::Union && source.terms.iter().all(has_same_texts)
        })
    }

    pub(super) fn has_same_plan(&self) -> bool {
        Arc::ptr_eq(&self.before.plan, &self.after.plan)
    }

    /// Returns true if two rules are the same, without regard to what their terms resolve to.
    pub(super) fn is_alike(&self, old: &Rule, new: &Rule) -> bool {
        if self.has_same_plan() {
            return true;
        }
        let source = |plan: &Plan, source: SourceNo| plan.sources.get(source).cloned();
        let old_source = source(&self.before.plan, old.source());
        let new_source = source(&self.after.plan, new.source());
        let Some((old_source, mut new_source)) = old_source.zip(new_source) else {
            return false;
        };
        let mut new = new.clone();
        *new.source_mut() = old.source();
        let earlier = |term: &mut TermNo| self.renumber(term);
        new_source.terms.iter_mut().for_each(earlier);
        new.terms_mut().for_each(earlier);
        old_source == new_source && *old == new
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
        if rule.has_localparts() {
            affected.add(&self.matched_nodes(&rule.src));
        }
        if rule.is_self {
            // A changed recorder concerns all destinations of the rule: the nodes of the sources'
            // owners.
            if !has_same_recorders {
                changed_nodes.add(&self.matched_nodes(&rule.src));
            }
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
        let edit = Edit::of(old, new, are_alike);
        let has_same_ingresses = self.before.table.ingress_tags == self.after.table.ingress_tags;
        let has_same_services =
            self.has_same_plan() || self.before.services().eq(self.after.services());
        if !has_same_ingresses || !has_same_admins || !has_same_services {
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
        let plan = &self.before.plan;
        if !plan.services.is_empty() {
            affected.add(&self.relinked_nodes());
        }
        let sources = plan.services.iter().filter_map(|service| plan.links.get(service.term));
        let sources = NodeSet::of(sources.flatten().copied());
        affected.add(&self.changed_matches(&Vec::from_iter(sources.iter())));
        AffectedNodes::Indexes(affected)
    }
}

/// Returns true if the nodes have the same routes in both engines.
pub(super) fn have_same_routes(one: &Engine, other: &Engine) -> bool {
    let (one, other) = (&one.table.approved_routes, &other.table.approved_routes);
    Arc::ptr_eq(one, other) || one == other
}

/// Returns true if the nodes that are in both engines have the same indexes in both.
pub(super) fn have_equal_indexes(one: &Engine, other: &Engine) -> bool {
    let (one, other) = (one.table.ids(), other.table.ids());
    let common = one.len().min(other.len());
    std::ptr::eq(one, other) || one.get(..common) == other.get(..common)
}
