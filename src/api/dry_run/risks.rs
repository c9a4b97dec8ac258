//! Risks that depend on the request or on its caller, and not only on the two states.

use hydrascale_api_types::nodes::PRUNE_NODES;
use hydrascale_explain::effects::Risk;
use hydrascale_proto::state::v1::AuditRow;
use hydrascale_state::State;
use hydrascale_state::rights::{Area, Rights};

use crate::call::Call;

/// Maximum number of objects that a risk names.
const NAMED_MAX: usize = 5;

/// Returns the risk of a change after which its caller has fewer rights, or none.
pub(super) fn own_access(call: &Call, [before, after]: [&State; 2]) -> Option<Risk> {
    let held = call.caller().rights_in(before, call.now())?;
    let text = match call.caller().rights_in(after, call.now()) {
        Some(kept) if kept.covers(held) => return None,
        Some(kept) if kept != Rights::NONE => "you lose some of your own permissions",
        Some(_) | None => "you lose your own access, so you cannot undo this change yourself",
    };
    Some(Risk { code: "own_access".to_owned(), text: text.to_owned() })
}

/// Returns the risk of a change that deletes other nodes or users than its target. `records` are the
/// audit records that it causes.
pub(super) fn unnamed_deletion(
    call: &Call,
    [before, after]: [&State; 2],
    records: &[AuditRow],
) -> Option<Risk> {
    let action = call.route().action;
    // Its filter names what it deletes.
    if action == PRUNE_NODES.route.action {
        return None;
    }
    let mut entries = records.iter().filter_map(|record| record.entry.as_ref());
    let target = entries.find(|entry| entry.action == action).map_or("", |entry| &entry.target);
    let is_named = |object: String| {
        let rest = target.strip_prefix(&object);
        rest.is_some_and(|rest| !rest.starts_with(|next: char| next.is_ascii_digit()))
    };
    let caller = call.caller();
    let reads = |area| caller.rights().covers(Rights::read(area));
    let changed = after.differing_nodes(before).into_iter();
    let nodes = changed
        .filter_map(|id| before.node(id).filter(|_| after.node(id).is_none()))
        .filter(|node| reads(Area::Devices) && caller.sees(node.user_id, &node.tags))
        .filter(|node| !is_named(format!("node {}", node.id)))
        .map(|node| format!("node {}", node.given_name));
    let users = before
        .users()
        .filter(|user| reads(Area::Users) && after.user(user.id).is_none())
        .filter(|user| !is_named(format!("user {}", user.id)))
        .map(|user| format!("user {}", user.login_name()));
    let mut all = nodes.chain(users);
    let mut names = Vec::from_iter(all.by_ref().take(NAMED_MAX)).join(", ");
    match all.count() {
        0 => {}
        more => names = format!("{names} and {more} more"),
    }
    let text = format!("this also deletes {names}");
    (!names.is_empty()).then(|| Risk { code: "unnamed_deletion".to_owned(), text })
}
