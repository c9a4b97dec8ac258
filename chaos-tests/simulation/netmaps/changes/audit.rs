//! Property: each object whose access has changed has a new record in its history.

use std::collections::BTreeSet;

use hydrascale_state::{AuditHistory, State};

use super::world::owner_event;

/// Checks the records of a command and of its follow-up work; returns the ID of the command's own.
pub(super) fn check(before: &State, after: &State) -> Result<u64, String> {
    let last = before.audit_log().before(u64::MAX).next().map_or(0, |record| record.id);
    let records = Vec::from_iter(after.audit_log().after(last));
    for (object, values) in &objects(before) ^ &objects(after) {
        let history = AuditHistory::of(after, &object);
        if !records.iter().any(|record| history.contains(record)) {
            return Err(format!("audit: {object} has no record of its change from or to {values}"));
        }
    }
    let action = owner_event().action;
    let own = records.iter().find(|record| record.entry.iter().any(|entry| entry.action == action));
    own.map(|record| record.id).ok_or_else(|| "audit: the command has no record".to_owned())
}

/// Returns the name of each object, with its values that decide about access.
fn objects(state: &State) -> BTreeSet<(String, String)> {
    let nodes = state.nodes().map(|node| {
        let identity = (node.user_id, &node.tags, &node.given_name, node.ipv4, node.ipv6);
        let rights =
            (node.is_authorized(), node.expires_at, &node.approved_routes, &node.attributes);
        (format!("node {}", node.id), format!("{identity:?} {rights:?}"))
    });
    let users = state.users().map(|user| {
        let temporary = Vec::from_iter(user.temporary_groups());
        let values =
            (&user.name, &user.email, user.role, user.is_suspended(), &user.groups, temporary);
        (format!("user {}", user.id), format!("{values:?}"))
    });
    let services = state.services().iter().map(|service| {
        (
            service.name.clone(),
            format!("{:?}", (&service.tags, &service.addresses, &service.decisions)),
        )
    });
    let groups =
        state.requestable_groups().iter().map(|group| (group.name.clone(), format!("{group:?}")));
    let policy = ("policy".to_owned(), state.current_policy_version().to_string());
    nodes.chain(users).chain(services).chain(groups).chain([policy]).collect()
}
