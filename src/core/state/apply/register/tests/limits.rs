//! Limits on the nodes of a user and of a key.

use super::*;
use crate::testing::op;

fn limited(nodes_per_user_max: u32, nodes_per_key_max: u32) -> (Tailnet, UserId) {
    let mut world = Tailnet::new();
    let mut settings = settings();
    settings.nodes_per_user_max = nodes_per_user_max;
    settings.nodes_per_key_max = nodes_per_key_max;
    let settings = Some(settings);
    world.ok(UpdateSettings { settings });
    let user = world.create_user("alice");
    (world, user)
}

#[test]
fn a_reusable_key_does_not_register_without_end() {
    let (mut world, _) = limited(0, 2);
    let [key, other] = ["tag:a"; 2].map(|tag| tagged_key(&mut world, tag));
    let first = world.register(1, &key);
    world.register(2, &key);
    let (code, message) = refused(&mut world, registration(3, 3, &key));
    assert_eq!(code, RefusalCode::NodeLimit);
    assert!(message.contains("preauth_keys.max_nodes"), "{message}");
    world.ok(registration(2, 12, &key));
    // A node of another key restarts with the full key, but cannot log in with it.
    let third = world.register(3, &other);
    assert!(world.ok(registration(3, 3, &key)).writes.is_empty());
    assert_eq!(refused(&mut world, registration(3, 13, &key)).0, code);
    world.ok(op::delete_node(first.0));
    assert_eq!(arrive(&mut world, registration(3, 13, &key)).id, third);
}

#[test]
fn a_user_gets_no_node_beyond_the_limit_by_any_login() {
    let (mut world, user) = limited(1, 0);
    let (key, tagged) = (world.auth_key(user), tagged_key(&mut world, "tag:a"));
    world.register(1, &key);
    world.register(2, &tagged);
    world.ok(registration(1, 11, &key));
    let (single, login) = (one_time_key(&mut world, user), world.start_login(3, 3));
    for applied in [
        world.apply(registration(4, 4, &single)),
        world.apply(registration(2, 12, &key)),
        world.apply(world.approve(&login, user)),
    ] {
        assert!(refusal(&applied).1.contains("node.max_per_user"));
    }
}
