use hydrascale_proto::state::v1::{ObserveNodes, ResetTime, RevokeNodeApproval, UpdateSettings};

use super::*;
use crate::State;
use crate::testing::{Tailnet, done_id, refusal, settings};

const HOUR_MS: i64 = 3_600_000;
const DAY_MS: i64 = 24 * HOUR_MS;

/// Node 1 stays connected, node 2 has just left, and node 3 has never connected.
fn tailnet() -> Tailnet {
    let mut net = Tailnet::builder().user("ann").nodes(3).build();
    net.start_replica(1);
    net.connect(NodeId(1), 1);
    net.connect(NodeId(2), 1);
    net.disconnect(NodeId(2));
    net.ok(ObserveNodes {});
    net
}

/// Lets the cluster run for some hours.
fn run(net: &mut Tailnet, hours: i64) {
    for _ in 0..hours {
        net.pass(HOUR_MS);
        net.ok(ObserveNodes {});
    }
}

fn after_a_day() -> PruneNodes {
    PruneNodes {
        node_ids: vec![1, 2, 3, 3, 99],
        not_seen_ms: Some(DAY_MS.unsigned_abs()),
        ..PruneNodes::default()
    }
}

/// Returns the IDs of the nodes that remain.
fn prune(net: &mut Tailnet, op: PruneNodes) -> Vec<u64> {
    net.ok(op);
    net.state.nodes().map(|node| node.id.0).collect()
}

#[test]
fn absent_nodes_are_pruned_with_a_record_each_and_a_long_connected_node_stays() {
    let mut net = tailnet();
    run(&mut net, 23);
    assert_eq!(prune(&mut net, after_a_day()), [1, 2, 3]);
    run(&mut net, 1);
    assert_eq!(done_id(&net.ok(after_a_day())), 2);
    assert_eq!(prune(&mut net, after_a_day()), [1]);
    let entries = net.state.audit_log().after(0).flat_map(|record| &record.entry);
    let deletions = entries.filter(|entry| entry.action == "node.delete");
    let targets = Vec::from_iter(deletions.map(|entry| entry.target.as_str()));
    assert_eq!(targets, ["node 2 (host2)", "node 3 (host3)"]);
}

#[test]
fn a_node_that_the_preview_did_not_show_or_that_has_returned_stays() {
    let mut net = tailnet();
    run(&mut net, 24);
    net.connect(NodeId(2), 1);
    net.disconnect(NodeId(2));
    net.pass(60_000);
    let shown = PruneNodes { node_ids: vec![2], ..after_a_day() };
    assert_eq!(prune(&mut net, shown), [1, 2, 3]);
}

#[test]
fn a_node_that_was_connected_for_long_counts_from_the_death_of_its_replica() {
    let mut net = tailnet();
    run(&mut net, 25);
    net.stop_replica(1);
    net.pass(60_000);
    assert_eq!(prune(&mut net, after_a_day()), [1]);
    assert!(!net.state.is_online(NodeId(1)));
}

#[test]
fn an_outage_or_a_leap_of_the_clock_does_not_count_unless_the_caller_says_so() {
    let mut net = tailnet();
    run(&mut net, 12);
    net.pass(400 * DAY_MS);
    assert_eq!(prune(&mut net, after_a_day()), [1, 2, 3]);
    net.ok(ObserveNodes {});
    run(&mut net, 11);
    assert_eq!(prune(&mut net, after_a_day()), [1, 2, 3]);
    let trusting = PruneNodes { node_ids: vec![1, 2], trusts_last_seen: true, ..after_a_day() };
    assert_eq!(prune(&mut net, trusting), [1, 3]);
    run(&mut net, 1);
    assert_eq!(prune(&mut net, after_a_day()), [1]);
}

#[test]
fn time_in_which_no_node_can_connect_does_not_count() {
    let mut net = tailnet();
    net.disconnect(NodeId(1));
    run(&mut net, 48);
    assert!(!net.state.is_observation_due(net.now));
    assert_eq!(prune(&mut net, after_a_day()), [1, 2, 3]);
}

#[test]
fn a_clock_that_is_set_back_and_forward_again_prunes_nothing() {
    let mut net = tailnet();
    let start = net.now.unix_ms();
    run(&mut net, 30);
    net.connect(NodeId(2), 1);
    net.disconnect(NodeId(2));
    net.tick_after(60_000);
    for time_ms in [start, start + 31 * HOUR_MS] {
        net.ok(ResetTime { time_ms });
    }
    assert_eq!(prune(&mut net, after_a_day()), [1, 2, 3]);
}

#[test]
fn absence_counts_anew_after_a_restore() {
    let mut net = tailnet();
    run(&mut net, 30);
    net.write(&net.state.skip_ahead(Duration::ZERO));
    net.state = State::load(net.rows()).unwrap();
    assert_eq!(prune(&mut net, after_a_day()), [1, 2, 3]);
}

#[test]
fn the_cluster_prunes_only_with_the_setting_and_keeps_a_revoked_approval() {
    let mut net = tailnet();
    net.ok(RevokeNodeApproval { node_id: 3 });
    run(&mut net, 24);
    let automatic = || PruneNodes { not_seen_ms: None, ..after_a_day() };
    assert_eq!(prune(&mut net, automatic()), [1, 2, 3]);
    let mut settings = settings();
    settings.prune_after_ms = DAY_MS.unsigned_abs();
    net.ok(UpdateSettings { settings: Some(settings) });
    assert_eq!(prune(&mut net, automatic()), [1, 3]);
    assert_eq!(prune(&mut net, after_a_day()), [1]);
}

#[test]
fn a_short_time_and_a_large_batch_are_refused() {
    let mut net = tailnet();
    let short = PruneNodes { not_seen_ms: Some(90 * 60_000), ..after_a_day() };
    assert!(refusal(&net.apply(short)).1.contains("at least 1d"));
    let large = PruneNodes { node_ids: (0..101).collect(), ..after_a_day() };
    assert!(refusal(&net.apply(large)).1.contains("at most 100"));
}

#[test]
fn the_number_of_observed_periods_is_limited() {
    let mut net = tailnet();
    for _ in 0..PERIODS_MAX {
        net.pass(3 * HOUR_MS);
        net.ok(ObserveNodes {});
    }
    assert_eq!(net.state.tailnet().unwrap().observed.len(), PERIODS_MAX);
}
