//! A user gets another account only by the decision of an administrator, and stays suspended.

use hydrascale_proto::state::v1::command::Op;
use hydrascale_state::{SuspendedBy, User};

use crate::Invariant::Revocation;
use crate::Violation;
use crate::operation::Operation;
use crate::violation::require;

/// Checks an accepted operation.
pub(crate) fn check(operation: &Operation<'_>, found: &mut Vec<Violation>) {
    for new in operation.after.users() {
        let Some(old) = operation.before.user(new.id) else {
            continue;
        };
        if old.provider_id == new.provider_id
            || old.imported
            || old.can_accept_invitation(operation.earlier)
            || matches!(operation.op, Op::ImportRows(_))
        {
            continue;
        }
        require!(
            found,
            Revocation,
            is_decided(operation, old, new),
            "user {} has got the account {} without a link",
            new.id,
            new.provider_id
        );
        let is_barred = |user: &User| user.suspended_by.contains(&SuspendedBy::Admin);
        require!(
            found,
            Revocation,
            !is_barred(old) || is_barred(new),
            "a link has lifted the suspension of user {}",
            new.id
        );
    }
}

#[allow(clippy::wildcard_enum_match_arm, reason = "few commands concern an account")]
fn is_decided(operation: &Operation<'_>, old: &User, new: &User) -> bool {
    let profile = match operation.op {
        Op::LinkUsers(op) => {
            let mut own = op.links.iter().filter(|link| link.user_id == new.id.0);
            return own.any(|link| link.provider_id == new.provider_id);
        }
        Op::SyncUser(op) => Some(op),
        Op::FinishSignIn(op) => op.user.as_ref(),
        _ => None,
    };
    let has_address = profile.is_some_and(|profile| profile.email.eq_ignore_ascii_case(&old.email));
    has_address && !old.email.is_empty() && new.issuer() == Some(&old.awaited_issuer)
}
