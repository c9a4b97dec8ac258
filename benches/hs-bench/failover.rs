//! Write latency after the kill or freeze of a leader, a planned leadership transfer and the kill
//! of a follower, with production timers, compared with etcd and its default timers. Also checks that
//! no election happens without a fault.

#![allow(
    clippy::print_stdout,
    reason = "the program writes its measurements to standard output"
)]

mod etcd;

use std::process::ExitCode;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use futures::FutureExt as _;
use hydrascale_kit::cluster::{Cluster, Options};
use hydrascale_kit::http::Endpoint;
use hydrascale_kit::load::{millis, quantile};
use hydrascale_kit::process::Signal;
use hydrascale_kit::program::Program;
use hydrascale_kit::writes::{Api, Writer};
use hydrascale_kit::{Context, Group, Scenario, runner, wait};
use tokio::time::sleep;

use self::etcd::Etcd;

const LIMIT: Duration = Duration::from_secs(1800);
/// Number of faults of each kind, except follower kills.
const FAULTS: usize = 30;
/// Number of follower kills. Their effect is so short that, with fewer samples, one slow disk sync
/// would determine the p99.
const FOLLOWER_KILLS: usize = 100;
/// Interval between two writes.
const EVERY: Duration = Duration::from_millis(10);
/// Duration of the load before and after a fault. `AFTER` is longer than the effect of any fault.
/// Transfers and follower kills show their effect within an election timeout or not at all, so
/// `AFTER_SMALL` is shorter: a longer window would measure the disk instead.
const BEFORE: Duration = Duration::from_millis(500);
const AFTER: Duration = Duration::from_secs(4);
const AFTER_SMALL: Duration = Duration::from_secs(1);
/// Duration of the load without a fault.
const STEADY: Duration = Duration::from_secs(600);
/// Distance between the first numbers of two writers; larger than the number of writes of one.
const NUMBERS: usize = 1_000_000;

