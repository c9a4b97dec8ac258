//! The engine at each instant of a period, and the holders that a change can concern.

use std::collections::BTreeSet;
use std::sync::Arc;

use hydrascale_state::{Change, Replay};
use hydrascale_types::Meter;

use super::super::super::hosts::active_nodes;
use super::super::super::permits::{Permit, named_term};
use super::super::holders::{Holder, includes_everyone};
use super::super::selection::Selection;
use super::super::{REPORT, ReportError, ReportQuery, ReportRow, evaluate};
use super::ledger::Ledger;
use super::narrow::{has_same_rules, policy_for};
use crate::engine::Engine;
use crate::node_table::policy_node::PolicyNode;
use crate::plan::term::TermNo;
use crate::selector::owner::Owner;
use crate::sets::node_set::NodeSet;

/// Steps for one instant and for one evaluation, for each term of the policy.
const FOLLOW_STEPS: usize = 8;
const EVALUATION_STEPS: usize = 128;
/// Steps for a node when all are compiled again.
const COMPILE_STEPS: usize = 64;

/// What is known about one instant.
struct View {
    engine: Arc<Engine>,
    active: NodeSet,
    /// An error if a name of the query is unknown at this instant.
    selection: Result<Selection, ReportError>,
    /// Active nodes of the queried destination.
    wanted: NodeSet,
}

pub(super) struct Watch<'a> {
    pub(super) query: ReportQuery,
    steps: &'a Meter,
    view: View,
    /// Tags that the destination has had so far. The engine lacks the rules for all others.
    tags: BTreeSet<String>,
    /// Sources of the rules that open a part of the destination.
    sources: Vec<TermNo>,
    /// Destinations of all rules.
    targets: BTreeSet<TermNo>,
    /// True if the names of the query were known at any instant.
    was_valid: bool,
}

impl View {
    fn compile(replay: &Replay, query: &ReportQuery, tags: &BTreeSet<String>) -> Self {
        let engine = Engine::for_reports(replay.state(), policy_for(replay.state(), tags));
        let active = active_nodes(&engine, replay.state(), replay.at());
        Self::new(Arc::new(engine), active, replay, query)
    }

    fn new(engine: Arc<Engine>, active: NodeSet, replay: &Replay, query: &ReportQuery) -> Self {
        let selection = Selection::of(&engine, replay.state(), query);
        let wanted = match selection.as_ref().map(|selection| &selection.destination) {
            Ok(Some((_, hosts))) => hosts.nodes.intersection(&active),
            Ok(None) => active.clone(),
            Err(_) => NodeSet::default(),
        };
        let selection = selection.map(|selection| Selection { is_brief: true, ..selection });
        Self { engine, active, selection, wanted }
    }

    /// Returns true if the query means the same in both, apart from the nodes of its destination.
    fn has_query_of(&self, other: &Self) -> bool {
        let [one, other] = [self, other].map(|view| {
            let selection = view.selection.as_ref().ok()?;
            let addresses = selection.destination.as_ref().map(|(_, hosts)| &hosts.addresses);
            Some((selection.user, addresses))
        });
        one == other
    }

    /// Returns true if a node is in the queried destination and in a term; `None` stands for `*`.
    fn opens(&self, term: Option<TermNo>, index: usize) -> bool {
        self.wanted.contains(index)
            && term.is_none_or(|term| self.engine.terms.any_match(&[term], index))
    }
}

impl<'a> Watch<'a> {
    pub(super) fn new(replay: &Replay, query: ReportQuery, steps: &'a Meter) -> Self {
        let tags = BTreeSet::new();
        let view = View::compile(replay, &query, &tags);
        Self {
            query,
            steps,
            view,
            tags,
            sources: Vec::new(),
            targets: BTreeSet::new(),
            was_valid: false,
        }
    }

    pub(super) fn uses_postures(&self) -> bool {
        self.view.engine.document().needs_hostinfo()
    }

    /// Fails if the query has never had a meaning.
    pub(super) fn finish(self) -> Result<(), ReportError> {
        if self.was_valid { Ok(()) } else { self.view.selection.map(drop) }
    }

    /// Returns the rows of some holders; for `None`, of all.
    pub(super) fn evaluate(
        &mut self,
        replay: &Replay,
        holders: Option<&BTreeSet<Holder>>,
    ) -> Result<Vec<ReportRow>, ReportError> {
        if holders.is_none() {
            self.add_tags(replay);
        }
        let View { engine, active, selection, .. } = &mut self.view;
        self.steps.charge(EVALUATION_STEPS * engine.plan.terms.len(), REPORT)?;
        let Ok(selection) = selection else {
            self.sources.clear();
            return Ok(Vec::new());
        };
        self.was_valid = true;
        selection.only = holders.cloned();
        let found = evaluate(engine, replay.state(), selection, active.clone(), self.steps)?;
        if holders.is_none() {
            self.sources = found.sources;
            let permits = Permit::all(engine, self.steps);
            self.targets = permits.iter().filter_map(|permit| permit.destination.term).collect();
        }
        Ok(found.rows)
    }

    /// Compiles the rules for the new tags of the destination's nodes, and of services.
    fn add_tags(&mut self, replay: &Replay) {
        let table = &self.view.engine.table;
        let of_nodes = table.nodes_at(&self.view.wanted).flat_map(|node| &node.tags);
        let of_services = replay.state().services().iter().flat_map(|service| &service.tags);
        let known = self.tags.len();
        self.tags.extend(of_nodes.chain(of_services).cloned());
        if self.tags.len() > known {
            self.steps.add(COMPILE_STEPS * table.size() + self.view.engine.document().text_bytes);
            self.view = View::compile(replay, &self.query, &self.tags);
        }
    }

