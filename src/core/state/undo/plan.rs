//! Planning of an undo: it runs on a copy of the state, to find its conflicts and to split it into
//! commands that fit into log entries.

use std::collections::{BTreeMap, BTreeSet};

use hydrascale_machine::FEATURE_LEVELS;
use hydrascale_proto::state::v1::{
    Caller, FieldKind, JournalRow, PolicyReferences, Quota, Refusal, RefusalCode, Undo,
};
use hydrascale_types::{NodeId, NodeKey, Timestamp};
use ipnet::IpNet;

use super::apply::conflict;
use super::fields::{Field, node_values};
use super::text::{describe, origin, outcome};
use super::{is_deletion, policy};
use crate::apply::txn::Txn;
use crate::apply::work::OPERATION_STEPS_MAX;
use crate::settings::Setting;
use crate::{ApplyContext, QUOTAS, State, reason};

/// Work after which the next command starts: about 2,000 restored nodes.
const COMMAND_STEPS: u64 = OPERATION_STEPS_MAX / 2;
/// Number of attempts to revert a change. An older change may free the name that it needs.
const PASSES: usize = 3;

/// Input of [`State::plan_undo`].
pub struct UndoRequest<'a> {
    /// IDs of changes in the journal, in any order.
    pub changes: &'a [u64],
    /// References of the text that [`State::undo_policy`] returns.
    pub policy_references: Option<PolicyReferences>,
    /// Caller who will propose the commands.
    pub caller: &'a Caller,
    /// Cluster time.
    pub now: Timestamp,
    /// Returns true for the node keys of other tailnets.
    pub is_foreign: &'a dyn Fn(&NodeKey) -> bool,
}

/// Commands and expected result of an undo.
#[derive(Debug, Default)]
pub struct UndoPlan {
    /// Commands to propose in order. They leave out the conflicts and the permanent changes.
    pub commands: Vec<Undo>,
    /// State after the commands.
    pub state: State,
    /// Nodes that return.
    pub nodes: Vec<NodeId>,
    /// Descriptions of the other fields that are reverted, with their results.
    pub reverted: Vec<String>,
    /// Changes that this caller cannot revert at present.
    pub conflicts: Vec<Obstacle>,
    /// Changes that nobody can revert.
    pub permanent: Vec<Obstacle>,
}

/// Change that an undo leaves as it is.
#[derive(Clone, Debug, PartialEq)]
pub struct Obstacle {
    /// Description of the field, such as `name of node 7 (web)`.
    pub subject: String,
    /// Reason.
    pub refusal: Refusal,
}

impl State {
    /// Plans the undo of changes and of what has followed from them, the newest first.
    ///
    /// # Errors
    /// The caller's credential is no longer valid.
    pub fn plan_undo(&self, request: &UndoRequest<'_>) -> Result<UndoPlan, Refusal> {
        let ctx = ApplyContext { index: 0, now: request.now, level: FEATURE_LEVELS.max };
        let mut txn = Txn::new(self.clone(), &ctx);
        txn.is_foreign = request.is_foreign;
        txn.caller = Some(txn.identify(request.caller, "")?);
        let mut planner =
            Planner { txn, commands: Vec::new(), started_at: 0, refused: BTreeMap::new() };
        planner.revert_policy(request);
        let open = request
            .changes
            .iter()
            .copied()
            .filter(|id| !planner.refused.contains_key(id))
            .collect();
        planner.revert(&open);
        let automatic = follow_ups(self, &planner.txn.state, &planner.commands);
        planner.revert(&automatic);
        Ok(planner.finish(self))
    }
}

struct Planner<'a> {
    txn: Txn<'a>,
    commands: Vec<Undo>,
    /// Work before the last command.
    started_at: u64,
    refused: BTreeMap<u64, Refusal>,
}

