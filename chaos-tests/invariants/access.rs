//! Access on request starts only by the decision of someone else, never grows, and ends on time.

use hydrascale_proto::state::v1::command::Op;
use hydrascale_proto::state::v1::{AccessRequest, AccessState};
use hydrascale_state::User;

use crate::Invariant::{Access, Audit, Bounded};
use crate::Violation;
use crate::audit::{ACCESS_EXPIRY, last_id};
use crate::bounds::has_backlog;
use crate::operation::Operation;
use crate::violation::require;

const REQUESTS_MAX: usize = 32;

/// Checks an accepted operation.
pub(crate) fn check(operation: &Operation<'_>, found: &mut Vec<Violation>) {
    for user in operation.after.users() {
        let count = user.access.len();
        require!(found, Bounded, count <= REQUESTS_MAX, "user {} has {count} requests", user.id);
        for request in user.access.iter().filter(|request| is_active(request)) {
            let problem = problem(operation, user, request);
            require!(
                found,
                Access,
                problem.is_none(),
                "the access of request {} {}",
                request.id,
                problem.unwrap_or_default()
            );
        }
    }
    if matches!(operation.op, Op::Tick(_)) && !has_backlog(&operation.after, operation.now) {
        check_expiries(operation, found);
    }
}

fn is_active(request: &AccessRequest) -> bool {
    request.state() == AccessState::Active
}

/// Returns the reason for which a request must not give access.
fn problem(
    operation: &Operation<'_>,
    user: &User,
    request: &AccessRequest,
) -> Option<&'static str> {
    let left_ms = request.until_ms.saturating_sub(operation.now.unix_ms());
    let Some(group) = operation.after.requestable_group(&request.group) else {
        return Some("is for a group that is not requestable");
    };
    if user.is_suspended() {
        return Some("outlasts a suspension");
    } else if left_ms <= 0 && !has_backlog(&operation.after, operation.now) {
        return Some("outlasts its time");
    }
    if let Op::DecideAccess(op) = operation.op
        && op.id == request.id
        && op.duration_ms.is_some_and(|ms| left_ms.unsigned_abs() > ms)
    {
        return Some("is longer than was decided");
    }
    let old = operation.before.access_request(request.id).map(|(_, old)| old);
    if let Some(old) = old.filter(|old| is_active(old)) {
        let had_ms = old.until_ms.saturating_sub(operation.earlier.unix_ms());
        return (left_ms > had_ms).then_some("has become longer");
    }
    let is_decided = match old {
        Some(old) => {
            old.state() == AccessState::Waiting
                && matches!(operation.op, Op::DecideAccess(op) if op.id == old.id)
        }
        None => matches!(operation.op, Op::GrantAccess(op) if op.user_id == user.id.0),
    };
    let max_ms = old.map_or(u64::MAX, |old| old.duration_ms).min(group.max_duration_ms);
    if !is_decided {
        Some("has started without a decision")
    } else if operation.caller == Some(user.id) {
        Some("was given by its own user")
    } else {
        (left_ms.unsigned_abs() > max_ms).then_some("is longer than was asked or is allowed")
    }
}

/// Checks that access whose time has passed has a record, unless a suspension has revoked it first.
fn check_expiries(operation: &Operation<'_>, found: &mut Vec<Violation>) {
    let added = operation
        .after
        .audit_log()
        .after(last_id(&operation.before))
        .filter_map(|record| record.entry.as_ref());
    let records = added.filter(|entry| entry.action == ACCESS_EXPIRY).count();
    let ended = operation
        .before
        .access_requests()
        .filter(|(user, request)| {
            is_active(request)
                && request.until_ms <= operation.now.unix_ms()
                && !operation.after.is_suspended(Some(user.id))
        })
        .count();
    require!(
        found,
        Audit,
        records >= ended,
        "access has ended {ended} times, with {records} records"
    );
}
