//! Certificates and their authority are replaced under load, without a failed proposal or an
//! election.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use tokio::task::JoinHandle;

use super::harness::{TestCluster, TestReplica, add};
use crate::{JoinError, Replica, ReplicaConfig, ReplicaId, Status};

/// Load on every replica: sequential proposals until it is stopped.
struct Load {
    stop: Arc<AtomicBool>,
    tasks: Vec<JoinHandle<u64>>,
}

impl Load {
    fn start(cluster: &TestCluster) -> Self {
        let stop = Arc::new(AtomicBool::new(false));
        let replicas = cluster.running().map(|replica| replica.replica().clone());
        let tasks = replicas.map(|replica| tokio::spawn(propose(replica, Arc::clone(&stop))));
        Self { tasks: tasks.collect(), stop }
    }

    /// Returns the number of proposals, none of which failed.
    async fn finish(self) -> u64 {
        self.stop.store(true, Ordering::Relaxed);
        let mut made = 0;
        for task in self.tasks {
            made += task.await.unwrap();
        }
        made
    }
}

async fn propose(replica: Replica, stop: Arc<AtomicBool>) -> u64 {
    let mut made = 0;
    while !stop.load(Ordering::Relaxed) {
        replica.propose(add("load", 1)).await.unwrap();
        made += 1;
    }
    made
}

/// Prevents elections due to a busy host; these tests fail on any election.
fn slow_timing(config: &mut ReplicaConfig) {
    config.timing_multiplier = 5;
}

/// Returns the log index of the request that a replica's certificate fulfils; 0 for none.
fn renewed_at(replica: &TestReplica) -> u64 {
    replica.replica().core().certificate_state().renewed_at
}

fn nothing_is_renewing(status: &Status) -> bool {
    let mut held = status.members.iter().map(|member| member.certificate.as_ref());
    held.all(|held| held.is_some_and(|held| !held.renewing))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn certificates_are_renewed_on_request_under_load() {
    let mut cluster = TestCluster::three_with(slow_timing).await;
    let term = cluster.replicas[0].replica().status().borrow().term;
    let load = Load::start(&cluster);
    let asked = cluster.replicas[2].replica();
    // One replica, then all.
    asked.renew_certificates(&[ReplicaId(1)]).await.unwrap();
    let [first, others @ ..] = &cluster.replicas[..] else { unreachable!("three replicas") };
    first.until("one renewal", |_| renewed_at(first) > 0).await;
    assert!(others.iter().all(|other| renewed_at(other) == 0));
    let before = renewed_at(first);
    asked.renew_certificates(&[]).await.unwrap();
    for replica in &cluster.replicas {
        replica.until("all renewals", |_| renewed_at(replica) > before).await;
    }
    cluster.until_all("renewals in the status", nothing_is_renewing).await;
    let unknown = asked.renew_certificates(&[ReplicaId(99)]).await;
    assert!(unknown.unwrap_err().to_string().contains("not a member"));
    assert!(load.finish().await > 0);
    let now = cluster.replicas[0].replica().status().borrow().term;
    assert_eq!(now, term, "no election took place");
    // The next start uses the renewed certificate.
    cluster.replicas[0].kill().await;
    cluster.replicas[0].start().await;
    cluster.until_all("a leader", |now| now.leader.is_some()).await;
    cluster.replicas[0].add("k", 1).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_authority_is_replaced_under_load_and_old_tokens_say_why_they_do_not_work() {
    let mut cluster = TestCluster::three_with(slow_timing).await;
    let token = cluster.token().await;
    let authority = |status: &Status| status.authority.clone().unwrap().sha256;
    let status = cluster.replicas[0].until("an authority", |now| now.authority.is_some()).await;
    let term = status.term;
    let before = authority(&status);
    let load = Load::start(&cluster);
    let asked = cluster.replicas[1].replica();
    // The second request has no effect.
    for _ in 0..2 {
        asked.rotate_authority(&before).await.unwrap();
    }
    let done = |now: &Status| {
        let state = now.authority.as_ref().unwrap();
        state.sha256 != before && !state.next_is_trusted && !state.old_is_trusted
    };
    cluster.until_all("a new authority", done).await;
    for replica in cluster.running() {
        let core = replica.replica().core();
        let one = |_: &Status| core.certificate_state().trusted_sha256.len() == 1;
        replica.until("one trusted authority", one).await;
    }
    assert!(load.finish().await > 0);
    // A request for a completed replacement has no effect.
    asked.rotate_authority(&before).await.unwrap();
    let now = cluster.replicas[1].replica().status().borrow().clone();
    assert!(done(&now), "{:?}", now.authority);
    assert_eq!(now.term, term, "no election took place");

    let joiner = cluster.joiner("d");
    let refused = Replica::join_cluster(&joiner.config, &token).await;
    let Err(JoinError::Unavailable { reason }) = refused else {
        panic!("{refused:?}");
    };
    assert!(reason.contains("cluster rotate-ca"), "{reason}");
    cluster.join(joiner).await;
    // Every replica can restart with certificates of the new authority only.
    for at in 0..3 {
        cluster.replicas[at].kill().await;
        cluster.replicas[at].start().await;
        cluster.until_all("a leader", |now| now.leader.is_some()).await;
        cluster.replicas[at].add("k", 1).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_replacement_waits_for_stopped_members_and_is_completed_by_any_leader() {
    let mut cluster = TestCluster::three().await;
    let at = (cluster.leader().await + 1) % 3;
    let away = cluster.replicas[at].id();
    cluster.replicas[at].kill().await;
    let leader = cluster.leader().await;
    let before =
        cluster.replicas[leader].replica().status().borrow().clone().authority.unwrap().sha256;
    cluster.replicas[leader].replica().rotate_authority(&before).await.unwrap();
    let waits = |now: &Status| {
        let state = now.authority.as_ref();
        state.is_some_and(|state| state.next_is_trusted && state.waits_for == [away])
    };
    cluster.until_all("waiting for the disconnected replica", waits).await;
    cluster.replicas[at].start().await;
    cluster.until_all("a leader", |now| now.leader.is_some()).await;
    let _ = cluster.replicas[at].replica().transfer_leadership(None, &[]).await;
    let done = |now: &Status| {
        let state = now.authority.as_ref();
        state.is_some_and(|state| state.sha256 != before && !state.old_is_trusted)
    };
    cluster.until_all("a new authority", done).await;
}
