//! Tests of the work limit of an entry that concerns several tailnets.

use std::collections::BTreeMap;
use std::time::Duration;

use hydrascale_machine::{Row, RowWrite};
use hydrascale_state::testing::{auth_key, large_router};

use super::*;

#[test]
fn a_dead_replica_leaves_the_deadlines_of_each_tailnet_to_its_own_tick() {
    let mut cluster = with_two_connected_tailnets();
    cluster.pass(60_000);
    let down = v1::ReplicaDown {
        replica_id: 7,
        incarnation: 1,
        last_heard_ms: None,
        silence_ms: Some(50_000),
    };
    assert_eq!(writes(&mut cluster, FIRST, down.into()).len(), 1);
    finish(&mut cluster);
    assert!(cluster.tailnets.iter().all(|tailnet| tailnet.map_streams().count() == 0));
}

#[test]
fn tailnets_that_are_removed_together_lose_their_rows_in_separate_entries() {
    let mut cluster = with_two_connected_tailnets();
    for id in [2, 3] {
        cluster.ok(FIRST, v1::DeleteTailnet { id, force: false });
    }
    cluster.run_for(7 * DAY_MS);
    assert!(cluster.tailnets.is_single());
    assert_eq!(cluster.tailnets.due(cluster.now).count(), 2);
    finish(&mut cluster);
    assert!(cluster.tailnets.rows().eq(cluster.tailnets.first().rows()));
}

#[test]
fn a_revocation_continues_in_a_cluster_that_is_restored_from_a_backup() {
    let mut cluster = Cluster::new();
    let user_id = cluster.ok(ACME, op::create_user("bob"));
    let key = cluster.ok(ACME, auth_key("bob", user_id));
    for op in (1..=20).flat_map(|id| large_router(ACME.object_ids().start + id, "bob", 1024)) {
        writes(&mut cluster, ACME, op);
    }
    cluster.ok(ACME, v1::RevokeStolen { credential: format!("auth-key:{key}"), with_nodes: true });

    let mut rows = BTreeMap::from_iter(cluster.tailnets.rows().map(|row| (row.key, row.value)));
    for write in cluster
        .tailnets
        .prepare_new_cluster(hydrascale_state::testing::START, Duration::from_secs(60))
    {
        match write {
            RowWrite::Put(row) => rows.insert(row.key, row.value),
            RowWrite::Delete(key) => rows.remove(&key),
        };
    }
    cluster.tailnets =
        Tailnets::load(rows.into_iter().map(|(key, value)| Row { key, value })).unwrap();
    assert!(cluster.tailnets.get(ACME).unwrap().node_count() > 0);
    assert_eq!(cluster.authorized_nodes(), 0);
    finish(&mut cluster);
    assert_eq!(cluster.tailnets.get(ACME).unwrap().node_count(), 0);
}

/// Each additional tailnet has one node, with a map stream on replica 7.
fn with_two_connected_tailnets() -> Cluster {
    let mut cluster = Cluster::new();
    cluster.ok(FIRST, op::replica_up(7, 1));
    let other = TailnetId(cluster.ok(FIRST, create("other", "other.example.com")));
    for (id, device) in [(ACME, 50), (other, 51)] {
        let user = cluster.ok(id, op::create_user("bob"));
        cluster.ok(id, auth_key("bob", user));
        let node = cluster.ok(id, op::register(device, "bob"));
        cluster.ok(id, op::open_stream(node, 7, 1));
    }
    cluster
}

fn writes(cluster: &mut Cluster, id: TailnetId, op: Op) -> Vec<RowWrite> {
    let ctx = ApplyContext { index: 100, now: cluster.now, level: cluster.level };
    cluster.tailnets.apply(&ctx, id, &Command { op: Some(op) }).unwrap().writes
}

/// Ticks as the leader does.
fn finish(cluster: &mut Cluster) {
    for _ in 0..10 {
        let Some(id) = cluster.tailnets.due(cluster.now).next() else { return };
        cluster.ok(id, op::tick());
    }
    panic!("the ticks make no progress");
}
