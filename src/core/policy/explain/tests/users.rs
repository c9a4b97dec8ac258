//! Groups of identity providers, and nodes that are not authorized.

use hydrascale_state::testing::done_id;
use hydrascale_types::UserId;

use super::*;
use crate::{Owner, ParsedPolicy, check};

const POLICY: &str = r#"{
    "tagOwners": {"tag:web": ["group:a:ops@idp"]},
    "acls": [{"action": "accept", "src": ["group:a:ops@idp"], "dst": ["tag:web:22"]}],
    "grants": [{"src": ["bob@"], "dst": ["group:a:ops@idp"], "ip": ["80"]}],
    "ssh": [{"action": "accept", "src": ["group:a:ops@idp"], "dst": ["tag:web"], "users": ["root"]}],
    "nodeAttrs": [{"target": ["group:a:ops@idp"], "attr": ["drive:share"]}],
    "autoApprovers": {"routes": {"10.2.0.0/16": ["group:a:ops@idp"]}},
    "tests": [{"src": "bob@", "accept": ["group:a:ops@idp:80"]}],
}"#;
const LAPTOP: NodeId = NodeId(1);
const DESK: NodeId = NodeId(3);
const WEB: NodeId = NodeId(4);

/// Gives the laptop to a user of a provider with one group.
fn set_group(net: &mut Tailnet, group: &str) -> UserId {
    let synced = net.ok(pb::SyncUser {
        provider_id: "https://idp/1".into(),
        groups: vec![group.into()],
        ..Default::default()
    });
    let node_id = LAPTOP.0;
    let user_id = done_id(&synced);
    net.ok(pb::MoveNode { node_id, user_id });
    UserId(user_id)
}

#[test]
fn a_group_of_a_provider_counts_in_every_section_until_the_user_leaves_it() {
    let mut net = tailnet();
    let mut followed = Arc::new(Engine::of(&net.state));
    net.take_change();
    net.set_policy(POLICY);
    for (group, is_member) in [("a:ops@idp", true), ("a:ops@idp@other", false)] {
        let user = set_group(&mut net, group);
        let change = net.take_change();
        followed = followed.follow(&net.state, &change);
        let engine = &followed;
        let state = &net.state;
        let permissions = ParsedPolicy::of(state, None).permissions().unwrap();
        let grant = permissions.grant(Owner::User(state.user(user).unwrap()), &["tag:web".into()]);
        let routes = engine.approved_routes(LAPTOP, &["10.2.0.0/16".parse().unwrap()]);
        let ssh = serde_json::to_string(&engine.ssh_policy(WEB)).unwrap();
        let results = [
            engine.sees(WEB, LAPTOP),
            engine.sees(DESK, LAPTOP),
            ssh.contains("100.64.0.1"),
            engine.attributes(LAPTOP).contains_key("drive:share"),
            !grant.tags.is_empty(),
            !routes.is_empty(),
            check(POLICY, state).is_ok_and(|warnings| warnings.is_empty()),
            answer(&net, POLICY, ("desk", "group:a:ops@idp", "")).starts_with("Allowed"),
        ];
        assert_eq!(results, [is_member; 8]);
    }
}

#[test]
fn a_provider_adds_no_member_to_a_group_of_the_file() {
    let mut net = tailnet();
    for group in ["ops", "ops@idp"] {
        set_group(&mut net, group);
        let policy = r#"{"groups": {"group:X": []},
            "grants": [{"src": ["group:X"], "dst": ["*"], "ip": ["*"]}]}"#;
        assert!(!engine(&net, &policy.replace('X', group)).sees(WEB, LAPTOP));
    }
}

#[test]
fn an_unknown_group_is_an_error_unless_it_names_a_provider() {
    let policy = |group| format!(r#"{{"tagOwners": {{"tag:a": ["group:{group}"]}}}}"#);
    let state = tailnet().state;
    assert!(check(&policy("ops"), &state).is_err());
    let warnings = check(&policy("ops@idp"), &state).unwrap().to_string();
    assert!(warnings.contains("has no members"), "{warnings}");
}

#[test]
fn a_suspension_fails_no_test_of_the_policy() {
    let mut net = tailnet();
    let user = set_group(&mut net, "a:ops@idp");
    net.suspend(user.0, true);
    check(POLICY, &net.state).unwrap();
}