    /// Moves to the instant of `replay`, and returns the holders to evaluate again; `None` for all.
    pub(super) fn follow(
        &mut self,
        replay: &Replay,
        change: &Change,
        ledger: &Ledger,
    ) -> Result<Option<BTreeSet<Holder>>, ReportError> {
        let state = replay.state();
        let engine =
            self.view.engine.follow_rules(state, change, &|| policy_for(state, &self.tags));
        let [before, after] = [&self.view.engine.table, &engine.table];
        let policy_bytes = if change.policy { engine.document().text_bytes } else { 0 };
        self.steps.charge(FOLLOW_STEPS * engine.plan.terms.len() + policy_bytes, REPORT)?;
        let has_same_indexes =
            std::ptr::eq(after.ids(), before.ids()) || after.ids().starts_with(before.ids());
        let edits_rules = change.policy && !has_same_rules(&self.view.engine, &engine);
        let changes_rules = edits_rules || change.services || change.settings;
        let mut touched = NodeSet::default();
        let mut active = self.view.active.clone();
        if has_same_indexes && after.ingress_tags == before.ingress_tags {
            for id in change.nodes.keys() {
                let Some(index) = after.index(*id).or_else(|| before.index(*id)) else { continue };
                let has_access = state.node(*id).is_some_and(|node| node.has_access(replay.at()));
                active.set(index, has_access && after.node(index).is_some());
                // Most new versions of a client meet the same postures.
                let is_same = before
                    .node(index)
                    .zip(after.node(index))
                    .is_some_and(|(old, new)| old.equals_but_for_device(new))
                    && self.sources.chunks(1).all(|term| {
                        self.view.engine.terms.any_match(term, index)
                            == engine.terms.any_match(term, index)
                    })
                    && active.contains(index) == self.view.active.contains(index);
                touched.set(index, !is_same);
            }
        } else {
            self.steps.charge(COMPILE_STEPS * after.size(), REPORT)?;
            active = active_nodes(&engine, state, replay.at());
        }
        let users = after.users.all.renamed_since(&before.users.all);
        let old = std::mem::replace(&mut self.view, View::new(engine, active, replay, &self.query));
        if changes_rules || !has_same_indexes || !self.view.has_query_of(&old) {
            return Ok(None);
        }
        let table = &self.view.engine.table;
        users.iter().flat_map(|user| table.owned(*user)).for_each(|index| touched.insert(*index));
        touched.add_difference(&old.wanted, &self.view.wanted);
        if self.changes_destinations(&old, &touched) {
            return Ok(None);
        }
        let nodes =
            touched.iter().flat_map(|index| [old.engine.table.node(index), table.node(index)]);
        let owners =
            nodes.flatten().map(|node| node.owner.map_or(Holder::Node(node.id), Holder::User));
        let holders = owners.chain(users.iter().copied().map(Holder::User));
        Ok(Some(
            holders
                .filter(|holder| ledger.has_rows(holder) || self.is_source(holder, replay))
                .collect(),
        ))
    }

    /// Returns true if the changed nodes can concern holders other than their own. A rule gives a
    /// holder a row as long as it opens any host but the holder's only one.
    fn changes_destinations(&self, old: &View, touched: &NodeSet) -> bool {
        let new = &self.view;
        let serves_others = |node: &PolicyNode| {
            node.has_routes()
                || node.tags.iter().any(|tag| new.engine.table.recorder_tags.contains(tag))
        };
        let versions =
            touched.iter().flat_map(|index| [old, new].map(|view| view.engine.table.node(index)));
        let may_run_out = |term: Option<TermNo>| {
            let opened =
                term.map(|term| new.engine.terms.matched_nodes(&[term]).intersection(&new.wanted));
            opened.as_ref().unwrap_or(&new.wanted).len() <= touched.len() + 1
        };
        let mut terms = self.targets.iter().copied().map(Some).chain([None]);
        let has_new_tag = |index: usize| {
            let mut tags = new.engine.table.node(index).into_iter().flat_map(|node| &node.tags);
            new.wanted.contains(index) && tags.any(|tag| !self.tags.contains(tag))
        };
        versions.flatten().any(serves_others)
            || touched.iter().any(has_new_tag)
            || (touched.intersects(&old.wanted) || touched.intersects(&new.wanted))
                && terms.any(|term| {
                    touched.iter().any(|index| old.opens(term, index) != new.opens(term, index))
                        && may_run_out(term)
                })
    }

    /// Returns true unless the holder is in no source of a rule that opens the destination.
    fn is_source(&self, holder: &Holder, replay: &Replay) -> bool {
        let engine = &self.view.engine;
        let (table, names) = (&engine.table, &engine.document().names);
        let selected = self.view.selection.as_ref().ok().and_then(|selection| selection.user);
        let matches = |index: usize| engine.terms.any_match(&self.sources, index);
        match holder {
            Holder::Node(id) => selected.is_none() && table.index(*id).is_some_and(matches),
            Holder::User(id) if selected.is_some_and(|selected| selected != *id) => false,
            Holder::User(id) => table.users.user(*id).is_some_and(|user| {
                let mut selectors =
                    self.sources.iter().filter_map(|term| named_term(engine, *term));
                table.owned(*id).iter().copied().any(matches)
                    || selectors.any(|(selector, _)| {
                        !user.is_guest() && includes_everyone(selector, names, replay.state())
                            || Owner::User(user).matches_now(selector, names, &table.users)
                    })
            }),
            Holder::Group | Holder::Subnets(_) => false,
        }
    }
}
