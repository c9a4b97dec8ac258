//! What a node keeps and loses when a login changes its owner.

use hydrascale_proto::state::v1::{
    ApproveNode, Attribute, AttributeKind, RevokeNodeApproval, SetApprovedRoutes,
    SetDeviceApproval, SetNodeAttributes,
};

use super::*;
use crate::testing::{Key, op};

/// Returns a tailnet with a user, and a node with `tag:blue` that an administrator has equipped.
fn blue_router() -> (Tailnet, Key, Node) {
    let mut world = Tailnet::new();
    world.create_user("alice");
    let key = tagged_key(&mut world, "tag:blue");
    let node_id = world.register(1, &key).0;
    let routes = vec!["10.0.0.0/8".to_owned()];
    world.ok(SetApprovedRoutes { node_id, routes });
    let given_name = "database".to_owned();
    world.ok(op::rename_node(node_id, &given_name));
    let updates = vec![Attribute {
        name: "custom:trusted".into(),
        json: "true".into(),
        kind: AttributeKind::Assigned.into(),
        ..Default::default()
    }];
    world.ok(SetNodeAttributes { node_id, updates });
    world.ok(SetDeviceApproval { required: true });
    let node = node(&world, NodeId(node_id));
    (world, key, node)
}

fn log_out(world: &mut Tailnet) {
    world.ok(LogoutNode {
        machine_key: vec![1; 32].into(),
        node_key: vec![1; 32].into(),
    });
}

fn expire(world: &mut Tailnet) {
    world.ok(op::set_expiry(1, Some(0)));
}

fn assert_has_no_grants(node: &Node) {
    assert!(node.approved_routes.is_empty() && node.attributes.is_empty());
    assert!(node.awaits_approval);
}

#[test]
fn a_logout_and_the_key_of_a_person_end_the_tag_and_its_routes() {
    let (mut world, _, old) = blue_router();
    log_out(&mut world);
    let key = one_time_key(&mut world, UserId(1));
    let new = arrive(&mut world, registration(1, 2, &key));
    assert_eq!((new.user_id, new.tags.len()), (Some(UserId(1)), 0));
    assert_eq!(
        (new.id, new.ipv4, &new.given_name),
        (old.id, old.ipv4, &old.given_name)
    );
    assert_has_no_grants(&new);
}

#[test]
fn a_key_with_another_tag_ends_the_old_tag_with_or_without_a_new_node_key() {
    for node_key in [1, 2] {
        let (mut world, _, old) = blue_router();
        let green = tagged_key(&mut world, "tag:green");
        let new = arrive(&mut world, registration(1, node_key, &green));
        assert_eq!((new.id, new.ipv4), (old.id, old.ipv4));
        assert_eq!(new.tags, ["tag:green"]);
        assert_has_no_grants(&new);
    }
}

#[test]
fn a_member_gets_neither_tag_nor_address_nor_name_of_an_expired_node() {
    for steps in [[expire, log_out], [log_out, expire]] {
        let (mut world, _, old) = blue_router();
        steps.into_iter().for_each(|step| step(&mut world));
        let key = world.auth_key(UserId(1));
        let new = arrive(&mut world, registration(1, 2, &key));
        assert_eq!((new.tags.len(), new.given_name.as_str()), (0, "host1"));
        assert!(new.ipv4 != old.ipv4 && new.ipv6 != old.ipv6);
        assert_has_no_grants(&new);
    }
}

#[test]
fn a_login_that_is_entitled_to_the_tags_keeps_everything() {
    let (mut world, key, old) = blue_router();
    expire(&mut world);
    let new = arrive(&mut world, registration(1, 2, &key));
    assert_eq!(
        Node {
            node_key: old.node_key,
            ..new
        },
        old
    );
}

#[test]
fn a_container_that_restarts_with_a_rotated_key_keeps_the_tags_of_an_administrator() {
    let (mut world, _, _) = blue_router();
    let tags = vec!["tag:red".to_owned()];
    world.ok(SetNodeTags { node_id: 1, tags });
    let rotated = tagged_key(&mut world, "tag:blue");
    let restarted = arrive(&mut world, registration(1, 1, &rotated));
    assert!(restarted.tags == ["tag:red"] && !restarted.approved_routes.is_empty());
    assert!(world.ok(registration(1, 1, &rotated)).writes.is_empty());
    world.pass(2 * 86_400_000);
    assert!(world.ok(registration(1, 1, &rotated)).writes.is_empty());
}

#[test]
fn a_preapproved_key_does_not_undo_a_revoked_approval() {
    let (mut world, _, _) = blue_router();
    world.ok(RevokeNodeApproval { node_id: 1 });
    for (node_key, tag) in [(1, "tag:blue"), (2, "tag:blue"), (3, "tag:green")] {
        let key = world.create_key(CreatePreAuthKey {
            tags: vec![tag.into()],
            preapproved: true,
            expires_at_ms: Some(i64::MAX),
            ..Default::default()
        });
        assert!(arrive(&mut world, registration(1, node_key, &key)).awaits_approval);
    }
    world.ok(ApproveNode { node_id: 1 });
    assert!(node(&world, NodeId(1)).is_authorized());
}
