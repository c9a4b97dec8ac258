//! Data directories that went back in time, differ from the others, or contain an entry that cannot
//! be applied.

use std::fs;
use std::path::Path;
use std::sync::Arc;

use futures::FutureExt;
use hydrascale_runtime::chain;
use tempfile::TempDir;
use tokio::time::timeout;

use super::harness::{POISON, Sums, TIMEOUT, TestCluster, TestReplica, add};
use crate::log::engine::{Table, WriteBatch};
use crate::log::storage;
use crate::{Fatal, RecoverError, StateMachine, Status, examine, recover};

pub(super) fn copy(from: &Path, to: &Path) {
    fs::create_dir_all(to).unwrap();
    for entry in fs::read_dir(from).unwrap() {
        let (path, name) = entry.map(|entry| (entry.path(), entry.file_name())).unwrap();
        match path.is_dir() {
            true => copy(&path, &to.join(name)),
            false => drop(fs::copy(&path, to.join(name)).unwrap()),
        }
    }
}

/// Restarts a replica, and returns a copy of its directory from between.
pub(super) async fn snapshot(replica: &mut TestReplica) -> TempDir {
    replica.stop().await;
    let saved = tempfile::tempdir().unwrap();
    copy(&replica.config.data_dir, saved.path());
    replica.start().await;
    saved
}

pub(super) fn put_back(saved: &TempDir, replica: &TestReplica) {
    fs::remove_dir_all(&replica.config.data_dir).unwrap();
    copy(saved.path(), &replica.config.data_dir);
}

/// Changes a row behind the back of a stopped replica.
fn falsify(replica: &TestReplica) {
    let engine = storage::create(&replica.config.data_dir).unwrap();
    let mut batch = WriteBatch::new();
    batch.put(Table::State, "forged", "1");
    engine.write(batch).unwrap();
    engine.close().unwrap();
}

async fn refusal(replica: &mut TestReplica) -> String {
    let error = replica.try_start().await.unwrap_err();
    assert!(error.needs_operator(), "{error}");
    chain(&error)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_old_copy_of_a_directory_is_refused_for_good_however_often_it_starts() {
    let mut cluster = TestCluster::three().await;
    let id = cluster.replicas[2].id();
    let saved = snapshot(&mut cluster.replicas[2]).await;
    cluster.replicas[1].stop().await;
    cluster.replicas[0].add("k", 1).await;
    cluster.replicas[0].kill().await;
    let [witness, unaware, old] = &mut cluster.replicas[..] else { unreachable!() };
    old.kill().await;
    put_back(&saved, old);
    for _ in 0..3 {
        old.start().await;
        old.stop().await;
    }
    old.start().await;
    witness.start().await;
    let fatal = timeout(TIMEOUT, old.replica().fatal()).await.unwrap();
    assert_eq!(fatal, Fatal::WentBack { replica: id });
    let is_shown = |now: &Status| now.member(id).is_some_and(|member| member.went_back);
    witness.until("the refusal", is_shown).await;
    old.kill().await;
    witness.stop().await;
    let reason = refusal(old).await;
    assert!(reason.contains(&format!("cluster replace {id}")), "{reason}");
    // A replica that missed the later history does not lift the refusal.
    unaware.start().await;
    assert_eq!(refusal(old).await, reason);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_copy_that_starts_beside_its_original_stops_and_the_original_goes_on() {
    let mut cluster = TestCluster::three().await;
    let saved = snapshot(&mut cluster.replicas[2]).await;
    cluster.replicas[2].add("k", 1).await;
    let mut clone = cluster.joiner("clone");
    copy(saved.path(), &clone.config.data_dir);
    clone.start().await;
    let fatal = timeout(TIMEOUT, clone.replica().fatal()).await.unwrap();
    assert!(matches!(fatal, Fatal::WentBack { .. }), "{fatal}");
    cluster.replicas[2].add("k", 1).await;
    assert_eq!(cluster.replicas[2].replica().core().fatal.reported(), None);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_state_that_differs_alerts_all_and_halts_only_against_an_agreeing_majority() {
    let mut cluster = TestCluster::three().await;
    let id = cluster.replicas[2].id();
    cluster.replicas[1].stop().await;
    cluster.replicas[2].stop().await;
    falsify(&cluster.replicas[2]);
    cluster.replicas[2].start().await;
    let differs = |now: &Status| now.members.iter().any(|member| member.state_differs);
    cluster.until_all("the difference", differs).await;
    cluster.replicas[2].add("k", 1).await;

    cluster.replicas[1].start().await;
    let has_halted = |now: &Status| now.member(id).is_some_and(|member| member.halted);
    cluster.until_all("the halted replica", has_halted).await;
    cluster.replicas[0].add("k", 1).await;
    let halted = &mut cluster.replicas[2];
    assert!(halted.replica().read_index().await.is_err());
    assert_eq!(halted.replica().core().fatal.reported(), None);
    halted.stop().await;
    assert!(refusal(halted).await.contains("differs"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_halted_replica_does_not_retry_requests_in_a_busy_loop() {
    let mut cluster = TestCluster::three().await;
    let id = cluster.replicas[2].id();
    cluster.replicas[2].stop().await;
    falsify(&cluster.replicas[2]);
    cluster.replicas[2].start().await;
    let has_halted = |now: &Status| now.member(id).is_some_and(|member| member.halted);
    cluster.until_all("the halted replica", has_halted).await;
    let core = cluster.replicas[2].replica().core();
    let pauses = |_| core.await_other_leader(core.leader(), TIMEOUT).now_or_never().is_none();
    // On a busy machine, a single pause can elapse before it is polled.
    assert!((0..10).any(pauses));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn everything_before_an_entry_that_panics_is_recovered() {
    let mut cluster = TestCluster::single().await;
    let single = &mut cluster.replicas[0];
    let last_change = single.add("k", 7).await.index;
    let poisoned = async {
        let applied = single.replica().propose(add(POISON, 1)).await;
        assert!(applied.is_err(), "{applied:?}");
        std::future::pending().await
    };
    let fatal = tokio::select! {
        fatal = single.replica().fatal() => fatal.to_string(),
        never = poisoned => never,
    };
    // The replica appends entries of its own, so only the message has the index.
    let (_, rest) = fatal.split_once("--before-index ").unwrap();
    let digits: String = rest.chars().take_while(char::is_ascii_digit).collect();
    let index: u64 = digits.parse().unwrap();
    single.kill().await;
    assert_eq!(crate::UnfinishedEntry::read(&single.config.data_dir).unwrap().index, index);

    let applied = examine(&single.config, Some(last_change)).await;
    assert!(matches!(applied, Err(RecoverError::NoSuchEntry { .. })));
    examine(&single.config, Some(index)).await.unwrap();
    let machine: Arc<dyn StateMachine> = Arc::new(Sums::default());
    recover(&single.config, &machine, Some(index), || Ok(())).unwrap();
    assert_eq!(crate::UnfinishedEntry::read(&single.config.data_dir), None);
    single.start().await;
    single.add("k", 1).await;
    assert_eq!(single.sums.get("k"), 8);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_wiped_replica_is_told_to_replace_itself_and_uses_up_no_token() {
    let cluster = TestCluster::three().await;
    let token = cluster.token().await;
    let wiped = cluster.joiner("c");
    let joined = crate::Replica::join_cluster(&wiped.config, &token).await;
    let reason = super::harness::refused(joined);
    assert!(reason.contains("`cluster replace c`"), "{reason}");
    cluster.joiner("d").join(&token).await;
}
