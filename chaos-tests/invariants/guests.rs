//! A guest stays confined, an invitation gives one account, and an end date holds.

use hydrascale_proto::state::v1::command::Op;
use hydrascale_state::UserRole;

use crate::Invariant::Guests;
use crate::Violation;
use crate::bounds::has_backlog;
use crate::operation::Operation;
use crate::violation::require;

/// Checks an accepted operation.
pub(crate) fn check(operation: &Operation<'_>, found: &mut Vec<Violation>) {
    let Operation { op, before, after, now, .. } = operation;
    for user in after.users() {
        let id = user.id;
        let is_over = user.ends_at().is_some_and(|at| at <= *now) && !has_backlog(after, *now);
        require!(found, Guests, !is_over || user.is_suspended(), "user {id} outlasts the end date");
        let old = before.user(id);
        let keeps_kind = old.is_none_or(|old| old.is_guest() == user.is_guest());
        require!(
            found,
            Guests,
            keeps_kind,
            "{} has changed whether user {id} is a guest",
            op.name()
        );
        if !user.is_guest() {
            continue;
        }
        let is_confined = user.role == UserRole::Member && user.groups.is_empty();
        require!(found, Guests, is_confined, "guest {id} has a role or a provider's group");
        require!(found, Guests, user.end_date.is_some(), "guest {id} has no end date");
        if let Some(old) = old.filter(|old| old.provider_id != user.provider_id) {
            let is_allowed =
                matches!(op, Op::LinkUsers(_)) || old.can_accept_invitation(operation.earlier);
            require!(found, Guests, is_allowed, "guest {id} got an account without an invitation");
        }
    }
}

#[cfg(test)]
mod tests {
    use hydrascale_proto::state::v1::{InviteGuest, UserRow};
    use hydrascale_state::invitation_hash;
    use hydrascale_state::testing::op;

    use super::*;
    use crate::testing::{Monitored, edited};

    #[test]
    fn a_guest_with_a_role_or_without_an_end_is_reported() {
        let invite = InviteGuest {
            email: "carl@partner.example".to_owned(),
            duration_ms: 60_000,
            invitation_hash: invitation_hash("secret"),
            ..Default::default()
        };
        let net = Monitored::new().with(invite.into());
        let edits: [fn(&mut UserRow); 3] = [
            |row| row.set_role(UserRole::Admin),
            |row| row.end_date = None,
            |row| row.guest = None,
        ];
        for edit in edits {
            let found =
                net.clone().forge(op::tick(), |state, _| *state = edited(state, "users", edit));
            assert!(found.contains(&Guests), "{found:?}");
        }
    }
}