impl<'a> Planner<'a> {
    fn revert_policy(&mut self, request: &UndoRequest<'_>) {
        let all = Undo {
            changes: request.changes.to_vec(),
            policy_references: request.policy_references.clone(),
        };
        match self.attempt(|txn| txn.revert_policy(&all)) {
            Ok(reverted) if reverted.is_empty() => {}
            Ok(reverted) => self.commands.push(Undo { changes: Vec::from_iter(reverted), ..all }),
            Err(refusal) => {
                let changes = policy::revertible(&self.txn.state, request.changes);
                self.refused.extend(changes.iter().map(|change| (change.id, refusal.clone())));
            }
        }
    }

    fn revert(&mut self, changes: &BTreeSet<u64>) {
        for id in std::iter::repeat_n(changes, PASSES).flat_map(|ids| ids.iter().rev().copied()) {
            if !self.txn.state.journal.rows.contains_key(&id) {
                continue;
            }
            let usage = self.txn.work.usage();
            match self.attempt(|txn| txn.revert_change(id)) {
                Ok(()) => self.add(id, usage),
                Err(refusal) => {
                    self.started_at += self.txn.work.usage() - usage;
                    self.refused.insert(id, refusal);
                }
            }
        }
    }

    fn add(&mut self, id: u64, usage_before: u64) {
        self.refused.remove(&id);
        let fits = self.txn.work.usage() - self.started_at <= COMMAND_STEPS;
        if let Some(command) = self.commands.last_mut().filter(|_| fits) {
            command.changes.push(id);
        } else {
            self.commands.push(Undo { changes: vec![id], policy_references: None });
            self.started_at = usage_before;
        }
    }

