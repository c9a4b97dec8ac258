//! Limits on the nodes of a user and of a key.

use hydrascale_proto::state::v1::MoveNode;

use super::*;
use crate::testing::op;

fn limited(nodes_per_user_max: u32, nodes_per_key_max: u32) -> (Tailnet, UserId) {
    let mut net = Tailnet::new();
    let mut settings = settings();
    settings.nodes_per_user_max = nodes_per_user_max;
    settings.nodes_per_key_max = nodes_per_key_max;
    let settings = Some(settings);
    net.ok(UpdateSettings { settings });
    let user = net.create_user("alice");
    (net, user)
}

#[test]
fn a_reusable_key_does_not_register_without_end() {
    let (mut net, _) = limited(0, 2);
    let [key, other] = ["tag:a"; 2].map(|tag| tagged_key(&mut net, tag));
    let first = net.register(1, &key);
    net.register(2, &key);
    let (code, message) = refused(&mut net, registration(3, 3, &key));
    assert_eq!(code, RefusalCode::NodeLimit);
    assert!(message.contains("preauth_keys.max_nodes"), "{message}");
    net.ok(registration(2, 12, &key));
    // A node of another key restarts with the full key, but cannot log in with it.
    let third = net.register(3, &other);
    assert!(net.ok(registration(3, 3, &key)).writes.is_empty());
    assert_eq!(refused(&mut net, registration(3, 13, &key)).0, code);
    net.ok(op::delete_node(first.0));
    assert_eq!(arrive(&mut net, registration(3, 13, &key)).id, third);
}

#[test]
fn a_user_gets_no_node_beyond_the_limit_by_any_login() {
    let (mut net, user) = limited(1, 0);
    let key = net.auth_key(user);
    let tagged = tagged_key(&mut net, "tag:a");
    net.register(1, &key);
    net.register(2, &tagged);
    net.ok(registration(1, 11, &key));
    let single = one_time_key(&mut net, user);
    let login = net.start_login(3, 3);
    for applied in [
        net.apply(registration(4, 4, &single)),
        net.apply(registration(2, 12, &key)),
        net.apply(net.approve(&login, user)),
    ] {
        assert!(refusal(&applied).1.contains("node.max_per_user"));
    }
}

#[test]
fn moving_a_node_does_not_exceed_the_limit_of_its_new_user() {
    let (mut net, alice) = limited(1, 0);
    let bob = net.create_user("bob");
    let [alice_key, bob_key] = [alice, bob].map(|user| net.auth_key(user));
    let own = net.register(1, &alice_key);
    let other = net.register(2, &bob_key);
    let move_other = MoveNode { node_id: other.0, user_id: alice.0 };
    assert!(refusal(&net.apply(move_other)).1.contains("node.max_per_user"));
    net.ok(MoveNode { node_id: own.0, user_id: alice.0 });
    net.ok(op::delete_node(own.0));
    net.ok(move_other);
}
