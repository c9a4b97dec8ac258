//! Row `failover`: the delay of writes by the loss of the leader, with production timers.
//! The size of a workload is its number of faults.

use std::time::{Duration, Instant};

use anyhow::Result;
use hydrascale_kit::cluster::{Cluster, Options};
use hydrascale_kit::http::Endpoint;
use hydrascale_kit::load::Figure;
use hydrascale_kit::process::Signal;
use hydrascale_kit::traffic::writes::{Api, Writer, Writes};
use hydrascale_kit::wait;
use tokio::time::sleep;

use crate::bench::{Bench, Side, VERSIONS, quantiles};
use crate::etcd::{self, Etcd};

/// Number of faults of each kind.
const FAULTS: usize = 30;
/// Interval between two writes.
const EVERY: Duration = Duration::from_millis(10);
/// Duration of the load before and after a fault. `AFTER` is longer than the effect of any fault.
const BEFORE: Duration = Duration::from_millis(500);
const AFTER: Duration = Duration::from_secs(4);
/// Distance between the first numbers of two writers; larger than the number of writes of one.
const NUMBERS: usize = 1_000_000;

/// Creates a user, which is one command in the Raft log.
pub(crate) const USER: Api =
    Api { path: "/api/v1/user", body: |number| format!(r#"{{"name":"user-{number}"}}"#) };

/// Metrics of the delays after faults.
const DELAY: [(&str, f64); 3] = [("p50", 0.5), ("p99", 0.99), ("slowest", 1.0)];

/// Measures the time from the kill or freeze of the leader to the next acknowledged write.
pub(crate) async fn run(bench: &Bench) -> Result<()> {
    for n in bench.sizes(&[FAULTS]) {
        let sides = [Side::Current, Side::Baseline, Side::Etcd];
        let kills = async |side| match side == Side::Etcd {
            true => kill_leaders_of_etcd(bench.etcd().await?, n).await,
            false => kill_leaders(start(bench, side).await?, n).await,
        };
        bench.compare("leader-kill", n, 1, &sides, kills).await?;
        let freezes = async |side| freeze_leaders(start(bench, side).await?, n).await;
        bench.compare("leader-freeze", n, 1, &VERSIONS, freezes).await?;
    }
    Ok(())
}

async fn start(bench: &Bench, side: Side) -> Result<Cluster> {
    bench.cluster(side, 3, Options::PRODUCTION).await
}

async fn kill_leaders(mut cluster: Cluster, faults: usize) -> Result<Vec<Figure>> {
    let mut gaps = Vec::new();
    for fault in 0..faults {
        let leader = cluster.leader().await?;
        let load = Writer::start(local(&cluster, leader + 1)?, USER, fault * NUMBERS, EVERY);
        let (killed, writes) = around(load, cluster.kill(leader)).await?;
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
        let (killed, writes) = around(load, etcd.kill(leader)).await?;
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

/// Runs `load` before and after a fault. Returns the start of the fault and the writes.
async fn around(
    load: Writer,
    fault: impl Future<Output = Result<()>>,
) -> Result<(Instant, Writes)> {
    sleep(BEFORE).await;
    let begin = Instant::now();
    fault.await?;
    sleep(AFTER).await;
    Ok((begin, load.finish().await?))
}

/// Returns the socket of the replica with this index, modulo the number of replicas.
fn local(cluster: &Cluster, index: usize) -> Result<Endpoint> {
    let replica = cluster.replica(index % cluster.size())?;
    Ok(Endpoint::Local(replica.socket()))
}
