//! Tags of pre-auth keys, and tags requested by clients.

use super::*;
use crate::testing::{Key, op};

/// Returns a node with these tags, and an unused single-use key for `tag:web`.
fn tagged_node_and_one_time_key(net: &mut Tailnet, tags: &[&str]) -> (NodeId, Key) {
    let first = tagged_key(net, "tag:web");
    let id = net.register(1, &first);
    net.ok(op::set_tags(id.0, tags));
    let key = net.create_key(CreatePreAuthKey {
        expires_at_ms: Some(net.now.unix_ms() + 86_400_000),
        tags: vec!["tag:web".into()],
        ..Default::default()
    });
    (id, key)
}

#[test]
fn a_tagged_key_makes_a_node_that_its_tags_own_and_that_never_expires() {
    let mut net = Tailnet::new();
    let mut with_expiry = settings();
    with_expiry.node_expiry_ms = 1_000;
    net.ok(UpdateSettings { settings: Some(with_expiry) });
    let key = tagged_key(&mut net, "tag:web");
    let tagged = arrive(&mut net, registration(1, 1, &key));
    assert_eq!((tagged.user_id, tagged.tags), (None, vec!["tag:web".to_owned()]));
    assert_eq!(tagged.expires_at, None);
}

#[test]
fn a_tagged_key_takes_over_the_devices_only_node() {
    let mut net = Tailnet::new();
    let user = net.create_user("alice");
    let key = net.auth_key(user);
    let id = net.register(1, &key);
    let tagged = tagged_key(&mut net, "tag:web");
    net.ok(ExpirePreAuthKey { key_id: tagged.id, revoke: false });
    let code = refused(&mut net, registration(1, 1, &tagged)).0;
    assert_eq!(code, RefusalCode::AuthKeyExpired, "a change of owner needs a valid key");
    let tagged = tagged_key(&mut net, "tag:web");
    let applied = net.ok(registration(1, 1, &tagged));
    assert_eq!(done_id(&applied), id.0);
    assert!(applied.change.nodes[&id].full);
    assert_eq!(node(&net, id).user_id, None);
}

#[test]
fn a_tagged_key_for_a_device_of_two_users_is_ambiguous() {
    let mut net = Tailnet::new();
    let alice = net.create_user("alice");
    let bob = net.create_user("bob");
    let (key_a, key_b) = (net.auth_key(alice), net.auth_key(bob));
    net.register(1, &key_a);
    arrive(&mut net, registration(1, 2, &key_b));
    let tagged = tagged_key(&mut net, "tag:web");
    let (code, message) = refused(&mut net, registration(1, 3, &tagged));
    assert_eq!(code, RefusalCode::Precondition);
    assert!(message.contains("ambiguous node ownership"), "{message}");
}

#[test]
fn a_node_that_was_tagged_since_comes_back_with_its_users_spent_key() {
    let mut net = Tailnet::new();
    let user = net.create_user("alice");
    let key = one_time_key(&mut net, user);
    let id = net.register(1, &key);
    net.ok(op::set_tags(id.0, &["tag:web"]));
    assert_eq!(done_id(&net.ok(registration(1, 1, &key))), id.0);
    assert_eq!(node(&net, id).tags, ["tag:web"]);
}

#[test]
fn a_forced_login_with_a_one_time_key_keeps_no_tag_that_the_key_lacks() {
    for tags in [&["tag:prod", "tag:web"][..], &["tag:prod"]] {
        let mut net = Tailnet::new();
        let (id, key) = tagged_node_and_one_time_key(&mut net, tags);
        assert_eq!(arrive(&mut net, registration(1, 1, &key)).tags, tags, "a restart");
        let node = arrive(&mut net, registration(1, 9, &key));
        assert_eq!((node.id, node.tags), (id, vec!["tag:web".to_owned()]));
        assert_eq!(refused(&mut net, registration(2, 2, &key)).0, RefusalCode::AuthKeyUsed);
    }
}

#[test]
fn requested_tags_must_be_the_keys() {
    let mut net = Tailnet::new();
    let key = tagged_key(&mut net, "tag:web");
    let with = |tag: &str| RegisterNode {
        hostinfo_json: format!(r#"{{"RequestTags":["{tag}"]}}"#).into_bytes().into(),
        ..registration(1, 1, &key)
    };
    let (code, message) = refused(&mut net, with("tag:db"));
    assert_eq!(code, RefusalCode::Precondition);
    assert_eq!(
        message,
        "requested tags [tag:db] are invalid or not permitted: tagOwners in the policy must list a \
         tag of the auth key for each"
    );
    net.ok(with("tag:web"));
}

#[test]
fn a_policy_gives_tags_beyond_the_keys() {
    let mut net = Tailnet::new();
    net.ok(op::set_policy("{}"));
    let user = net.create_user("alice");
    let own = net.auth_key(user);
    let tagged = tagged_key(&mut net, "tag:web");
    let asking = |device, key: &Key, policy_version| RegisterNode {
        hostinfo_json: br#"{"RequestTags":["tag:db"]}"#.to_vec().into(),
        tag_grant: Some(TagGrant {
            tags: vec!["tag:db".into(), "tag:more".into()],
            policy_version,
        }),
        ..registration(device, device, key)
    };
    let outdated = refused(&mut net, asking(1, &own, 0)).1;
    assert!(outdated.contains("policy was changed"), "{outdated}");
    let node = arrive(&mut net, asking(1, &own, 1));
    assert_eq!((node.user_id, node.tags), (None, vec!["tag:db".to_owned()]));
    let node = arrive(&mut net, asking(2, &tagged, 1));
    assert_eq!(node.tags, ["tag:db", "tag:web"]);
}

#[test]
fn a_node_that_logs_in_again_with_its_users_key_takes_the_tags_it_asks_for() {
    let mut net = Tailnet::new();
    net.ok(op::set_policy("{}"));
    let user = net.create_user("alice");
    let key = net.auth_key(user);
    let id = net.register(1, &key);
    let asking = RegisterNode {
        hostinfo_json: br#"{"RequestTags":["tag:db"]}"#.to_vec().into(),
        ..registration(1, 2, &key)
    };
    let message = refused(&mut net, asking.clone()).1;
    assert_eq!(
        message,
        "requested tags [tag:db] are invalid or not permitted: tagOwners in the policy must list \
         the user for each"
    );
    let granted = RegisterNode {
        tag_grant: Some(TagGrant { tags: vec!["tag:db".into()], policy_version: 1 }),
        ..asking.clone()
    };
    let node = arrive(&mut net, granted);
    assert_eq!((node.id, node.user_id), (id, None));
    assert_eq!(node.tags, ["tag:db"]);
    // Tags that the node already has need the same permission.
    let again = RegisterNode { node_key: vec![3; 32].into(), ..asking };
    assert_eq!(refused(&mut net, again).1, message);
}
