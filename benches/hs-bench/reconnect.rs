//! Row `reconnect`: the replica with all map streams is killed, and its clients move to the others.

use std::ops::Range;
use std::time::{Duration, Instant};

use anyhow::{Result, bail};
use hydrascale_kit::cluster::Cluster;
use hydrascale_kit::fleet::{self, Fleet, Start};
use hydrascale_kit::load::{Figure, cpu_time};
use hydrascale_kit::log::Mark;

use crate::bench::{Bench, OPTIONS, Sample, Side, VERSIONS};
use crate::prober::Prober;
use crate::revoker::Revoker;

const WORKLOAD: &str = "reconnect";
const SIZES: [usize; 2] = [3000, 9000];
/// One pair kills the leader, and one a follower.
const PAIRS: usize = 2;
/// Time after the last message in which the replicas finish their work.
const SETTLE: Duration = Duration::from_secs(5);
/// Time for which the API is probed before the kill.
const CALM: Duration = Duration::from_secs(10);
const MOVES_MAX: usize = 3;
const API_P99: &str = "api p99";

pub(crate) async fn run(bench: &Bench) -> Result<()> {
    for n in bench.sizes(&SIZES) {
        for pair in bench.missing_pairs(WORKLOAD, n, PAIRS) {
            let mut samples = Vec::new();
            for side in bench.sides(&VERSIONS) {
                samples.extend(Box::pin(measure(bench, side, n, pair)).await?);
            }
            bench.record(pair, &samples)?;
        }
    }
    Ok(())
}

/// Fails if a replica has logged at its start that it admits fewer than `n` clients.
fn check_capacity(cluster: &Cluster, n: usize) -> Result<()> {
    let log = cluster.replica(0)?.log()?;
    let lines = log.lines_since(Mark::START, |line| line.contains("connection limits"));
    let mut words = lines.iter().flat_map(|line| line.text.split(' '));
    let limit = words.find_map(|word| word.strip_prefix("connections=")?.parse::<usize>().ok());
    if let Some(limit) = limit.filter(|limit| *limit < n) {
        bail!("a replica admits only {limit} clients; raise `ulimit -Hn` or lower --sizes");
    }
    Ok(())
}

/// Kills the leader in even pairs and a follower in odd ones. The latency of the API before the kill
/// is returned as [`Side::Floor`].
async fn measure(bench: &Bench, side: Side, n: usize, pair: usize) -> Result<Vec<Sample>> {
    let mut cluster = bench.cluster(side, 3, OPTIONS).await?;
    check_capacity(&cluster, n)?;
    let mut fleet = Fleet::new(fleet::prepare(&cluster, bench.policy(), n).await?).await?;
    fleet.register().await?;
    let victim = (cluster.leader().await? + pair % 2) % cluster.size();
    move_streams(&cluster, victim, &mut fleet, n).await?;
    bench.context().step(&format!("{side}, n = {n}: one replica has all streams"));

    let revoker = Revoker::prepare(&cluster, victim).await?;
    let prober = Prober::start(&cluster, (victim + 1) % cluster.size()).await?;
    fleet.hold(SETTLE).await?;
    let calm_since = Instant::now();
    fleet.hold(CALM).await?;
    let was_leader = cluster.leader().await? == victim;
    let mut survivors = cluster.pids();
    survivors.remove(victim);
    let work = async {
        revoker.begin();
        kill(&mut cluster, victim, &survivors, &mut fleet).await
    };
    let (outage, mut figures) = bench.profiled(WORKLOAD, &survivors, work).await??;
    figures.extend(revoker.finish().await?);
    let probes = prober.finish().await?;
    fleet.converge().await?;

    figures.push(Figure::new("leader killed", f64::from(u8::from(was_leader)), "1"));
    let calm = probes.p99(calm_since..calm_since + CALM)?;
    figures.push(Figure::millis(API_P99, probes.p99(outage)?));
    let mut samples = Sample::all(WORKLOAD, n, side, &figures);
    if side == Side::Current {
        samples.extend(Sample::all(WORKLOAD, n, Side::Floor, &[Figure::millis(API_P99, calm)]));
    }
    Ok(samples)
}

/// Moves all `n` streams to one replica. Starts again if the replica sends clients away meanwhile.
async fn move_streams(cluster: &Cluster, index: usize, fleet: &mut Fleet, n: usize) -> Result<()> {
    let start = Start { server: Some(index), at_once: false, reconnects: true };
    for _ in 0..MOVES_MAX {
        fleet.connect(start).await;
        fleet.converge().await?;
        let streams = cluster.replica(index)?.metric("hydrascale_map_streams").await?;
        if streams as usize == n {
            return Ok(());
        }
    }
    bail!("the replica did not keep all {n} streams in {MOVES_MAX} attempts")
}

/// Kills a replica and waits for all new full maps. Returns this period and its figures.
async fn kill(
    cluster: &mut Cluster,
    victim: usize,
    survivors: &[u32],
    fleet: &mut Fleet,
) -> Result<(Range<Instant>, Vec<Figure>)> {
    let own = [std::process::id()];
    let traffic = fleet.traffic();
    let first_entry = last_entry(cluster, victim).await?;
    let server_before = cpu_time(survivors)?;
    let generator_before = cpu_time(&own)?;
    let killed = Instant::now();
    cluster.kill(victim).await?;
    let complete = fleet.full_maps(killed).await?;
    let figures = vec![
        Figure::seconds("wall", complete - killed),
        Figure::seconds("cpu", cpu_time(survivors)? - server_before),
        Figure::seconds("generator cpu", cpu_time(&own)? - generator_before),
        Figure::new("refusals", (fleet.traffic().refusals - traffic.refusals) as f64, "1"),
        Figure::new("deltas", (fleet.traffic().deltas - traffic.deltas) as f64, "1"),
        Figure::new("log entries", last_entry(cluster, victim).await? - first_entry, "1"),
    ];
    Ok((killed..complete, figures))
}

/// Returns the index of the last log entry at a replica other than `victim`.
async fn last_entry(cluster: &Cluster, victim: usize) -> Result<f64> {
    let survivor = cluster.replica((victim + 1) % cluster.size())?;
    survivor.metric("hydrascale_raft_last_log_index").await
}