    /// Runs a step completely or not at all.
    fn attempt<T>(
        &mut self,
        step: impl FnOnce(&mut Txn<'a>) -> Result<T, Refusal>,
    ) -> Result<T, Refusal> {
        let before = self.txn.savepoint();
        let result = step(&mut self.txn)
            .and_then(|value| check_quotas(&before.state, &self.txn.state).map(|()| value));
        if result.is_err() {
            self.txn.roll_back(before);
            self.txn.clear_touched();
        }
        result
    }

    fn finish(self, before: &State) -> UndoPlan {
        let (permanent, conflicts) = self
            .obstacles(before)
            .into_iter()
            .partition(|obstacle| obstacle.refusal.reason == "undo_object_gone");
        let state = self.txn.state.into_inner();
        let mut nodes = BTreeSet::new();
        let mut oldest = BTreeMap::new();
        let mut changes = Vec::from_iter(changes_of(before, &self.commands));
        changes.sort_by_key(|change| change.id);
        for change in changes {
            if change.kind() == FieldKind::Node && is_deletion(change) {
                nodes.insert(NodeId(change.object_id));
            } else {
                oldest.entry(describe(before, change)).or_insert(change);
            }
        }
        nodes.retain(|id| before.node(*id).is_none() && state.node(*id).is_some());
        let reverted = oldest
            .into_iter()
            .map(|(subject, change)| format!("{subject}: {}", outcome(&state, change)))
            .collect();
        UndoPlan {
            commands: self.commands,
            state,
            nodes: Vec::from_iter(nodes),
            reverted,
            conflicts,
            permanent,
        }
    }

    /// Returns one obstacle for each field and reason.
    fn obstacles(&self, before: &State) -> Vec<Obstacle> {
        let decisions = self.txn.state.journal().filter(|change| {
            !change.is_automatic && !change.is_undo && !self.refused.contains_key(&change.id)
        });
        let newest: BTreeMap<_, _> =
            decisions.map(|change| (Field::of(change).to_string(), change)).collect();
        let mut seen = BTreeSet::new();
        let mut obstacles = Vec::new();
        for (id, mut refusal) in self.refused.clone() {
            let Some(change) = before.journal.rows.get(&id) else { continue };
            let field = Field::of(change).to_string();
            if refusal.reason == "undo_changed_later"
                && let Some(later) = newest.get(&field).filter(|later| later.id > id)
            {
                refusal.message = format!("{} ({})", refusal.message, origin(later));
            }
            // The caller may not be allowed to read names.
            let subject = match (refusal.code() == RefusalCode::Forbidden, change.records.first()) {
                (true, Some(record)) if !change.name.is_empty() => format!("record {record}"),
                (true, _) => field,
                (false, _) => describe(before, change),
            };
            if seen.insert((subject.clone(), refusal.reason.clone())) {
                obstacles.push(Obstacle { subject, refusal });
            }
        }
        obstacles
    }
}

fn check_quotas(before: &State, after: &State) -> Result<(), Refusal> {
    for (quota, name, _) in QUOTAS {
        // Edits, such as those of the policy, can exceed `stored_bytes`.
        let applies = quota != Quota::StoredBytes || after.node_count() > before.node_count();
        if let Some(max) = before.quota(quota).filter(|_| applies)
            && after.usage(quota) > before.usage(quota).max(Some(max))
        {
            return Err(conflict(reason::quota_exceeded(name, max)));
        }
    }
    Ok(())
}

fn changes_of<'a>(state: &'a State, commands: &'a [Undo]) -> impl Iterator<Item = &'a JournalRow> {
    let ids = commands.iter().flat_map(|command| &command.changes);
    ids.filter_map(|id| state.journal.rows.get(id)).map(AsRef::as_ref)
}

/// Returns the automatic changes that came after one of their causes, which the commands revert.
fn follow_ups(state: &State, after: &State, commands: &[Undo]) -> BTreeSet<u64> {
    let reverted = BTreeSet::from_iter(changes_of(state, commands).map(|change| change.id));
    let policies = changes_of(state, commands).filter(|change| change.kind() == FieldKind::Policy);
    let oldest_policy = policies.map(|change| change.id).min();
    let mut follows_oldest_policy = false;
    let mut earlier = BTreeSet::new();
    let mut found = BTreeSet::new();
    for change in state.journal() {
        if change.kind() == FieldKind::Policy {
            follows_oldest_policy = Some(change.id) == oldest_policy;
        }
        if reverted.contains(&change.id) {
            earlier.insert(Field::of(change));
        } else if is_withdrawal_by_rollback(change) {
            // A later rollback may have withdrawn what a reverted policy had approved.
            found.extend(follows_oldest_policy.then_some(change.id));
        } else if change.is_automatic
            && !earlier.is_empty()
            && (causes(state, change).iter().any(|cause| earlier.contains(cause))
                || approves_restored_address(change, state, after))
        {
            found.insert(change.id);
        }
    }
    found
}

/// Returns true if a change has approved a route to addresses that the undo gives back to nodes or services.
fn approves_restored_address(change: &JournalRow, before: &State, after: &State) -> bool {
    if change.kind() != FieldKind::NodeRoutes {
        return false;
    }
    let [_, added] = node_values(change);
    let mut routes = added.approved_routes.iter().filter_map(|route| route.parse::<IpNet>().ok());
    routes.any(|route| after.carried_by(route).is_empty() && !before.carried_by(route).is_empty())
}

fn is_withdrawal_by_rollback(change: &JournalRow) -> bool {
    change.is_automatic
        && change.kind() == FieldKind::NodeRoutes
        && node_values(change)[1].approved_routes.is_empty()
}

/// Returns the fields that can cause an automatic change. The policy is not listed, because
/// `SetPolicy::restores` withdraws its approvals.
#[expect(clippy::wildcard_enum_match_arm, reason = "jobs change few fields")]
fn causes(state: &State, change: &JournalRow) -> Vec<Field> {
    let field = |kind, id| Field { kind, id, name: String::new() };
    let setting =
        |setting: Setting| Field { name: setting.key().to_owned(), ..field(FieldKind::Setting, 0) };
    let node = change.object_id;
    let user = state.node(NodeId(node)).and_then(|node| node.user_id).map_or(0, |id| id.0);
    match change.kind() {
        FieldKind::Node => vec![setting(Setting::PruneAfter)],
        FieldKind::NodeName => vec![setting(Setting::ReuseNames)],
        FieldKind::NodeRoutes => vec![
            field(FieldKind::NodeOwner, node),
            field(FieldKind::NodeApproval, node),
            field(FieldKind::UserName, user),
            field(FieldKind::UserRole, user),
        ],
        _ => Vec::new(),
    }
}
