use bytes::Bytes;
use futures::FutureExt;
use futures::future::BoxFuture;
use hydrascale_proto::state::v1::outcome;
use hydrascale_raft::{Outage, Status};
use hydrascale_state::testing::op;
use hydrascale_types::ReplicaId;
use parking_lot::Mutex;
use prost::Message;

use super::super::{AuditEvent, Cluster, Machine, ReadError};
use super::*;

/// Log that records proposed entries and answers one for each permit of `gate`.
struct Gated {
    gate: Semaphore,
    seen: Mutex<Vec<Bytes>>,
    without_leader: Mutex<Option<Duration>>,
    /// Number of operations that an entry has room for.
    room: Mutex<usize>,
    is_short_of_space: Mutex<bool>,
}

impl Gated {
    fn new(open: usize) -> Arc<Self> {
        Arc::new(Self {
            gate: Semaphore::new(open),
            seen: Mutex::default(),
            without_leader: Mutex::default(),
            room: Mutex::new(usize::MAX),
            is_short_of_space: Mutex::default(),
        })
    }

    /// Returns the number of operations in each entry.
    fn entries(&self) -> Vec<usize> {
        let seen = self.seen.lock();
        let commands = seen.iter().map(|bytes| pb::Command::decode(&bytes[..]));
        commands
            .map(|command| match command.unwrap().op {
                Some(Op::Batch(batch)) => batch.commands.len(),
                _ => 1,
            })
            .collect()
    }
}

impl Consensus for Gated {
    fn propose(&self, command: Bytes, _level: u32) -> BoxFuture<'_, Result<Bytes, ProposeError>> {
        self.seen.lock().push(command.clone());
        async move {
            self.gate.acquire().await.unwrap().forget();
            let done = || pb::Outcome { result: Some(outcome::Result::Done(pb::Done::default())) };
            let full = || {
                let refusal = pb::Refusal { reason: "entry_full".to_owned(), ..Default::default() };
                pb::Outcome { result: Some(outcome::Result::Refusal(refusal)) }
            };
            let room = *self.room.lock();
            let outcome = match pb::Command::decode(command).unwrap().op {
                Some(Op::Batch(batch)) => pb::Outcome {
                    result: Some(outcome::Result::Batch(pb::BatchOutcome {
                        outcomes: (0..batch.commands.len())
                            .map(|index| if index < room { done() } else { full() })
                            .collect(),
                    })),
                },
                _ => done(),
            };
            Ok(Bytes::from(outcome.encode_to_vec()))
        }
        .boxed()
    }

    fn read_index(&self) -> BoxFuture<'_, Result<u64, ReadError>> {
        async { Ok(0) }.boxed()
    }

    fn status(&self) -> Status {
        Status::default()
    }

    fn now(&self) -> hydrascale_types::Timestamp {
        Default::default()
    }

    fn is_short_of_space(&self) -> bool {
        *self.is_short_of_space.lock()
    }

    fn outage(&self) -> Option<Outage> {
        self.without_leader.lock().map(Outage::without_leader)
    }
}

fn cluster(log: &Arc<Gated>) -> Cluster {
    let consensus = Arc::clone(log) as Arc<dyn Consensus>;
    Cluster::new(consensus, Arc::new(Machine::new()), ReplicaId(1), 1)
}

/// Returns an operation of about this many bytes.
fn report(bytes: usize) -> Op {
    op::report_hostinfo(1, &" ".repeat(bytes))
}

