use bytes::Bytes;
use futures::future::{BoxFuture, join_all};
use hydrascale_proto::state::v1::command::Op;
use hydrascale_raft::{ApplyContext, FEATURE_LEVELS, Outage, StateMachine, Status};
use hydrascale_types::ReplicaId;

use super::*;
use crate::testing::{Tailnet, op};
use crate::{Cluster, Machine, ReadError};

/// Bytes per second.
const SLOW: u32 = 250_000;
const FAST: u32 = 12_500_000;
const ROUND_TRIP: Duration = Duration::from_millis(400);

#[tokio::test(start_paused = true)]
async fn large_policies_through_all_replicas_rarely_delay_another_tailnet() {
    let (first, evil) = start(SLOW).await;
    let end = Instant::now() + Duration::from_mins(10);
    let flood = evil.iter().cycle().take(12).map(|replica| async move {
        let mut accepted = 0_u32;
        while Instant::now() < end {
            accepted += u32::from(replica.propose(large_policy()).await.is_ok());
            sleep(Duration::from_secs(3)).await;
        }
        accepted
    });
    let writes = async {
        let mut delayed = Duration::ZERO;
        while Instant::now() < end {
            let began = Instant::now();
            first.ok(op::tick()).await;
            delayed += began.elapsed().saturating_sub(ROUND_TRIP);
        }
        delayed
    };
    let (accepted, delayed) = tokio::join!(join_all(flood), writes);
    assert!(delayed < Duration::from_secs(80), "{delayed:?}");
    assert!(accepted.iter().sum::<u32>() >= 12, "{accepted:?}");
}

#[tokio::test(start_paused = true)]
async fn a_tailnet_beyond_its_share_is_named_and_only_its_large_changes_wait() {
    let (first, evil) = start(SLOW).await;
    evil[1].ok(large_policy()).await;
    let error = evil[2].propose(large_policy()).await.unwrap_err();
    assert!(
        error.is_retryable() && error.to_string().contains("must wait 17 s; try again later"),
        "{error}"
    );
    assert_eq!(evil[2].metrics().limit_hits(Limit::TransferShare), 1);
    let busiest = first.report().busiest_tailnets;
    assert_eq!([&busiest[0].resource, &busiest[0].tailnet], ["log_percent", "evil"]);

    let began = Instant::now();
    evil[2].ok(op::create_user("bob")).await;
    assert!(began.elapsed() < 2 * ROUND_TRIP);
    sleep(Duration::from_secs(17)).await;
    evil[2].ok(large_policy()).await;
}

#[tokio::test(start_paused = true)]
async fn a_long_but_fast_link_costs_nothing() {
    let (_first, tenant) = start(FAST).await;
    for _ in 0..20 {
        tenant[0].ok(large_policy()).await;
    }
    assert_eq!(tenant[0].inner.view.log_share.load(), 0.0);
}

#[tokio::test(start_paused = true)]
async fn the_first_tailnet_has_no_limit_and_others_do_not_pay_for_waiting_behind_it() {
    let (first, tenant) = start(SLOW).await;
    let behind = async {
        sleep(Duration::from_secs(1)).await;
        tenant[0].ok(policy(100_000)).await;
    };
    tokio::join!(join_all((0..3).map(|_| first.ok(large_policy()))), behind);
    // Its own 0.4 s of the last 10 s.
    assert_eq!((tenant[0].inner.view.log_share.load() * 100.0).round(), 4.0);
    first.ok(large_policy()).await;
}

fn large_policy() -> Op {
    policy(970_000)
}

fn policy(bytes: usize) -> Op {
    op::set_policy(&format!("{{{}}}", " ".repeat(bytes)))
}

/// Returns the first tailnet at one replica, and the tailnet `evil` at each of three.
async fn start(bytes_per_second: u32) -> (Cluster, Vec<Cluster>) {
    let builder = Tailnet::builder();
    let log = Arc::new(LinkedLog {
        machines: Default::default(),
        link: Semaphore::new(1),
        bytes_per_second,
        epoch: builder.now(),
        started: Instant::now(),
    });
    let replicas = Vec::from_iter(log.machines.iter().zip(1..).map(|(machine, id)| {
        Cluster::new(Arc::<LinkedLog>::clone(&log), Arc::clone(machine), ReplicaId(id), 1)
    }));
    replicas.iter().for_each(Cluster::measure_transfers);
    for op in builder.commands() {
        replicas[0].ok(op).await;
    }
    let id = replicas[0].create_tailnet("evil").await.state().id();
    let evil = replicas.iter().map(|replica| replica.open(id).unwrap()).collect();
    (replicas[0].clone(), evil)
}

/// Log whose entries cross one link in order, and are applied a round trip later.
struct LinkedLog {
    machines: [Arc<Machine>; 3],
    link: Semaphore,
    bytes_per_second: u32,
    epoch: Timestamp,
    started: Instant,
}

impl Consensus for LinkedLog {
    fn propose(&self, command: Bytes, _level: u32) -> BoxFuture<'_, Result<Bytes, ProposeError>> {
        Box::pin(async move {
            let now_ms = self.now().unix_ms();
            let sending = self.link.acquire().await;
            sleep(Duration::from_secs(command.len() as u64) / self.bytes_per_second).await;
            drop(sending);
            sleep(ROUND_TRIP).await;
            let index = self.machines[0].applied_index() + 1;
            let context = ApplyContext { index, now_ms, level: FEATURE_LEVELS.min };
            let mut outcome = Bytes::new();
            for machine in &self.machines {
                outcome = machine.apply(&context, &command).unwrap().outcome;
                machine.publish(index);
            }
            Ok(outcome)
        })
    }

    fn read_index(&self) -> BoxFuture<'_, Result<u64, ReadError>> {
        Box::pin(async { Ok(0) })
    }

    fn status(&self) -> Status {
        Status::default()
    }

    fn outage(&self) -> Option<Outage> {
        None
    }

    fn now(&self) -> Timestamp {
        self.epoch.saturating_add(self.started.elapsed())
    }
}
