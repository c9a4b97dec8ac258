//! Undo of changes that have made a job of the leader change nodes.

use super::*;

#[test]
fn undoing_the_prune_setting_restores_the_pruned_nodes() {
    let mut net = tailnet();
    net.start_replica(1);
    net.connect(NodeId(1), 1);
    let setting = op::change_setting("node.prune_after", Some(DAY_MS.unsigned_abs()));
    let changes = change(&mut net, setting);
    for _ in 0..26 {
        net.pass(DAY_MS / 24);
        net.ok(v1::ObserveNodes {});
    }
    net.ok(v1::PruneNodes { node_ids: vec![2], ..Default::default() });
    assert_eq!(net.state.node_count(), 1);
    undo(&mut net, ADMIN, &changes);
    assert_eq!(node(&net, 2).given_name, "host2");
}

#[test]
fn undoing_the_reuse_of_names_gives_both_nodes_their_names_back() {
    let mut net = tailnet();
    net.start_replica(1);
    for device in [3, 4] {
        net.ok(v1::RegisterNode {
            hostinfo_json: r#"{"Hostname":"pod"}"#.into(),
            ephemeral: true,
            ..registration_with(device, device, proof_of("ann"))
        });
        net.connect(NodeId(device.into()), 1);
        net.pass(DAY_MS / 24);
    }
    let changes = change(&mut net, op::change_setting("node.ephemeral.reuse_names", Some(1)));
    net.disconnect(NodeId(3));
    net.pass(70_000);
    net.ok(v1::ReuseNames::default());
    assert_eq!(node(&net, 4).given_name, "pod");
    undo(&mut net, ADMIN, &changes);
    assert_eq!([3, 4].map(|id| node(&net, id).given_name), ["pod", "pod-1"]);
}

#[test]
fn undoing_a_rollback_approves_the_routes_that_it_has_withdrawn() {
    // The second rollback keeps the text.
    for text in ["{ }", "{  }"] {
        let mut net = tailnet();
        let [_, rollback] = approve_and_roll_back(&mut net, text);
        undo(&mut net, ADMIN, &rollback);
        let router = node(&net, 1);
        assert_eq!(format!("{:?}", router.approved_routes), "[10.0.0.0/24]");
        assert_eq!(router.auto_approved.len(), 1);
    }
}

#[test]
fn undoing_a_policy_together_with_its_rollback_approves_no_route() {
    let mut net = tailnet();
    let changes = approve_and_roll_back(&mut net, "{ }").concat();
    assert!(undo(&mut net, ADMIN, &changes).conflicts.is_empty());
    assert!(node(&net, 1).approved_routes.is_empty());
}

#[test]
fn undoing_a_new_owner_does_not_let_the_policy_approve_a_replaced_route() {
    let mut net = tailnet();
    net.ok(op::set_policy("{}"));
    net.ok(op::report_hostinfo(1, r#"{"RoutableIPs": ["10.0.0.0/24"]}"#));
    net.ok(op::set_routes(1, &["10.0.0.0/24"]));
    net.ok(op::set_routes(1, &["10.0.0.0/16"]));
    let changes = change(&mut net, op::set_tags(1, &["tag:a"]));
    undo(&mut net, ADMIN, &changes);
    assert_eq!(node(&net, 1).routes_set_under, net.state.current_policy_version());
}

#[test]
fn undoing_an_undo_keeps_a_route_that_was_approved_before_and_after_it() {
    let mut net = tailnet();
    let [_, mut changes] = approve_and_roll_back(&mut net, "{ }");
    changes.extend(change(&mut net, op::set_routes(1, &["10.0.0.0/24"])));
    assert!(undo(&mut net, ADMIN, &changes).conflicts.is_empty());
    let of_undo = last_changes(&net);
    undo(&mut net, ADMIN, &of_undo);
    let (router, policy) = (node(&net, 1), net.state.policy().unwrap());
    assert_eq!(router.auto_approved.len(), 1);
    assert!(!router.auto_approved.values().any(|version| policy.reverts(*version)));
}

#[test]
fn restoring_a_node_withdraws_the_route_that_was_approved_for_its_address() {
    let mut net = tailnet();
    net.ok(op::set_policy("{}"));
    let route = format!("{}/32", node(&net, 2).ipv4.unwrap());
    net.ok(op::report_hostinfo(1, &format!(r#"{{"RoutableIPs": ["{route}"]}}"#)));
    let changes = change(&mut net, op::delete_node(2));
    net.ok(v1::ApproveRoutes {
        node_id: 1,
        user_id: Some(1),
        routes: vec![route],
        policy_version: 1,
        revertible: true,
        ..Default::default()
    });
    assert_eq!(node(&net, 1).approved_routes.len(), 1);
    assert_eq!(undo(&mut net, ADMIN, &changes).nodes, [NodeId(2)]);
    assert!(node(&net, 1).approved_routes.is_empty());
}

/// Returns the changes of a policy that approves a route of node 1, and of its rollback to `text`.
fn approve_and_roll_back(net: &mut Tailnet, text: &str) -> [Vec<u64>; 2] {
    net.ok(op::report_hostinfo(1, r#"{"RoutableIPs": ["10.0.0.0/24"]}"#));
    net.ok(op::set_policy("{ }"));
    let version = net.state.current_policy_version();
    let routes = op::owned(&["10.0.0.0/24"]);
    let update = |policy_version| v1::ApproveRoutes {
        node_id: 1,
        user_id: Some(1),
        policy_version,
        revertible: true,
        ..Default::default()
    };
    let policy = change(net, op::set_policy("{  }"));
    net.ok(v1::ApproveRoutes { routes: routes.clone(), ..update(version + 1) });
    let former =
        v1::SetPolicy { text: text.to_owned(), restores: Some(version), ..Default::default() };
    let rollback = change(net, former.into());
    net.ok(v1::ApproveRoutes { withdrawn: routes, ..update(version + 2) });
    [policy, rollback]
}
