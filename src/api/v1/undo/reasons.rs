//! Reasons why an undo leaves something as it is.

use hydrascale_api_types::readable::format_time;
use hydrascale_api_types::undo::KeptChange;
use hydrascale_proto::state::v1::{AuditEntry, AuditRow, FieldKind, JournalRow};
use hydrascale_state::{Node, State};
use hydrascale_types::{NodeId, Timestamp};

/// Describes a node that the actor has added.
pub(super) fn of_added_node(state: &State, node: &Node) -> KeptChange {
    let reason = match state.node(node.id) {
        Some(_) => {
            "this actor added it, and it keeps its access: if you do not trust it, delete it as stolen"
        }
        None => {
            "this actor added it, so it stays deleted: if you trust it, restore it from the deleted nodes"
        }
    };
    KeptChange {
        subject: format!("node {} ({})", node.id, node.given_name),
        reason: reason.to_owned(),
    }
}

/// Points to the logins after the first of these changes that may have admitted them.
pub(super) fn of_logins(state: &State, changes: &[&JournalRow]) -> Option<KeptChange> {
    let first = changes.iter().find(|change| {
        change.kind() == FieldKind::Policy
            || change.kind() == FieldKind::Setting && change.name == "device_approval"
    })?;
    let mut later =
        state.audit_log().after(*first.records.last()?).filter_map(|row| row.entry.as_ref());
    let has_logins = later.any(|entry| {
        entry.refusal.is_none() && matches!(entry.action.as_str(), "node.login" | "node.register")
    });
    has_logins.then(|| KeptChange {
        subject: format!("logins since {}", format_time(Timestamp::from_unix_ms(first.at_ms))),
        reason:
            "their nodes keep the approvals and tags they received: check them in the audit log"
                .to_owned(),
    })
}

/// Names what an `apply` has changed beside the things that an undo reverts.
pub(super) fn of_applied_file(record: &AuditRow) -> Vec<KeptChange> {
    let is_kept = |object: &&String| {
        ["federated identity ", "inventory ", "log stream ", "webhook "]
            .iter()
            .any(|kind| object.starts_with(kind))
    };
    let changes = record
        .changes
        .iter()
        .filter(|_| record.entry.as_ref().is_some_and(|entry| entry.action == "config.apply"));
    let objects =
        std::collections::BTreeSet::from_iter(changes.map(|change| &change.object).filter(is_kept));
    let kept = |object: &String| {
        KeptChange { subject: object.clone(), reason: "an undo does not change what has a secret or gives tokens: apply the earlier file with --prune".to_owned() }
    };
    objects.into_iter().map(kept).collect()
}

/// Describes a record for which the journal has no change.
pub(super) fn of_record(state: &State, record: &AuditRow) -> Option<KeptChange> {
    let entry = record.entry.as_ref()?;
    let subject = format!("record {}, {}", record.id, entry.target);
    let reason = match approving_record(state, entry) {
        Some(id) => format!(
            "the policy approved these routes: undo record {id}, which set that policy, or \
             change the routes of the node"
        ),
        None => reason(state, entry).to_owned(),
    };
    Some(KeptChange { subject: subject.trim_end_matches([',', ' ']).to_owned(), reason })
}

/// Returns the record that set the policy under which routes were approved automatically.
fn approving_record(state: &State, entry: &AuditEntry) -> Option<u64> {
    let (_, number) = entry
        .target
        .rsplit_once(", policy version ")
        .filter(|_| entry.action == "node.approve_routes")?;
    let version: u64 = number.parse().ok()?;
    let change = state
        .journal()
        .find(|change| change.kind() == FieldKind::Policy && change.object_id + 1 == version)?;
    change.records.last().copied()
}

/// Explains why the journal has no change for a record. Apply has made that decision.
fn reason(state: &State, entry: &AuditEntry) -> &'static str {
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
            "an undo does not change a suspension: suspend or restore the user yourself"
        }
        ("user", "invite" | "set_end") => {
            "an undo does not change an invitation or an end date: run `users set-end`"
        }
        ("user", "offboard") => "off-boarding is permanent",
        ("node", "delete_stolen") => "a stolen node stays deleted",
        ("node", "expire" | "logout") => {
            "an undo does not renew a key: log the node in again, or set a new expiry"
        }
        ("node", "delete") => reason_for_deletion(state, &entry.target),
        ("node", "login" | "register") => "an undo does not revert a login: delete the node",
        ("node", "approve_routes" | "withdraw_routes") => {
            "the policy changed these routes: change the policy, or the routes of the node"
        }
        ("user", "delete") => {
            "the user is already restored, or was suspended, off-boarded or deleted too long ago"
        }
        ("access", _) => "an undo does not change temporary access: revoke or request it",
        (_, "undo" | "undelete") => {
            "it is already undone, or it only reverted this actor's own changes"
        }
        (
            "config" | "node" | "user" | "policy" | "dns" | "service" | "settings" | "access_group"
            | "device_approval",
            _,
        ) => "it is already undone, is too old, or changed nothing that an undo reverts",
        _ => "an undo covers only nodes, users, the policy, routes, DNS, services and settings",
    }
}

fn reason_for_deletion(state: &State, target: &str) -> &'static str {
    match node_in(target) {
        Some(id) if state.node(id).is_some() => "the node is already restored",
        Some(id) if state.deleted_node(id).is_some() => {
            "the node was restored and deleted again: restore it from the deleted nodes"
        }
        Some(id) if state.is_stolen(id) => "the node was reported as lost or stolen",
        Some(_) | None => {
            "the node was ephemeral, revoked or removed by its owner, or was deleted too long ago"
        }
    }
}

/// Returns true for the deletion of a node that has returned.
pub(super) fn is_restored(state: &State, entry: &AuditEntry) -> bool {
    entry.action == "node.delete"
        && node_in(&entry.target).is_some_and(|id| state.node(id).is_some())
}

/// Returns the ID in `node 7 (web)`.
fn node_in(target: &str) -> Option<NodeId> {
    target.split(' ').nth(1)?.parse().ok().map(NodeId)
}