/// Creates a user, which is one command in the Raft log.
const USER: Api = Api {
    path: "/api/v1/user",
    body: |number| format!(r#"{{"name":"user-{number}"}}"#),
};

fn main() -> ExitCode {
    let scenarios = [
        Scenario::new("leader kills", LIMIT, &[Program::Server], |context| {
            leader_kills(context).boxed_local()
        }),
        Scenario::new("leader kills of etcd", LIMIT, &[Program::Etcd], |context| {
            leader_kills_of_etcd(context).boxed_local()
        }),
        Scenario::new("leader freezes", LIMIT, &[Program::Server], |context| {
            leader_freezes(context).boxed_local()
        }),
        Scenario::new("planned transfers", LIMIT, &[Program::Server], |context| {
            transfers(context).boxed_local()
        }),
        Scenario::new("follower kills", LIMIT, &[Program::Server], |context| {
            follower_kills(context).boxed_local()
        }),
        Scenario::new("steady load", LIMIT, &[Program::Server], |context| {
            steady(context).boxed_local()
        }),
    ];
    runner::main([Group::new("failover").ci(scenarios)])
}

async fn leader_kills(context: Context) -> Result<()> {
    let mut cluster = Cluster::start_with(&context, 3, Options::PRODUCTION).await?;
    let mut gaps = Vec::new();
    for fault in 0..FAULTS {
        let leader = cluster.leader().await?;
        let survivor = (leader + 1) % cluster.size();
        let load = Writer::start(local(&cluster, survivor)?, USER, fault * NUMBERS, EVERY);
        sleep(BEFORE).await;
        let killed = Instant::now();
        cluster.kill(leader).await?;
        sleep(AFTER).await;
        gaps.push(load.finish().await?.first_after(killed)?);
        cluster.up(leader).await?;
    }
    report(
        &context,
        "time from kill -9 of the leader to the next acknowledged write",
        gaps,
    );
    Ok(())
}

async fn leader_kills_of_etcd(context: Context) -> Result<()> {
    let mut etcd = Etcd::start(&context).await?;
    let mut gaps = Vec::new();
    for fault in 0..FAULTS {
        let leader = etcd.leader().await?;
        let survivor = Etcd::endpoint((leader + 1) % etcd.size());
        let load = Writer::start(survivor, etcd::PUT, fault * NUMBERS, EVERY);
        sleep(BEFORE).await;
        let killed = Instant::now();
        etcd.kill(leader).await?;
        sleep(AFTER).await;
        gaps.push(load.finish().await?.first_after(killed)?);
        etcd.up(leader)?;
        etcd.wait_ready(leader).await?;
    }
    report(&context, "the same for etcd with default settings", gaps);
    Ok(())
}

async fn leader_freezes(context: Context) -> Result<()> {
    let mut cluster = Cluster::start_with(&context, 3, Options::PRODUCTION).await?;
    let (mut gaps, mut failed) = (Vec::new(), 0);
    for fault in 0..FAULTS {
        let leader = cluster.leader().await?;
        let survivor = (leader + 1) % cluster.size();
        let load = Writer::start(local(&cluster, survivor)?, USER, fault * NUMBERS, EVERY);
        sleep(BEFORE).await;
        cluster.replica(leader)?.signal(Signal::Stop).await?;
        let frozen = Instant::now();
        sleep(AFTER).await;
        let writes = load.finish().await?;
        gaps.push(writes.first_after(frozen)?);
        failed += writes.failed();
        cluster.replica(leader)?.signal(Signal::Continue).await?;
        let follows =
            async || (cluster.status(leader).await.ok()?["role"] == "follower").then_some(());
        wait::until("the old leader follows", AFTER * 5, follows).await?;
        cluster.wait_ready(leader).await?;
    }
    report(
        &context,
        "time from SIGSTOP of the leader to the next acknowledged write",
        gaps,
    );
    context.measured("writes that failed during these freezes", failed);
    Ok(())
}

async fn transfers(context: Context) -> Result<()> {
    let cluster = Cluster::start_with(&context, 3, Options::PRODUCTION).await?;
    let mut windows = Windows::default();
    for _ in 0..FAULTS {
        let leader = cluster.leader().await?;
        let (asked, to) = ((leader + 1) % cluster.size(), (leader + 2) % cluster.size());
        let id = cluster.id_of(to).await?;
        let (load, asked) = (local(&cluster, asked)?, cluster.replica(asked)?);
        let words = ["cluster", "transfer-leader", &id];
        let transfer = async { asked.command(&words).await.map(drop) };
        windows.measure(&load, transfer).await?;
    }
    windows.report(&context, "a planned transfer");
    Ok(())
}

async fn follower_kills(context: Context) -> Result<()> {
    let mut cluster = Cluster::start_with(&context, 3, Options::PRODUCTION).await?;
    let mut windows = Windows::default();
    for _ in 0..FOLLOWER_KILLS {
        let leader = cluster.leader().await?;
        let (asked, follower) = ((leader + 1) % cluster.size(), (leader + 2) % cluster.size());
        let load = local(&cluster, asked)?;
        windows.measure(&load, cluster.kill(follower)).await?;
        cluster.up(follower).await?;
        // The replica must have caught up before the next window starts.
        sleep(AFTER).await;
    }
    windows.report(&context, "the kill of a follower");
    Ok(())
}

/// Slowest write after each fault, and slowest write in an equally long window without a fault. The
/// difference is the effect of the fault; the rest is disk latency.
#[derive(Default)]
struct Windows {
    calm: Vec<Duration>,
    faulty: Vec<Duration>,
}

impl Windows {
    async fn measure(
        &mut self,
        to: &Endpoint,
        fault: impl Future<Output = Result<()>>,
    ) -> Result<()> {
        let first = 2 * self.calm.len() * NUMBERS;
        let calm = slowest_since(to, first, async { Ok(()) }).await?;
        self.calm.push(calm);
        let faulty = slowest_since(to, first + NUMBERS, fault).await?;
        self.faulty.push(faulty);
        Ok(())
    }

    fn report(self, context: &Context, fault: &str) {
        let what = format!("slowest write within {AFTER_SMALL:?} after {fault}");
        report(context, &what, self.faulty);
        report(
            context,
            "slowest write in an equally long window without a fault",
            self.calm,
        );
    }
}

async fn slowest_since(
    to: &Endpoint,
    first: usize,
    fault: impl Future<Output = Result<()>>,
) -> Result<Duration> {
    let load = Writer::start(to.clone(), USER, first, EVERY);
    sleep(BEFORE).await;
    let begin = Instant::now();
    fault.await?;
    sleep(AFTER_SMALL).await;
    let writes = load.finish().await?;
    ensure!(
        writes.failed() == 0,
        "{} writes failed in a measurement window",
        writes.failed()
    );
    writes.since(begin).slowest()
}

async fn steady(context: Context) -> Result<()> {
    let cluster = Cluster::start_with(&context, 3, Options::PRODUCTION).await?;
    let before = cluster.term().await?;
    let load = Writer::start(local(&cluster, 0)?, USER, 0, EVERY);
    sleep(STEADY).await;
    let writes = load.finish().await?;
    let elections = cluster.term().await? - before;
    context.measured(
        &format!("elections in {STEADY:?} of steady load"),
        format!(
            "{elections}, {} writes, {} failed, slowest {:.0?}",
            writes.0.len(),
            writes.failed(),
            writes.slowest()?
        ),
    );
    ensure!(
        elections == 0,
        "{elections} elections happened without a fault"
    );
    Ok(())
}

fn local(cluster: &Cluster, index: usize) -> Result<Endpoint> {
    Ok(Endpoint::Local(cluster.replica(index)?.socket()))
}

fn report(context: &Context, what: &str, mut found: Vec<Duration>) {
    found.sort_unstable();
    let [p50, p99, slowest] = [0.5, 0.99, 1.0].map(|share| millis(quantile(&found, share)));
    let figure = format!("p50 {p50}, p99 {p99}, slowest {slowest} of {}", found.len());
    context.measured(what, figure);
}
