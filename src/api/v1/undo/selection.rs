//! Selection of the changes to undo, by their audit record or by their actor.

use std::collections::BTreeSet;

use hydrascale_api_types::undo::KeptChange;
use hydrascale_proto::state::v1::{AuditEntry, FieldKind, JournalRow};
use hydrascale_state::{Node, State};
use hydrascale_types::Timestamp;

use super::reasons;
use crate::error::{ApiError, ApiResult};
use crate::v1::actor::{Activity, Actor};

/// Maximum number of listed records that cannot be undone. A program may create keys all day.
const PERMANENT_MAX: usize = 200;

/// Changes that a request asks to undo.
pub(super) struct Selection {
    /// IDs in the journal.
    pub(super) changes: Vec<u64>,
    /// Selected records, and their consequences, that stay as they are.
    pub(super) permanent: Vec<KeptChange>,
    /// Target of the undo's own audit record.
    pub(super) target: String,
    /// True if the caller has made this undo before.
    pub(super) is_repeated: bool,
    /// True if the request names an actor, and not the changes themselves.
    pub(super) is_of_actor: bool,
}

impl Selection {
    pub(super) fn of_record(state: &State, id: u64, caller: &str) -> ApiResult<Self> {
        let changes = Vec::from_iter(state.journal().filter(|change| change.records.contains(&id)));
        let target = format!("record {id}");
        let is_repeated = undo_targets(state, caller).any(|earlier| earlier == target);
        let mut permanent = Vec::from_iter(reasons::of_logins(state, &changes));
        let record =
            state.audit_log().after(id.saturating_sub(1)).next().filter(|row| row.id == id);
        permanent.extend(record.into_iter().flat_map(reasons::of_applied_file));
        if changes.is_empty() && !is_repeated && permanent.is_empty() {
            let unknown =
                || ApiError::not_found(format!("there is no audit record {id}: see `audit list`"));
            permanent
                .push(record.and_then(|row| reasons::of_record(state, row)).ok_or_else(unknown)?);
        }
        Ok(Self {
            changes: changes.iter().map(|change| change.id).collect(),
            permanent,
            target,
            is_repeated,
            is_of_actor: false,
        })
    }

    /// Leaves out the actor's undos of its own changes in the same period. Otherwise, repeating the
    /// request would repeat the mistake. Also leaves out the nodes that it has added and that are
    /// deleted, which may be a thief's.
    pub(super) fn of_actor(
        state: &State,
        name: &str,
        since: Timestamp,
        caller: &str,
    ) -> ApiResult<Self> {
        let actor = Actor::find(state, name)?;
        let prefix = format!("the changes of {} since ", actor.name());
        let activity = Activity::of(state, actor, since);
        let mut changes: Vec<_> = state
            .journal()
            .filter(|change| activity.includes(change.at_ms, &change.actor))
            .filter(|change| change.corrects_from_ms.is_none_or(|from| from < since.unix_ms()))
            .collect();
        let mut records = uncovered_records(state, &activity, &changes);
        let covered = BTreeSet::from_iter(changes.iter().flat_map(|change| &change.records));
        let covered = covered.into_iter().filter_map(|id| {
            state.audit_log().after(id.saturating_sub(1)).next().filter(|row| row.id == *id)
        });
        records.extend(covered.flat_map(reasons::of_applied_file));
        let deleted: Vec<Node> = state
            .deleted_nodes()
            .map(|deleted| deleted.row)
            .filter(|node| activity.has_added(state, node))
            .collect();
        let excluded = BTreeSet::from_iter(deleted.iter().map(|node| node.id.0));
        changes.retain(|change| node_of(change).is_none_or(|id| !excluded.contains(&id)));
        let live = state.nodes().map(|node| &**node).filter(|node| activity.has_added(state, node));
        let nodes = live.chain(&deleted).map(|node| reasons::of_added_node(state, node));
        Ok(Self {
            changes: changes.iter().map(|change| change.id).collect(),
            permanent: nodes.chain(reasons::of_logins(state, &changes)).chain(records).collect(),
            target: format!("{prefix}{since}"),
            is_repeated: undo_targets(state, caller).any(|earlier| earlier.starts_with(&prefix)),
            is_of_actor: true,
        })
    }
}

/// Describes the records of an activity that have none of these changes, the newest first.
fn uncovered_records(
    state: &State,
    activity: &Activity,
    changes: &[&JournalRow],
) -> Vec<KeptChange> {
    let covered: BTreeSet<u64> =
        changes.iter().flat_map(|change| &change.records).copied().collect();
    let mut others = state.audit_log().before(u64::MAX).filter(|row| {
        let is_own_change = |entry: &AuditEntry| {
            entry.refusal.is_none()
                && !entry.requested
                && !entry.action.ends_with(".sign_in")
                && activity.includes(row.at_ms, &entry.actor)
                && !reasons::is_restored(state, entry)
        };
        row.entry.as_ref().is_some_and(is_own_change) && !covered.contains(&row.id)
    });
    let mut listed: Vec<_> = others
        .by_ref()
        .take(PERMANENT_MAX)
        .filter_map(|row| reasons::of_record(state, row))
        .collect();
    let unlisted = others.count();
    if unlisted > 0 {
        listed.push(KeptChange {
            subject: format!("{unlisted} older record{}", if unlisted == 1 { "" } else { "s" }),
            reason: "the audit log lists them under this actor".to_owned(),
        });
    }
    listed
}

/// Returns the targets of the undos that a caller has made.
fn undo_targets<'a>(state: &'a State, caller: &'a str) -> impl Iterator<Item = &'a str> {
    state
        .audit_log()
        .before(u64::MAX)
        .filter_map(|row| row.entry.as_ref())
        .filter(move |entry| {
            entry.action == "audit.undo" && entry.actor == caller && entry.refusal.is_none()
        })
        .map(|entry| entry.target.as_str())
}

/// Returns the ID of the node that a change is about.
fn node_of(change: &JournalRow) -> Option<u64> {
    let has_other_id = matches!(
        change.kind(),
        FieldKind::Policy | FieldKind::User | FieldKind::UserName | FieldKind::UserRole
    );
    (!has_other_id && change.object_id != 0).then_some(change.object_id)
}
