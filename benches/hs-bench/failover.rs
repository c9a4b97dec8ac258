//! Rows `failover`, `transfer`, `follower` and `steady`: the delay of writes by a fault, with
//! production timers. The size of a workload is its number of faults.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use hydrascale_kit::cluster::{Cluster, Options};
use hydrascale_kit::http::Endpoint;
use hydrascale_kit::load::Figure;
use hydrascale_kit::process::Signal;
use hydrascale_kit::traffic::writes::{Api, Writer, Writes};
use hydrascale_kit::wait;
use tokio::time::sleep;

use crate::bench::{Bench, Side, VERSIONS, quantiles};
use crate::etcd::{self, Etcd};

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
pub(crate) const USER: Api =
    Api { path: "/api/v1/user", body: |number| format!(r#"{{"name":"user-{number}"}}"#) };

/// Metrics of the delays after faults, and of the slowest writes without a fault.
const DELAY: [(&str, f64); 3] = [("p50", 0.5), ("p99", 0.99), ("slowest", 1.0)];
const CALM: [(&str, f64); 3] =
    [("p50 without a fault", 0.5), ("p99 without a fault", 0.99), ("slowest without a fault", 1.0)];

/// Measures the time from the kill or freeze of the leader to the next acknowledged write.
pub(crate) async fn leader(bench: &Bench) -> Result<()> {
    for n in bench.sizes(&[FAULTS]) {
        let sides = [Side::Current, Side::Baseline, Side::Etcd];
        let kills = async |side| match side == Side::Etcd {
            true => kill_leaders_of_etcd(bench.etcd().await?, n).await,
            false => kill_leaders(start(bench, side).await?, n, AFTER).await,
        };
        bench.compare("leader-kill", n, 1, &sides, kills).await?;
        let freezes = async |side| freeze_leaders(start(bench, side).await?, n).await;
        bench.compare("leader-freeze", n, 1, &VERSIONS, freezes).await?;
    }
    Ok(())
}

/// Measures the slowest write after a planned leadership transfer.
pub(crate) async fn transfer(bench: &Bench) -> Result<()> {
    let measure = async |n| transfer_leadership(start(bench, Side::Current).await?, n).await;
    bench.once("transfer", &[FAULTS], measure).await
}

/// Measures the slowest write after the kill of a follower.
pub(crate) async fn follower(bench: &Bench) -> Result<()> {
    let measure = async |n| kill_followers(start(bench, Side::Current).await?, n).await;
    bench.once("follower", &[FOLLOWER_KILLS], measure).await
}

/// Checks that no election happens without a fault.
pub(crate) async fn steady(bench: &Bench) -> Result<()> {
    let measure = async |side| {
        let cluster = start(bench, side).await?;
        let term = cluster.term().await?;
        let load = Writer::start(local(&cluster, 0)?, USER, 0, EVERY);
        sleep(bench.seconds(STEADY)).await;
        let writes = load.finish().await?;
        check_no_election(&cluster, term).await?;
        Ok(vec![
            Figure::new("writes", writes.0.len() as f64, "writes"),
            Figure::new("failed", writes.failed() as f64, "writes"),
            Figure::millis("slowest", writes.slowest()?),
        ])
    };
    bench.compare("steady", 1, 1, &[Side::Current], measure).await
}

/// Fails unless the cluster is still in this term.
pub(crate) async fn check_no_election(cluster: &Cluster, term: u64) -> Result<()> {
    let elections = cluster.term().await? - term;
    ensure!(elections == 0, "{elections} elections happened without a fault");
    Ok(())
}

async fn start(bench: &Bench, side: Side) -> Result<Cluster> {
    bench.cluster(side, 3, Options::PRODUCTION).await
}

/// Kills the leader `faults` times, and writes for the duration `after` each kill.
pub(crate) async fn kill_leaders(
    mut cluster: Cluster,
    faults: usize,
    after: Duration,
) -> Result<Vec<Figure>> {
    let mut gaps = Vec::new();
    for fault in 0..faults {
        let leader = cluster.leader().await?;
        let load = Writer::start(local(&cluster, leader + 1)?, USER, fault * NUMBERS, EVERY);
        let (killed, writes) = around(load, cluster.kill(leader), after).await?;
        gaps.push(writes.first_after(killed)?);
        cluster.up(leader).await?;
    }
    Ok(quantiles(gaps, &DELAY))
}

async fn kill_leaders_of_etcd(mut etcd: Etcd, faults: usize) -> Result<Vec<Figure>> {
    let mut gaps = Vec::new();
    for fault in 0..faults {
        let leader = etcd.leader().await?;
        let survivor = etcd.endpoint((leader + 1) % etcd.size());
        let load = Writer::start(survivor, etcd::PUT, fault * NUMBERS, EVERY);
        let (killed, writes) = around(load, etcd.kill(leader), AFTER).await?;
        gaps.push(writes.first_after(killed)?);
        etcd.up(leader)?;
        etcd.wait_ready(leader).await?;
    }
    Ok(quantiles(gaps, &DELAY))
}

async fn freeze_leaders(mut cluster: Cluster, faults: usize) -> Result<Vec<Figure>> {
    let mut gaps = Vec::new();
    let mut failed = 0;
    for fault in 0..faults {
        let leader = cluster.leader().await?;
        let load = Writer::start(local(&cluster, leader + 1)?, USER, fault * NUMBERS, EVERY);
        sleep(BEFORE).await;
        cluster.replica(leader)?.signal(Signal::Stop).await?;
        // Taken after the signal, because the leader acknowledges writes until it arrives.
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
    let mut figures = quantiles(gaps, &DELAY);
    figures.push(Figure::new("failed", failed as f64, "writes"));
    Ok(figures)
}

async fn transfer_leadership(cluster: Cluster, faults: usize) -> Result<Vec<Figure>> {
    let mut windows = Windows::default();
    for _ in 0..faults {
        let leader = cluster.leader().await?;
        let (asked, to) = ((leader + 1) % cluster.size(), (leader + 2) % cluster.size());
        let id = cluster.id_of(to).await?;
        let load = local(&cluster, asked)?;
        let asked = cluster.replica(asked)?;
        let words = ["cluster", "transfer-leader", &id];
        let transfer = async { asked.command(&words).await.map(drop) };
        windows.measure(&load, transfer).await?;
    }
    Ok(windows.figures())
}

async fn kill_followers(mut cluster: Cluster, faults: usize) -> Result<Vec<Figure>> {
    let mut windows = Windows::default();
    for _ in 0..faults {
        let leader = cluster.leader().await?;
        let load = local(&cluster, leader + 1)?;
        let follower = (leader + 2) % cluster.size();
        windows.measure(&load, cluster.kill(follower)).await?;
        cluster.up(follower).await?;
        // The replica must have caught up before the next window starts.
        sleep(AFTER).await;
    }
    Ok(windows.figures())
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

    fn figures(self) -> Vec<Figure> {
        [quantiles(self.faulty, &DELAY), quantiles(self.calm, &CALM)].concat()
    }
}

async fn slowest_since(
    to: &Endpoint,
    first: usize,
    fault: impl Future<Output = Result<()>>,
) -> Result<Duration> {
    let load = Writer::start(to.clone(), USER, first, EVERY);
    let (begin, writes) = around(load, fault, AFTER_SMALL).await?;
    ensure!(writes.failed() == 0, "{} writes failed in a measurement window", writes.failed());
    writes.since(begin).slowest()
}

/// Runs `load` before and `after` a fault. Returns the start of the fault and the writes.
async fn around(
    load: Writer,
    fault: impl Future<Output = Result<()>>,
    after: Duration,
) -> Result<(Instant, Writes)> {
    sleep(BEFORE).await;
    let begin = Instant::now();
    fault.await?;
    sleep(after).await;
    Ok((begin, load.finish().await?))
}

/// Returns the socket of the replica with this index, modulo the number of replicas.
fn local(cluster: &Cluster, index: usize) -> Result<Endpoint> {
    let replica = cluster.replica(index % cluster.size())?;
    Ok(Endpoint::Local(replica.socket()))
}
