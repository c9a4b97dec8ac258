use std::time::Duration;

use hydrascale_proto::state::v1::UserRole;
use hydrascale_types::Timestamp;

use super::*;
use crate::testing::{Tailnet, auth_key, oauth, op, proof_of, refusal, registration_with};

fn expiry(net: &Tailnet) -> Option<Timestamp> {
    net.state.nodes().next()?.expires_at
}

#[test]
fn a_command_is_refused_if_its_key_ends_or_loses_its_role_on_the_way() {
    for (change, text) in [
        (v1::ExpireApiKey { key_id: 1 }.into(), "expired or was revoked"),
        (op::set_role(1, UserRole::Auditor), "needs the permission devices:core"),
    ] {
        let mut net = Tailnet::builder().user("ann").nodes(1).build();
        net.ok(op::set_role(1, UserRole::Admin));
        net.ok(op::api_key(1, Some(1), &[]));
        net.ok(change);
        let (code, message) = refusal(&net.apply(op::with_key(1, op::delete_node(1))));
        assert!(code == RefusalCode::Forbidden && message.contains(text), "{message}");
    }
}

#[test]
fn a_key_that_an_it_admin_makes_for_a_member_does_not_get_the_tags_of_the_member() {
    let mut net = Tailnet::builder().user("it").user("dev").build();
    net.ok(op::set_role(1, UserRole::ItAdmin));
    net.ok(op::api_key(1, Some(1), &[]));
    net.ok(op::with_key(1, auth_key("for dev", 2)));
    let tagged = |key| v1::RegisterNode {
        hostinfo_json: r#"{"RequestTags":["tag:prod"]}"#.into(),
        tag_grant: Some(v1::TagGrant { tags: op::owned(&["tag:prod"]), policy_version: 0 }),
        ..registration_with(1, 1, proof_of(key))
    };
    assert!(refusal(&net.apply(tagged("for dev"))).1.contains("may not assign them"));
    net.ok(tagged("dev"));
}

#[test]
fn a_key_that_an_it_admin_made_for_a_member_does_not_connect_a_device_as_an_admin() {
    for (creator, is_refused) in [(UserRole::ItAdmin, true), (UserRole::Admin, false)] {
        let mut net = Tailnet::builder().user("it").user("dev").build();
        net.ok(op::set_role(1, creator));
        net.ok(op::api_key(1, Some(1), &[]));
        net.ok(op::with_key(1, auth_key("for dev", 2)));
        net.ok(op::set_role(2, UserRole::Admin));
        let applied = net.apply(registration_with(1, 1, proof_of("for dev")));
        assert_eq!(crate::testing::is_refused(&applied), is_refused);
        net.ok(registration_with(2, 2, proof_of("dev")));
    }
}

#[test]
fn neither_a_login_nor_a_logout_clears_a_scheduled_expiry() {
    let mut net = Tailnet::builder().user("ann").nodes(1).build();
    let at = net.now.saturating_add(Duration::from_secs(100));
    net.ok(op::set_expiry(1, Some(at.unix_ms())));
    net.ok(v1::LogoutNode { machine_key: vec![1; 32].into(), node_key: vec![101; 32].into() });
    net.ok(registration_with(1, 2, proof_of("ann")));
    assert_eq!(expiry(&net), Some(at));
    net.tick_after(100_000);
    // Time to log in again is not a schedule.
    net.ok(op::set_expiry(1, Some(at.unix_ms() + 60_000)));
    net.ok(registration_with(1, 3, proof_of("ann")));
    assert_eq!(expiry(&net), None);
}

#[test]
fn a_used_key_neither_drops_nor_inherits_a_tag_that_an_administrator_has_added() {
    let key = v1::CreatePreAuthKey {
        reusable: false,
        tags: op::owned(&["tag:a"]),
        ..auth_key("once", 1)
    };
    let mut net = Tailnet::builder().user("ann").with(key).build();
    net.ok(registration_with(1, 1, proof_of("once")));
    net.ok(op::set_tags(1, &["tag:a", "tag:b"]));
    let repeated = net.apply(registration_with(1, 2, proof_of("once")));
    assert_eq!(refusal(&repeated).0, RefusalCode::AuthKeyUsed);
    assert_eq!(net.state.node(NodeId(1)).unwrap().tags, ["tag:a", "tag:b"]);
}

#[test]
fn a_client_secret_gets_no_tokens_beyond_its_maximum_lifetime_until_it_is_rotated() {
    let mut net = Tailnet::new();
    let max_lifetimes = Some(v1::MaxLifetimes { client_secret_ms: 5000, ..Default::default() });
    let settings = Some(v1::Settings { max_lifetimes, ..crate::testing::settings() });
    net.ok(v1::UpdateSettings { settings });
    net.ok(oauth::client(1));
    net.ok(oauth::token(1, 1));
    net.pass(5000);
    assert!(refusal(&net.apply(oauth::token(1, 2))).1.contains("older than 5 seconds"));
    net.ok(v1::RotateClientSecret { id: oauth::prefix(1), secret_hash: vec![9; 32].into() });
    net.ok(oauth::token(1, 2));
}

#[test]
fn a_node_does_not_avoid_a_scheduled_expiry_by_logging_out_before_it() {
    let mut net = Tailnet::builder().user("ann").nodes(1).build();
    net.ok(v1::LogoutNode { machine_key: vec![1; 32].into(), node_key: vec![101; 32].into() });
    let at = net.now.saturating_add(Duration::from_secs(100));
    net.ok(op::set_expiry(1, Some(at.unix_ms())));
    net.ok(registration_with(1, 2, proof_of("ann")));
    assert_eq!(expiry(&net), Some(at));
}

#[test]
fn a_limited_key_changes_the_name_that_it_gave_but_not_that_of_an_administrator() {
    let mut net = Tailnet::builder().user("ann").nodes(1).build();
    net.ok(op::api_key(1, None, &["devices:core", "user:1"]));
    net.ok(op::with_key(1, op::rename_node(1, "first")));
    net.ok(op::with_key(1, op::rename_node(1, "second")));
    net.ok(op::rename_node(1, "quarantine"));
    net.ok(op::with_key(1, op::rename_node(1, "quarantine")));
    let refused = net.apply(op::with_key(1, op::rename_node(1, "third")));
    assert!(refusal(&refused).1.contains("named by an administrator"));
}
