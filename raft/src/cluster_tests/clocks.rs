//! Replicas whose wall clock is wrong or makes a step.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::{Duration, SystemTime};

use tokio::time::timeout;

use super::harness::{SET_TIME, TIMEOUT, TestCluster, TestReplica};
use crate::{CLOCK_TOLERANCE, ReplicaConfig, TimeState, WallClock};

const YEAR_MS: i64 = 366 * 24 * 60 * 60 * 1000;

/// Offsets of the clocks of the replicas `a`, `b` and `c`, in milliseconds.
#[derive(Clone, Default)]
struct Offsets(Arc<[AtomicI64; 3]>);

impl Offsets {
    fn configure(&self, config: &mut ReplicaConfig) {
        let offsets = self.clone();
        let at = usize::from(config.name.as_bytes()[0] - b'a');
        config.clock = WallClock::new(move || {
            let ms = WallClock::default().now_ms() + offsets.0[at].load(Ordering::SeqCst);
            SystemTime::UNIX_EPOCH + Duration::from_millis(ms.unsigned_abs())
        });
    }

    fn set(&self, at: usize, offset_ms: i64) {
        self.0[at].store(offset_ms, Ordering::SeqCst);
    }

    async fn cluster(&self) -> TestCluster {
        TestCluster::three_with(|config| self.configure(config)).await
    }
}

/// Checks that a command through `replica`, and its cluster time, have this offset.
async fn assert_time(replica: &TestReplica, offset_ms: i64) {
    let earliest_ms = WallClock::default().now_ms() + offset_ms;
    replica.add("k", 1).await;
    let latest_ms = WallClock::default().now_ms() + offset_ms;
    let tolerance_ms = i64::try_from(CLOCK_TOLERANCE.as_millis()).unwrap();
    let allowed = earliest_ms - tolerance_ms..latest_ms + tolerance_ms;
    for ms in [replica.sums.now_ms(), replica.replica().now().unix_ms()] {
        assert!(allowed.contains(&ms), "{} ms off", ms - latest_ms);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_step_of_the_leaders_clock_does_not_move_the_replicated_time() {
    let offsets = Offsets::default();
    let cluster = offsets.cluster().await;
    let leader = cluster.leader().await;
    let shifted = &cluster.replicas[leader];
    let id = cluster.replicas[leader].id();
    offsets.set(leader, YEAR_MS);
    assert_time(shifted, 0).await;
    cluster
        .until_all("the wrong clock, and another leader", |now| {
            now.wrong_clock_ms(id).is_some() && now.leader.is_some_and(|leader| leader != id)
        })
        .await;
    assert_time(shifted, 0).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_replica_that_starts_with_a_wrong_clock_connects_and_uses_the_cluster_time() {
    let offsets = Offsets::default();
    let mut cluster = offsets.cluster().await;
    // Beyond both ends of the lifetime of a certificate.
    for offset_ms in [2 * YEAR_MS, -2 * YEAR_MS] {
        let replica = &mut cluster.replicas[2];
        replica.stop().await;
        offsets.set(2, offset_ms);
        replica.start().await;
        let is_wrong = |now: &crate::Status| now.wrong_clock_ms(now.replica_id).is_some();
        replica.until("the wrong clock", is_wrong).await;
        assert_time(replica, 0).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn with_one_clock_against_one_writes_go_on_at_the_previous_time() {
    let offsets = Offsets::default();
    let mut cluster = offsets.cluster().await;
    cluster.replicas[2].kill().await;
    offsets.set(cluster.leader().await, YEAR_MS);
    cluster.until_all("disagreeing clocks", |now| now.time_state == TimeState::Unconfirmed).await;
    assert_time(&cluster.replicas[0], 0).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leap_of_a_single_replica_takes_effect_only_when_it_is_confirmed() {
    let offsets = Offsets::default();
    let cluster = TestCluster::single_with(|config| offsets.configure(config)).await;
    let single = &cluster.replicas[0];
    assert_time(single, 0).await;
    offsets.set(0, YEAR_MS);
    single.until("the leap", |now| now.time_state == TimeState::Unconfirmed).await;
    assert_time(single, 0).await;
    let clocks_ms = single.replica().clocks().unix_ms();
    single.add(SET_TIME, clocks_ms).await;
    assert_time(single, YEAR_MS).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn time_that_a_majority_moved_ahead_is_reset_under_concurrent_writes() {
    let offsets = Offsets::default();
    let cluster = offsets.cluster().await;
    let first = &cluster.replicas[0];
    (0..3).for_each(|at| offsets.set(at, YEAR_MS));
    let ahead_ms = WallClock::default().now_ms() + YEAR_MS;
    cluster.until_all("the later time", |now| now.time.unix_ms() >= ahead_ms).await;
    assert_time(first, YEAR_MS).await;
    (0..3).for_each(|at| offsets.set(at, 0));
    cluster.until_all("time ahead", |now| now.time_state == TimeState::Ahead).await;
    let reset = first.add(SET_TIME, first.replica().clocks().unix_ms());
    let writes = futures::future::join_all((0..20).map(|_| first.add("k", 1)));
    let both = timeout(TIMEOUT, async { tokio::join!(reset, writes) });
    both.await.unwrap();
    for replica in &cluster.replicas {
        assert_time(replica, 0).await;
    }
}
