//! Undo of settings that have made a job of the leader change nodes.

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
