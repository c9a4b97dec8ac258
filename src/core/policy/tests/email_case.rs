//! Email addresses that differ in case.

use std::sync::Arc;

use hydrascale_proto::state::v1::{CreateUser, DestroyUser, PolicyRow, SetPolicy, SyncUser};
use hydrascale_state::testing::{Tailnet, auth_key, done_id, op};
use hydrascale_types::{NodeId, UserId};

use crate::{Engine, ParsedPolicy, PolicyUsers, check, pending_email_matches};

const POLICY: &str = r#"{
    "groups": {"group:eng": ["max@example.org"]},
    "grants": [{"src": ["group:eng"], "dst": ["server@"], "ip": ["22"]}],
    "tests": [{"src": "Max@Example.org", "accept": ["server@:22"]}],
}"#;

#[test]
fn an_address_matches_in_any_ascii_case() {
    let mut net = tailnet("Max@Example.org");
    check(POLICY, &net.state).unwrap();
    net.set_policy(POLICY);
    assert!(has_access(&Engine::of(&net.state)));
}

#[test]
fn names_and_letters_outside_ascii_need_the_exact_spelling() {
    let users = PolicyUsers::of(&tailnet("\u{212a}ai@example.org").state);
    assert_eq!(users.only_named("kai@example.org"), None);
    assert_eq!(users.only_named("Server@"), None);
}

#[test]
fn a_login_with_another_case_cuts_no_device_off() {
    let mut net = tailnet("max@example.org");
    set_before_upgrade(&mut net);
    for subject in ["max", "intruder"] {
        log_in(&mut net, subject, "Max@Example.org");
        assert!(has_access(&Engine::of(&net.state)));
    }
    net.set_policy(POLICY);
    assert_eq!(PolicyUsers::of(&net.state).only_named("Max@Example.org"), Some(UserId(2)));
}

#[test]
fn users_who_differ_only_in_case_match_only_their_own_spelling() {
    let mut net = tailnet("Max@Example.org");
    net.set_policy(POLICY);
    let engine = Arc::new(Engine::of(&net.state));
    let email = "MAX@example.org".to_owned();
    let created = net.ok(CreateUser { name: "twin".into(), email, ..CreateUser::default() });
    assert!(!has_access(&engine.follow(&net.state, &created.change)));
    let users = PolicyUsers::of(&net.state);
    assert_eq!(users.only_named("Max@Example.org"), Some(UserId(2)));
    assert_eq!(users.only_named("MAX@example.org"), Some(UserId(3)));
}

#[test]
fn the_rules_of_a_deleted_user_do_not_pass_to_another_spelling() {
    let mut net = tailnet("Max@Example.org");
    let email = "max@example.org".to_owned();
    net.ok(CreateUser { name: "twin".into(), email, ..CreateUser::default() });
    net.set_policy(POLICY);
    let engine = Arc::new(Engine::of(&net.state));
    let deleted = net.ok(DestroyUser { user_id: 3 });
    assert!(!has_access(&engine.follow(&net.state, &deleted.change)));
    log_in(&mut net, "max", "max@example.org");
    assert!(!has_access(&Engine::of(&net.state)));
    assert_eq!(PolicyUsers::of(&net.state).only_named("Max@Example.org"), Some(UserId(2)));
}

#[test]
fn a_policy_from_before_the_upgrade_keeps_its_meaning_until_it_is_set_again() {
    let mut net = tailnet("Max@Example.org");
    set_before_upgrade(&mut net);
    let old = Arc::new(Engine::of(&net.state));
    assert!(!has_access(&old));
    assert_eq!(Vec::from_iter(pending_email_matches(&net.state)), ["Max@Example.org"]);
    let warnings = ParsedPolicy::of(&net.state, None).warnings().to_string();
    assert!(warnings.contains("set the policy again"), "{warnings}");

    check(POLICY, &net.state.for_next_policy(None)).unwrap();
    let set_again = net.ok(op::set_policy(POLICY));
    let new = old.follow(&net.state, &set_again.change);
    assert!(has_access(&new) && pending_email_matches(&net.state).is_empty());

    let rollback =
        net.ok(SetPolicy { text: POLICY.into(), restores: Some(1), ..SetPolicy::default() });
    assert!(!has_access(&new.follow(&net.state, &rollback.change)));
}

/// Returns a tailnet with a server, and with a device of user 2, who has this address.
fn tailnet(email: &str) -> Tailnet {
    let mut net = Tailnet::builder().user("server").nodes(1).build();
    let user = log_in(&mut net, "max", email);
    net.ok(auth_key("max", user));
    net.ok(op::register(2, "max"));
    net
}

fn log_in(net: &mut Tailnet, subject: &str, email: &str) -> u64 {
    let provider_id = format!("https://idp/{subject}");
    done_id(&net.ok(SyncUser { provider_id, email: email.into(), ..SyncUser::default() }))
}

fn set_before_upgrade(net: &mut Tailnet) {
    net.set_policy(POLICY);
    net.edit_rows("policies", |row: &mut PolicyRow| row.ignores_email_case = false);
}

fn has_access(engine: &Engine) -> bool {
    engine.sees(NodeId(2), NodeId(1))
}
