use hydrascale_proto::state::v1::{RegisterNode, ReplicaDown};

use super::*;
use crate::testing::{Tailnet, op, registration};

const NODE: NodeId = NodeId(1);
const TIMEOUT_MS: i64 = 120_000;
const HOUR_MS: i64 = 3_600_000;

#[test]
fn the_nodes_of_a_cut_off_replica_get_their_whole_timeout_after_the_repair() {
    for incarnation in [1, 2] {
        let mut net = connected();
        cut_off_for(&mut net, HOUR_MS);
        assert!(!net.state.is_online(NODE));
        net.replica_up(1, incarnation);
        assert_deleted_after(&mut net, TIMEOUT_MS);
    }
}

#[test]
fn a_running_timer_continues_with_at_least_a_minute() {
    for (offline_ms, left_ms) in [(30_000, 90_000), (119_000, 60_000)] {
        let mut net = connected();
        net.close(NODE, net.state.map_stream(NODE).unwrap().no);
        net.tick_after(offline_ms);
        cut_off_for(&mut net, HOUR_MS);
        net.replica_up(1, 1);
        assert_deleted_after(&mut net, left_ms);
    }
}

#[test]
fn an_outage_that_is_declared_twice_counts_once() {
    let mut net = connected();
    cut_off_for(&mut net, HOUR_MS);
    net.replica_up(1, 1);
    let silence_ms = Some(HOUR_MS.unsigned_abs());
    net.ok(ReplicaDown { replica_id: 1, incarnation: 1, silence_ms, ..ReplicaDown::default() });
    net.replica_up(1, 1);
    assert_deleted_after(&mut net, TIMEOUT_MS);
}

#[test]
fn all_pauses_together_end_after_a_day() {
    let mut net = connected();
    cut_off_for(&mut net, 20 * HOUR_MS);
    net.replica_up(1, 1);
    cut_off_for(&mut net, 4 * HOUR_MS);
    assert_deleted_after(&mut net, TIMEOUT_MS);
}

#[test]
fn the_removal_of_the_replica_ends_the_pause() {
    let mut net = connected();
    cut_off_for(&mut net, HOUR_MS);
    net.remove_replica(1);
    assert_deleted_after(&mut net, TIMEOUT_MS);
}

#[test]
fn a_node_that_has_moved_does_not_wait_for_its_former_replica() {
    let mut net = connected();
    cut_off_for(&mut net, HOUR_MS);
    let stream = net.open(NODE, 2, 1);
    net.close(NODE, stream);
    assert_deleted_after(&mut net, TIMEOUT_MS);
}

/// Creates two replicas, and an ephemeral node with a map stream at the first one.
fn connected() -> Tailnet {
    let mut net = Tailnet::new();
    net.replica_up(1, 1);
    net.replica_up(2, 1);
    let user = net.create_user("alice");
    let key = net.auth_key(user);
    net.ok(RegisterNode { ephemeral: true, ..registration(1, 1, &key) });
    net.open(NODE, 1, 1);
    net
}

fn cut_off_for(net: &mut Tailnet, ms: i64) {
    net.ok(op::replica_down(1, 1));
    net.tick_after(ms);
}

#[track_caller]
fn assert_deleted_after(net: &mut Tailnet, ms: i64) {
    net.tick_after(ms - 1);
    assert!(net.state.node(NODE).is_some(), "deleted early");
    net.tick_after(1);
    assert!(net.state.node(NODE).is_none(), "not deleted");
}
