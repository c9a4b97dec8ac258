//! Replicas that answer late, because they are far apart or short of CPU time.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use futures::future::try_join_all;
use hydrascale_kit::Context;
use hydrascale_kit::cluster::{Cluster, Options, Replica};
use hydrascale_kit::network::links::Links;
use hydrascale_kit::network::proxy::{Flow, Latency, Modes};
use hydrascale_kit::process::Signal;
use hydrascale_kit::traffic::writes::{Writer, Writes};
use tokio::time::sleep;

use crate::faults::checks::{
    eventually, follower, member, start_writes, start_writes_every, wait_metric, wait_no_warning,
    wait_warning,
};

const ROUND_TRIP: &str = "round trip";
/// Delay per direction that makes a round trip longer than the documented limit of 250 ms.
const TOO_FAR: Duration = Duration::from_millis(175);
/// Duration of each kind of CPU shortage.
const SHORTAGE: Duration = Duration::from_secs(10);

pub(crate) async fn regions_short(context: Context) -> Result<()> {
    regions(&context, Duration::from_secs(30)).await
}

pub(crate) async fn regions_long(context: Context) -> Result<()> {
    regions(&context, Duration::from_secs(600)).await
}

async fn regions(context: &Context, duration: Duration) -> Result<()> {
    let options = Options { proxied: true, ..Options::PRODUCTION };
    let links = Links::start(3).await?;
    let mut cluster = Cluster::start_with(context, 3, options).await?;
    let leader = cluster.leader().await?;
    let follower = follower(&cluster).await?;
    let term = cluster.term().await?;
    links.set_all(Modes::both(Flow::Distant(Latency::REGIONS)));
    // Entries prove the leadership as heartbeats do, so the first half has few writes.
    let rare = start_writes_every(&cluster, follower, 0, Duration::from_secs(1))?;
    sleep(duration / 2).await;
    let frequent = start_writes(&cluster, leader, 0)?;
    sleep(duration / 2).await;
    let writes = try_join_all([rare, frequent].map(Writer::finish)).await?;
    let writes = Writes(writes.into_iter().flat_map(|writes| writes.0).collect());
    let elections = highest_term(&cluster).await? - term;
    let figure = figure(elections, &writes);
    context.measured(&format!("three regions for {duration:?}"), &figure);
    ensure!(elections == 0 && writes.failed() == 0, "{figure}");

    eventually(async || {
        let shown = member(&cluster, leader, follower).await?;
        let is_right = |ms: f64| (130.0..250.0).contains(&ms);
        ensure!(shown["roundTripMs"].as_f64().is_some_and(is_right), "wrong round trip: {shown}");
        Ok(())
    })
    .await?;
    wait_no_warning(&cluster, leader, ROUND_TRIP).await?;
    links.set_all(Modes::both(Flow::Delay(TOO_FAR)));
    wait_warning(&cluster, leader, ROUND_TRIP).await?;
    let metric = "hydrascale_round_trip_max_seconds";
    wait_metric(&cluster, leader, metric, |seconds| (0.25..1.0).contains(&seconds)).await?;
    cluster.check_alive()
}

/// Cycle of a process that gets only a share of the CPU time.
#[derive(Clone, Copy, Debug)]
struct Cycle {
    paused: Duration,
    running: Duration,
}

pub(crate) async fn short_of_cpu(context: Context) -> Result<()> {
    let mut cluster = Cluster::start_with(&context, 3, Options::PRODUCTION).await?;
    let cycle = |paused_ms, running_ms| Cycle {
        paused: Duration::from_millis(paused_ms),
        running: Duration::from_millis(running_ms),
    };
    // The pauses are longer than an election takes, so the leader loses its role, but only once.
    let leader = cluster.leader().await?;
    let one = [(leader, cycle(2500, 300))];
    starve(&context, &cluster, "the leader", &one).await?;
    cluster.wait_ready(leader).await?;
    // All replicas pause together, as virtual machines on one overloaded host do.
    let all = [0, 1, 2].map(|index| (index, cycle(700, 200)));
    starve(&context, &cluster, "all replicas", &all).await?;
    cluster.check_alive()
}

/// Pauses replicas in their cycles, under writes, and checks that leadership changes once at most.
async fn starve(
    context: &Context,
    cluster: &Cluster,
    what: &str,
    cycles: &[(usize, Cycle)],
) -> Result<()> {
    let term = highest_term(cluster).await?;
    let writer = start_writes(cluster, follower(cluster).await?, cycles.len())?;
    let starved = cycles
        .iter()
        .map(async |(index, cycle)| pause_in_cycles(cluster.replica(*index)?, *cycle).await);
    try_join_all(starved).await?;
    let writes = writer.finish().await?;
    let elections = highest_term(cluster).await? - term;
    let figure = figure(elections, &writes);
    context.measured(&format!("{what} short of CPU time for {SHORTAGE:?}"), &figure);
    // A split vote makes one change of the leader take two terms.
    ensure!(elections <= 2, "{what} short of CPU time: {figure}");
    writes.slowest().map(drop)
}

async fn pause_in_cycles(replica: &Replica, cycle: Cycle) -> Result<()> {
    let begin = Instant::now();
    while begin.elapsed() < SHORTAGE {
        replica.signal(Signal::Stop).await?;
        sleep(cycle.paused).await;
        replica.signal(Signal::Continue).await?;
        sleep(cycle.running).await;
    }
    Ok(())
}

/// Returns the highest term of any replica, whether there is a leader or not.
async fn highest_term(cluster: &Cluster) -> Result<u64> {
    let statuses = try_join_all(cluster.running().map(|(index, _)| cluster.status(index))).await?;
    let terms = statuses.iter().filter_map(|status| status["term"].as_u64());
    Ok(terms.max().unwrap_or_default())
}

fn figure(elections: u64, writes: &Writes) -> String {
    format!(
        "{elections} elections, {} of {} writes failed, slowest {:.0?}",
        writes.failed(),
        writes.0.len(),
        writes.slowest().unwrap_or_default()
    )
}