/// Occupies all in-flight slots, each with one entry.
async fn occupy(cluster: &Cluster, log: &Gated, tasks: &mut JoinSet<()>) {
    for taken in 1..=IN_FLIGHT_MAX {
        let cluster = cluster.clone();
        tasks.spawn(async move {
            let _ = cluster.propose(op::tick()).await;
        });
        while log.seen.lock().len() < taken {
            sleep(GATHER_MAX).await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_cluster_whose_gathering_task_panics_is_noticed_and_one_that_has_caught_up_is_not() {
    let log = Gated::new(1);
    let cluster = cluster(&log);
    let alive = tokio::time::timeout(Duration::from_secs(60), cluster.ended()).await;
    assert!(alive.is_err() && cluster.has_caught_up());
    log.gate.close();
    let proposed = cluster.propose(op::tick()).await;
    assert!(proposed.is_err());
    assert!(cluster.ended().await.contains("of the cluster failed"));
}

#[tokio::test(start_paused = true)]
async fn nearly_full_disks_refuse_new_data_but_no_revocation_or_sign_in() {
    let log = Gated::new(100);
    let cluster = cluster(&log);
    *log.is_short_of_space.lock() = true;
    for addition in [op::with_key(1, op::create_user("ann")), op::register(1, "ann"), report(1)] {
        let error = cluster.propose(addition).await.unwrap_err();
        assert!(error.is_retryable() && error.to_string().contains("nearly full"), "{error}");
    }
    assert_eq!(cluster.metrics().limit_hits(Limit::DiskSpace), 3);
    for essential in [
        op::with_key(1, op::delete_node(1)),
        op::suspend(1, true),
        op::set_expiry(1, Some(0)),
        op::set_policy("{}"),
        op::set_routes(1, &[]),
        op::set_tags(1, &["tag:quarantine"]),
        op::api_key(1, None, &[]).into(),
        op::replica_up(1, 1),
        op::tick(),
    ] {
        cluster.propose(essential).await.unwrap();
    }
    *log.is_short_of_space.lock() = false;
    cluster.propose(op::create_user("ann")).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn without_a_leader_a_change_is_refused_at_once() {
    let log = Gated::new(0);
    let cluster = cluster(&log);
    *log.without_leader.lock() = Some(Duration::from_millis(3_500));
    let start = Instant::now();
    let error = cluster.propose(op::tick()).await.unwrap_err();
    assert!(error.is_retryable());
    assert!(error.to_string().contains("no leader for 3.5 s"), "{error}");
    assert_eq!((start.elapsed(), log.seen.lock().len()), (Duration::ZERO, 0));
}

#[tokio::test(start_paused = true)]
async fn a_change_whose_turn_does_not_come_is_refused_and_never_made() {
    let log = Gated::new(0);
    let cluster = cluster(&log);
    let mut tasks = JoinSet::new();
    occupy(&cluster, &log, &mut tasks).await;
    let start = Instant::now();
    let (one, two) = tokio::join!(cluster.propose(op::tick()), cluster.propose(op::tick()));
    for error in [one.unwrap_err(), two.unwrap_err()] {
        assert!(error.is_retryable(), "{error}");
    }
    assert_eq!(start.elapsed().as_secs(), QUEUE_WAIT_MAX.as_secs());
    assert_eq!(cluster.metrics().limit_hits(Limit::QueueWait), 2);
    log.gate.add_permits(100);
    cluster.ok(op::tick()).await;
    assert_eq!(log.entries(), [1; IN_FLIGHT_MAX + 1]);
}

#[tokio::test(start_paused = true)]
async fn an_abandoned_proposal_is_not_made_later() {
    let log = Gated::new(0);
    let cluster = cluster(&log);
    let mut tasks = JoinSet::new();
    occupy(&cluster, &log, &mut tasks).await;
    for _ in 0..3 {
        let time_limit = Duration::from_millis(10);
        let given_up = tokio::time::timeout(time_limit, cluster.propose(op::tick())).await;
        assert!(given_up.is_err());
    }
    log.gate.add_permits(100);
    cluster.ok(op::tick()).await;
    assert_eq!(log.entries(), [1; IN_FLIGHT_MAX + 1]);
}

#[tokio::test(start_paused = true)]
async fn a_batch_never_outgrows_its_bytes() {
    let log = Gated::new(0);
    let cluster = cluster(&log);
    let mut tasks = JoinSet::new();
    occupy(&cluster, &log, &mut tasks).await;
    let ops = [1_000, 100_000, 100_000, 900_000, 1_000].map(report);
    let all = futures::future::join_all(ops.map(|op| cluster.propose(op)));
    let open = async { log.gate.add_permits(100) };
    let (results, ()) = tokio::join!(all, open);
    assert!(results.iter().all(Result::is_ok));
    assert_eq!(log.entries()[IN_FLIGHT_MAX..], [2, 1, 1, 1]);
    assert!(log.seen.lock().iter().all(|entry| entry.len() <= COMMAND_BYTES_MAX));
}

#[tokio::test]
async fn a_change_that_no_entry_can_hold_is_invalid_and_fails_no_other() {
    let log = Gated::new(100);
    let cluster = cluster(&log);
    let (large, small) =
        tokio::join!(cluster.propose(report(COMMAND_BYTES_MAX)), cluster.propose(op::tick()));
    let Err(ProposeError::Refused(refusal)) = large else {
        panic!("{large:?}");
    };
    assert_eq!(refusal.code(), pb::RefusalCode::Invalid);
    assert_eq!(cluster.metrics().limit_hits(Limit::CommandBytes), 1);
    small.unwrap();
}

#[tokio::test]
async fn a_report_that_no_entry_can_hold_is_not_proposed_for_ever() {
    let log = Gated::new(100);
    let cluster = cluster(&log);
    let Op::UpdateNode(large) = report(COMMAND_BYTES_MAX) else {
        unreachable!();
    };
    cluster.update_node(large);
    while cluster.metrics().limit_hits(Limit::CommandBytes) == 0 {
        tokio::task::yield_now().await;
    }
    cluster.update_node(pb::UpdateNode { node_id: 2, ..Default::default() });
    while log.seen.lock().is_empty() {
        tokio::task::yield_now().await;
    }
    assert_eq!(cluster.metrics().soft_retries(), 0);
    assert_eq!(cluster.metrics().limit_hits(Limit::CommandBytes), 1);
}

#[tokio::test(start_paused = true)]
async fn a_full_queue_is_told_and_counted() {
    let log = Gated::new(0);
    let cluster = cluster(&log);
    let mut tasks = JoinSet::new();
    occupy(&cluster, &log, &mut tasks).await;
    let many = (0..=QUEUE_DEPTH).map(|_| cluster.propose(op::tick()));
    let results: Vec<_> = many.map(FutureExt::now_or_never).collect();
    let Some(Err(error)) = results.last().unwrap() else {
        panic!("{:?}", results.last());
    };
    assert!(error.to_string().contains("4096 proposals"), "{error}");
    assert_eq!(cluster.metrics().limit_hits(Limit::Queue), 1);
}

#[tokio::test]
async fn a_change_of_another_feature_level_shares_no_entry() {
    let (queue, incoming) = mpsc::channel(QUEUE_DEPTH);
    let _answers = [3, 3, 4, 4, 3].map(|level| {
        let (done, answer) = oneshot::channel();
        let queued = QueuedProposal {
            op: op::tick(),
            bytes: 1,
            level,
            queued_at: Instant::now(),
            span: Span::none(),
            reservation: None,
            done,
        };
        assert!(queue.try_send(queued).is_ok());
        answer
    });
    let mut batcher = Batcher::new(Queue::Admin, incoming, ClusterMetrics::default());
    for expected in [2, 2, 1] {
        let first = batcher.next_queued().await.unwrap();
        assert_eq!(batcher.collect_batch(first, BATCH_BYTES_MAX).len(), expected);
    }
}

#[tokio::test(start_paused = true)]
async fn proposals_during_a_commit_share_the_next_entry_unless_the_commit_is_slow() {
    let log = Gated::new(0);
    let cluster = cluster(&log);
    let mut tasks = JoinSet::new();
    let mut propose = async |pause| {
        let cluster = cluster.clone();
        tasks.spawn(async move { cluster.propose(op::tick()).await });
        sleep(pause).await;
    };
    for _ in 0..3 {
        propose(GATHER_MAX / 5).await;
    }
    assert_eq!(log.entries(), [1]);
    log.gate.add_permits(1);
    sleep(GATHER_MAX / 5).await;
    assert_eq!(log.entries(), [1, 2]);
    propose(2 * GATHER_MAX).await;
    assert_eq!(log.entries(), [1, 2, 1]);
}

#[tokio::test(start_paused = true)]
async fn an_audited_command_is_counted_under_its_own_name() {
    let cluster = cluster(&Gated::new(2));
    let audited = Op::Audited(Box::new(pb::Audited {
        command: Some(Box::new(pb::Command { op: Some(op::tick()) })),
        ..Default::default()
    }));
    cluster.ok(audited).await;
    cluster.ok(op::tick()).await;
    let mut registry = prometheus_client::registry::Registry::default();
    cluster.metrics().register(&mut registry);
    let mut text = String::new();
    prometheus_client::encoding::text::encode(&mut text, &registry).unwrap();
    let line = "commands_total{command=\"Tick\",result=\"applied\"} 2\n";
    assert!(text.contains(line), "{text}");
}

#[tokio::test(start_paused = true)]
async fn a_revocation_does_not_wait_for_a_storm_of_registrations_and_reports() {
    let log = Gated::new(0);
    let cluster = cluster(&log);
    let mut tasks = JoinSet::new();
    let mut propose = |op| {
        let cluster = cluster.clone();
        tasks.spawn(async move { cluster.propose(op).await });
    };
    for _ in 0..2 * QUEUE_DEPTH {
        propose(Op::RegisterNode(pb::RegisterNode::default()));
        propose(report(1));
    }
    sleep(QUEUE_WAIT_MAX / 2).await;
    log.seen.lock().clear();
    propose(op::delete_node(1));
    sleep(REPORT_DELAY).await;
    assert_eq!(log.entries(), [1]);
}

#[tokio::test(start_paused = true)]
async fn reports_share_entries_even_if_each_commit_is_fast() {
    let log = Gated::new(100);
    let cluster = cluster(&log);
    let report_after = async |ms| {
        sleep(Duration::from_millis(ms)).await;
        cluster.ok(report(1)).await;
    };
    futures::future::join_all([0, 0, 5, 10, 15].map(report_after)).await;
    assert_eq!(log.entries(), [2, 3]);
}

#[tokio::test(start_paused = true)]
async fn registrations_wait_for_others_only_after_a_commit_of_several() {
    let log = Gated::new(100);
    let cluster = cluster(&log);
    let register_after = async |ms| {
        sleep(Duration::from_millis(ms)).await;
        let op = Op::RegisterNode(pb::RegisterNode::default());
        cluster.ok(op).await;
    };
    futures::future::join_all([1, 1, 1, 3, 6, 9, 100, 103].map(register_after)).await;
    assert_eq!(log.entries(), [3, 3, 1, 1]);
}

#[tokio::test(start_paused = true)]
async fn writers_far_from_the_leader_do_not_wait_for_each_other() {
    let log = Gated::new(0);
    let cluster = cluster(&log);
    let commit = async {
        sleep(Duration::from_millis(150)).await;
        log.gate.add_permits(1);
    };
    tokio::join!(cluster.ok(op::tick()), commit);
    let mut tasks = JoinSet::new();
    for _ in 0..100 {
        let cluster = cluster.clone();
        tasks.spawn(async move { cluster.propose(op::tick()).await });
        sleep(Duration::from_millis(3)).await;
    }
    assert_eq!(log.entries()[1..], [1; 64]);
}

#[tokio::test(start_paused = true)]
async fn a_revocation_does_not_expire_behind_revocations_that_each_fill_an_entry() {
    // The owner's revocation is the last one of a batch in flight, or finds no free slot.
    let capacity = IN_FLIGHT_MAX * BATCH_OPS_MAX;
    for flood in [capacity - 1, capacity] {
        let log = Gated::new(0);
        *log.room.lock() = 1;
        let cluster = cluster(&log);
        let mut tasks = JoinSet::new();
        for actor in std::iter::repeat_n("thief", flood).chain(["owner"]) {
            let cluster = cluster.clone();
            let event = AuditEvent {
                actor: actor.to_owned(),
                source: None,
                action: "test".to_owned(),
                target: String::new(),
            };
            tasks.spawn(async move {
                cluster.propose_audited(op::delete_node(1), event).await.map(|_| actor)
            });
        }
        let mut served = Vec::new();
        for _ in 0..16 {
            sleep(Duration::from_millis(500)).await;
            log.gate.add_permits(1);
            served.push(tasks.join_next().await.unwrap().unwrap().unwrap());
        }
        assert!(served.contains(&"owner"), "after {flood} revocations");
    }
}
