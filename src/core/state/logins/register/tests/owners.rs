//! What a node keeps and loses when a login changes its owner.

use hydrascale_proto::state::v1::{
    ApproveNode, Attribute, AttributeKind, RevokeNodeApproval, SetApprovedRoutes,
    SetDeviceApproval, SetNodeAttributes,
};

use super::*;
use crate::testing::{Key, op};

/// Returns a tailnet with a user, and a node with `tag:blue` that an administrator has equipped.
fn blue_router() -> (Tailnet, Key, Node) {
    let mut net = Tailnet::new();
    net.create_user("alice");
    let key = tagged_key(&mut net, "tag:blue");
    let node_id = net.register(1, &key).0;
    let routes = vec!["10.0.0.0/8".to_owned()];
    net.ok(SetApprovedRoutes { node_id, routes, keep: None });
    let given_name = "database".to_owned();
    net.ok(op::rename_node(node_id, &given_name));
    let updates = vec![Attribute {
        name: "custom:trusted".into(),
        json: "true".into(),
        kind: AttributeKind::Assigned.into(),
        ..Default::default()
    }];
    net.ok(SetNodeAttributes { node_id, updates });
    net.ok(SetDeviceApproval { required: true });
    let node = node(&net, NodeId(node_id));
    (net, key, node)
}

fn log_out(net: &mut Tailnet) {
    net.ok(LogoutNode { machine_key: vec![1; 32].into(), node_key: vec![1; 32].into() });
}

fn expire(net: &mut Tailnet) {
    net.ok(op::set_expiry(1, Some(0)));
}

fn assert_has_no_grants(node: &Node) {
    assert!(node.approved_routes.is_empty() && node.attributes.is_empty());
    assert!(node.awaits_approval);
}

#[test]
fn a_logout_and_the_key_of_a_person_remove_the_tag_and_its_routes() {
    let (mut net, _, old) = blue_router();
    log_out(&mut net);
    let key = one_time_key(&mut net, UserId(1));
    let new = arrive(&mut net, registration(1, 2, &key));
    assert_eq!((new.user_id, new.tags.len()), (Some(UserId(1)), 0));
    assert_eq!((new.id, new.ipv4, &new.given_name), (old.id, old.ipv4, &old.given_name));
    assert_has_no_grants(&new);
}

#[test]
fn a_key_with_another_tag_removes_the_old_tag_with_or_without_a_new_node_key() {
    for node_key in [1, 2] {
        let (mut net, _, old) = blue_router();
        let green = tagged_key(&mut net, "tag:green");
        let new = arrive(&mut net, registration(1, node_key, &green));
        assert_eq!((new.id, new.ipv4), (old.id, old.ipv4));
        assert_eq!(new.tags, ["tag:green"]);
        assert_has_no_grants(&new);
    }
}

#[test]
fn a_member_gets_neither_tag_nor_address_nor_name_of_an_expired_node() {
    for steps in [[expire, log_out], [log_out, expire]] {
        let (mut net, _, old) = blue_router();
        steps.into_iter().for_each(|step| step(&mut net));
        let key = net.auth_key(UserId(1));
        let new = arrive(&mut net, registration(1, 2, &key));
        assert_eq!((new.tags.len(), new.given_name.as_str()), (0, "host1"));
        assert!(new.ipv4 != old.ipv4 && new.ipv6 != old.ipv6);
        assert_has_no_grants(&new);
    }
}

#[test]
fn a_login_that_is_entitled_to_the_tags_keeps_everything() {
    let (mut net, key, old) = blue_router();
    expire(&mut net);
    let new = arrive(&mut net, registration(1, 2, &key));
    assert_eq!(Node { node_key: old.node_key, ..new }, old);
}

#[test]
fn a_container_that_restarts_with_a_rotated_key_keeps_the_tags_of_an_administrator() {
    let (mut net, _, _) = blue_router();
    let tags = vec!["tag:red".to_owned()];
    net.ok(SetNodeTags { node_id: 1, tags, keep: None });
    let rotated = tagged_key(&mut net, "tag:blue");
    let restarted = arrive(&mut net, registration(1, 1, &rotated));
    assert!(restarted.tags == ["tag:red"] && !restarted.approved_routes.is_empty());
    assert!(net.ok(registration(1, 1, &rotated)).writes.is_empty());
    net.pass(2 * 86_400_000);
    assert!(net.ok(registration(1, 1, &rotated)).writes.is_empty());
}

#[test]
fn a_preapproved_key_does_not_undo_a_revoked_approval() {
    let (mut net, _, _) = blue_router();
    net.ok(RevokeNodeApproval { node_id: 1 });
    for (node_key, tag) in [(1, "tag:blue"), (2, "tag:blue"), (3, "tag:green")] {
        let key = net.create_key(CreatePreAuthKey {
            tags: vec![tag.into()],
            preapproved: true,
            expires_at_ms: Some(i64::MAX),
            ..Default::default()
        });
        assert!(arrive(&mut net, registration(1, node_key, &key)).awaits_approval);
    }
    net.ok(ApproveNode { node_id: 1 });
    assert!(node(&net, NodeId(1)).is_authorized());
}
