//! Selection of the changes to undo, by their audit record or by their actor.

use std::collections::BTreeSet;

use hydrascale_api_types::undo::KeptChange;
use hydrascale_proto::state::v1::{AuditEntry, AuditRow};
use hydrascale_state::State;
use hydrascale_types::Timestamp;

use super::actor::Actor;
use crate::error::{ApiError, ApiResult};

/// Maximum number of listed records that cannot be undone. A program may create keys all day.
const PERMANENT_MAX: usize = 200;

/// Changes that a request asks to undo.
pub(super) struct Selection {
    /// IDs in the journal.
    pub(super) changes: Vec<u64>,
    /// Selected audit records for which the journal has no change.
    pub(super) permanent: Vec<KeptChange>,
    /// Target of the undo's own audit record.
    pub(super) target: String,
}

impl Selection {
    pub(super) fn of_record(state: &State, id: u64) -> ApiResult<Self> {
        let changes = state.changes_of_record(id);
        let mut permanent = Vec::new();
        if changes.is_empty() {
            let unknown =
                || ApiError::not_found(format!("there is no audit record {id}: see `audit list`"));
            let record =
                state.audit_log().after(id.saturating_sub(1)).next().filter(|row| row.id == id);
            permanent.push(record.and_then(describe).ok_or_else(unknown)?);
        }
        Ok(Self { changes, permanent, target: format!("record {id}") })
    }

    /// Leaves out the actor's undos of its own changes in the same period. Otherwise, repeating the
    /// request would repeat the mistake.
    pub(super) fn of_actor(state: &State, name: &str, since: Timestamp) -> ApiResult<Self> {
        let actor = Actor::find(state, name)?;
        let is_selected =
            |at_ms: i64, recorded: &str| at_ms >= since.unix_ms() && actor.matches(recorded);
        let changes: Vec<_> = state
            .journal()
            .filter(|change| is_selected(change.at_ms, &change.actor))
            .filter(|change| change.corrects_from_ms.is_none_or(|from| from < since.unix_ms()))
            .collect();
        let covered: BTreeSet<u64> =
            changes.iter().flat_map(|change| &change.records).copied().collect();
        let mut others = state.audit_log().before(u64::MAX).filter(|row| {
            let is_own_change = |entry: &AuditEntry| {
                entry.refusal.is_none() && !entry.requested && is_selected(row.at_ms, &entry.actor)
            };
            row.entry.as_ref().is_some_and(is_own_change) && !covered.contains(&row.id)
        });
        let mut permanent: Vec<_> =
            others.by_ref().take(PERMANENT_MAX).filter_map(describe).collect();
        let unlisted = others.count();
        if unlisted > 0 {
            permanent.push(KeptChange {
                subject: format!("{unlisted} older records"),
                reason: "`audit list --actor` shows them".to_owned(),
            });
        }
        Ok(Self {
            changes: changes.iter().map(|change| change.id).collect(),
            permanent,
            target: format!("the changes of {} since {since}", actor.name()),
        })
    }
}

fn describe(record: &AuditRow) -> Option<KeptChange> {
    let entry = record.entry.as_ref()?;
    let subject = format!("record {}, {} {}", record.id, entry.action, entry.target);
    Some(KeptChange { subject: subject.trim_end().to_owned(), reason: reason(entry).to_owned() })
}

/// Explains why the journal has no change for a record. Apply has made that decision.
fn reason(entry: &AuditEntry) -> &'static str {
    match entry.action.split_once('.').unwrap_or_default() {
        _ if entry.refusal.is_some() => "the request was refused, and changed nothing",
        _ if entry.actor.starts_with("scim:") => {
            "this change came from the identity provider: revert it there"
        }
        (
            "apikey" | "preauthkey" | "key" | "client" | "credential" | "join_token" | "session"
            | "webhook",
            _,
        ) => "an undo does not change credentials or webhooks: revoke or replace them yourself",
        ("user", "suspend" | "restore") => {
            "only `users suspend` and `users restore` change a suspension"
        }
        ("user", "offboard") => "off-boarding is permanent",
        ("node", "delete_stolen") => "a stolen node stays deleted",
        ("node", "expire" | "logout") => {
            "an undo does not renew a key: log the node in again, or use `nodes expire`"
        }
        ("node", "delete") => {
            "the node is already restored, or was stolen, revoked, ephemeral, removed by its owner or deleted too long ago"
        }
        ("user", "delete") => {
            "the user is already restored, or was suspended, off-boarded or deleted too long ago"
        }
        ("access", _) => "temporary access is changed only by the `access` commands",
        (_, "undo" | "undelete") => {
            "it is already undone, or it only reverted this actor's own changes"
        }
        (
            "node" | "user" | "policy" | "dns" | "service" | "settings" | "access_group"
            | "device_approval",
            _,
        ) => "it is already undone, is too old, or changed nothing that an undo reverts",
        _ => "an undo covers only nodes, users, the policy, routes, DNS, services and settings",
    }
}
