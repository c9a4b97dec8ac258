//! Invitations and end dates.

use hydrascale_proto::state::v1::{self, GuestSignIn, SetEndDate};

use super::*;
use crate::testing::{Tailnet, done_id, is_refused, op};

const DAY_MS: i64 = 86_400_000;
const CARL: &str = "carl@partner.example";

fn invitation(secret: &str, days: u64) -> InviteGuest {
    InviteGuest {
        email: CARL.to_owned(),
        groups: vec!["group:db".to_owned()],
        duration_ms: days * DAY_MS.unsigned_abs(),
        invitation_hash: invitation_hash(secret),
    }
}

/// Returns a sign-in in which the provider claims a role and a group.
fn acceptance(secret: &str, subject: &str, email: &str) -> SyncUser {
    SyncUser {
        provider_id: format!("https://id.example/{subject}"),
        email: email.to_owned(),
        groups: vec!["group:admins@default".to_owned()],
        role: Some(UserRole::Admin.into()),
        guest: Some(Box::new(GuestSignIn { invitation_hash: invitation_hash(secret) })),
        ..Default::default()
    }
}

#[test]
fn an_invitation_works_once_for_its_address_and_gives_no_role() {
    let mut net = Tailnet::new();
    let id = done_id(&net.ok(invitation("first", 30)));
    net.ok(invitation("second", 30));
    for (secret, email) in [("first", CARL), ("second", "eve@partner.example"), ("second", "")] {
        assert!(is_refused(&net.apply(acceptance(secret, "eve", email))), "{secret} {email}");
    }
    assert_eq!(done_id(&net.ok(acceptance("second", "carl", "Carl@Partner.example"))), id);
    assert!(is_refused(&net.apply(acceptance("second", "other", CARL))));

    net.ok(SyncUser { guest: None, ..acceptance("", "carl", CARL) });
    assert!(is_refused(&net.apply(op::set_role(id, UserRole::Admin))));
    let user = net.state.user(UserId(id)).unwrap();
    assert_eq!((user.role, user.groups.len(), user.guest_groups().len()), (UserRole::Member, 0, 1));
}

#[test]
fn a_link_ends_after_a_week_and_with_a_suspension() {
    let mut net = Tailnet::new();
    let id = done_id(&net.ok(invitation("first", 30)));
    net.tick_after(7 * DAY_MS);
    assert!(is_refused(&net.apply(acceptance("first", "carl", CARL))));
    net.ok(invitation("second", 30));
    net.ok(op::suspend(id, true));
    net.ok(op::suspend(id, false));
    assert!(is_refused(&net.apply(acceptance("second", "carl", CARL))));
}

#[test]
fn a_member_cannot_be_invited_and_a_guest_always_has_an_end() {
    let mut net = Tailnet::new();
    let user_id = done_id(&net.ok(invitation("secret", 1)));
    assert!(is_refused(&net.apply(SetEndDate { user_id, at_ms: None })));
    assert!(is_refused(&net.apply(invitation("secret", 367))));
    let email = "ann@example.com".to_owned();
    net.ok(v1::CreateUser { name: "ann".to_owned(), email: email.clone(), ..Default::default() });
    assert!(is_refused(&net.apply(InviteGuest { email, ..invitation("other", 1) })));
}

#[test]
fn an_end_date_is_announced_and_cuts_off_nodes_also_without_a_command() {
    let mut net = Tailnet::builder().user("ann").nodes(1).build();
    let end = Timestamp::from_unix_ms(net.now.unix_ms() + 30 * DAY_MS);
    net.ok(SetEndDate { user_id: 1, at_ms: Some(end.unix_ms()) });
    let has_access = |state: &State| state.nodes().all(|node| node.is_authorized());

    net.tick_after(27 * DAY_MS - 1);
    assert_eq!(net.state.users_ending_soon().count(), 0);
    net.tick_after(1);
    assert_eq!(net.state.users_ending_soon().count(), 1);
    assert!(has_access(&net.state));
    assert!(!has_access(&net.state.without_expired_access(end).unwrap()));

    net.tick_after(3 * DAY_MS);
    net.apply(op::suspend(1, false));
    assert!(!has_access(&net.state));
    net.ok(SetEndDate { user_id: 1, at_ms: None });
    assert!(has_access(&net.state));
}

#[test]
fn a_link_does_not_work_while_its_inviter_is_suspended() {
    let mut net = Tailnet::builder().user("ann").build();
    net.ok(op::set_role(1, UserRole::Admin));
    net.ok(op::api_key(1, Some(1), &[]));
    net.ok(op::with_key(1, invitation("secret", 30)));
    net.ok(op::suspend(1, true));
    assert!(is_refused(&net.apply(acceptance("secret", "carl", CARL))));
    net.ok(op::suspend(1, false));
    net.ok(acceptance("secret", "carl", CARL));
}
