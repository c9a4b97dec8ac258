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
pub(crate) fn check(it: &Operation<'_>, found: &mut Vec<Violation>) {
    for user in it.after.users() {
        let count = user.access.len();
        require!(found, Bounded, count <= REQUESTS_MAX, "user {} has {count} requests", user.id);
        for request in user.access.iter().filter(|it| is_active(it)) {
            let problem = problem(it, user, request);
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
    if matches!(it.op, Op::Tick(_)) && !has_backlog(&it.after, it.now) {
        check_expiries(it, found);
    }
}

fn is_active(request: &AccessRequest) -> bool {
    request.state() == AccessState::Active
}

/// Returns the reason for which a request must not give access.
fn problem(it: &Operation<'_>, user: &User, request: &AccessRequest) -> Option<&'static str> {
    let left_ms = request.until_ms.saturating_sub(it.now.unix_ms());
    let Some(group) = it.after.requestable_group(&request.group) else {
        return Some("is for a group that is not requestable");
    };
    if user.is_suspended() {
        return Some("outlasts a suspension");
    } else if left_ms <= 0 && !has_backlog(&it.after, it.now) {
        return Some("outlasts its time");
    }
    let old = it.before.access_request(request.id).map(|(_, old)| old);
    if let Some(old) = old.filter(|old| is_active(old)) {
        let had_ms = old.until_ms.saturating_sub(it.earlier.unix_ms());
        return (left_ms > had_ms).then_some("has become longer");
    }
    let is_decided = match old {
        Some(old) => {
            old.state() == AccessState::Waiting
                && matches!(it.op, Op::DecideAccess(op) if op.id == old.id)
        }
        None => matches!(it.op, Op::GrantAccess(op) if op.user_id == user.id.0),
    };
    let max_ms = old.map_or(u64::MAX, |it| it.duration_ms).min(group.max_duration_ms);
    if !is_decided {
        Some("has started without a decision")
    } else if it.caller == Some(user.id) {
        Some("was given by its own user")
    } else {
        (left_ms.unsigned_abs() > max_ms).then_some("is longer than was asked or is allowed")
    }
}

/// Checks that access whose time has passed has a record, unless a suspension has ended it first.
fn check_expiries(it: &Operation<'_>, found: &mut Vec<Violation>) {
    let added = it.after.audit_log().after(last_id(&it.before));
    let added = added.filter_map(|record| record.entry.as_ref());
    let records = added.filter(|it| it.action == ACCESS_EXPIRY).count();
    let ended = it.before.access_requests().filter(|(user, request)| {
        is_active(request)
            && request.until_ms <= it.now.unix_ms()
            && !it.after.is_suspended(Some(user.id))
    });
    let ended = ended.count();
    require!(
        found,
        Audit,
        records >= ended,
        "access has ended {ended} times, with {records} records"
    );
}
