//! Plan of an undo: the state machine's plan, with the checks that need the policy engine.

use std::collections::BTreeSet;

use hydrascale_api_types::readable::format_times;
use hydrascale_api_types::undo::{KeptChange, RestoredNode, UndoResponse};
use hydrascale_cluster::reverted_routes;
use hydrascale_config::PolicyMode;
use hydrascale_policy::{ParsedPolicy, references};
use hydrascale_proto::state::v1::{Caller, FieldKind, RefusalCode, Undo};
use hydrascale_state::{Locator, Obstacle, State, UndoPlan, UndoRequest};
use hydrascale_types::{NodeId, Timestamp};

use super::deleted::describe;
use super::selection::Selection;
use crate::call::Call;
use crate::error::ApiResult;

/// Commands of an undo, and their expected result.
pub(super) struct Plan {
    pub(super) commands: Vec<Undo>,
    /// Target of their audit records.
    pub(super) target: String,
    pub(super) response: UndoResponse,
    /// True if a conflict is that the caller lacks a right.
    pub(super) lacks_rights: bool,
    /// True if the caller has made this undo before.
    pub(super) is_repeated: bool,
}

impl Plan {
    /// Tries the undo on a copy of the state. Call it on a blocking thread.
    pub(super) fn new(
        call: &Call,
        caller: &Caller,
        state: &State,
        selection: Selection,
    ) -> ApiResult<Self> {
        let mut plan = try_changes(call, caller, state, &selection.changes)?;
        let mut conflicts = Vec::new();
        if let Some(reason) = policy_problem(call, state, &plan.state) {
            conflicts.push(KeptChange { subject: "policy".to_owned(), reason });
            plan = try_changes(call, caller, state, &without_policy(state, selection.changes))?;
        }
        let lacks_rights =
            plan.conflicts.iter().any(|conflict| conflict.refusal.code() == RefusalCode::Forbidden);
        let kept = |mut obstacle: Obstacle| {
            call.add_names(&mut obstacle.refusal, state);
            KeptChange {
                subject: obstacle.subject,
                reason: format_times(&obstacle.refusal.message),
            }
        };
        conflicts.extend(plan.conflicts.into_iter().map(kept));
        let response = UndoResponse {
            nodes: describe_nodes(&plan.state, &plan.nodes, call.now()),
            reverted: plan.reverted.iter().map(|change| format_times(change)).collect(),
            conflicts,
            permanent: plan.permanent.into_iter().map(kept).chain(selection.permanent).collect(),
        };
        Ok(Self {
            commands: plan.commands,
            target: selection.target,
            response,
            lacks_rights,
            is_repeated: selection.is_repeated,
        })
    }
}

/// Describes the nodes that return, without the routes that the leader then withdraws.
fn describe_nodes(after: &State, ids: &[NodeId], now: Timestamp) -> Vec<RestoredNode> {
    let permissions = ParsedPolicy::of(after, None).permissions();
    let mut nodes = Vec::new();
    for node in ids.iter().filter_map(|id| after.node(*id)) {
        let mut restored = describe(after, node, now);
        if let Ok(permissions) = &permissions {
            let withdrawn = reverted_routes(after, permissions, node);
            restored.approved_routes.retain(|route| !withdrawn.contains(route));
        }
        nodes.push(restored);
    }
    nodes
}

fn try_changes(
    call: &Call,
    caller: &Caller,
    state: &State,
    changes: &[u64],
) -> ApiResult<UndoPlan> {
    let tailnets = call.tailnets();
    let request = UndoRequest {
        changes,
        policy_references: state.undo_policy(changes).map(|text| references(text, state)),
        caller,
        now: call.now(),
        is_foreign: &|key| {
            tailnets.holders(&Locator::Node(*key)).any(|holder| holder.id() != state.id())
        },
    };
    Ok(state.plan_undo(&request)?)
}

/// Returns why the policy that the undo brings back cannot be set. Its tests run on the state after
/// the undo, because they may name the users and nodes that return.
fn policy_problem(call: &Call, before: &State, after: &State) -> Option<String> {
    let policy =
        after.policy().filter(|policy| policy.version != before.current_policy_version())?;
    if call.policy_mode() != PolicyMode::Database {
        return Some(
            "it comes from the file policy.path: change it there and run `systemctl reload \
             hydrascale`"
                .to_owned(),
        );
    }
    let input = call.streams().newest_netmap_input();
    let errors = input.engine.check_policy(&input.state, &policy.text, after).err()?;
    Some(format!("the earlier version is no longer valid; correct and save it: {errors}"))
}

fn without_policy(state: &State, mut changes: Vec<u64>) -> Vec<u64> {
    let of_policy: BTreeSet<u64> = state
        .journal()
        .filter(|change| change.kind() == FieldKind::Policy)
        .map(|change| change.id)
        .collect();
    changes.retain(|id| !of_policy.contains(id));
    changes
}
