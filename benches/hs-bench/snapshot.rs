//! Row `snapshot`: building, streaming and installing a snapshot of a large tailnet and starting
//! from it, beside reading and decoding the same rows. No election may happen meanwhile.

use std::fs;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use hydrascale_benches::Registrations;
use hydrascale_kit::cluster::{Cluster, Options, Replica};
use hydrascale_kit::load::Figure;
use hydrascale_kit::log::Mark;

use crate::bench::{Bench, Side};
use crate::failover::check_no_election;
use crate::small::largest_size;

const NODES: usize = 100_000;
const CLIENTS: usize = 64;
/// Log entries between two snapshots. Small enough that the last snapshot contains nearly all
/// nodes, and that a new replica needs a snapshot.
const SNAPSHOT_EVERY: u64 = 200;
/// Time limit for a snapshot that is being built.
const BUILD_LIMIT: Duration = Duration::from_secs(60);
const BUILT: &str = "snapshot built";

pub(crate) async fn run(bench: &Bench) -> Result<()> {
    bench.once("snapshot", &[NODES], async |n| measure(bench, n).await).await
}

async fn measure(bench: &Bench, n: usize) -> Result<Vec<Figure>> {
    let options = Options { snapshot_every: Some(SNAPSHOT_EVERY), ..Options::PRODUCTION };
    let mut cluster = bench.cluster(Side::Current, 3, options).await?;
    let term = cluster.term().await?;
    let mut figures = fill(&cluster, n).await?;
    figures.extend(build(&cluster).await?);
    figures.extend(backup(bench, cluster.replica(0)?).await?);
    figures.extend(install(&mut cluster).await?);
    figures.push(largest_size("peak memory", &cluster, |replica| replica.memory("VmHWM"))?);
    let follower = (cluster.leader().await? + 1) % 3;
    cluster.terminate(follower).await?;
    figures.push(Figure::seconds("start", cluster.up(follower).await?));
    check_no_election(&cluster, term).await?;
    Ok(figures)
}

/// Registers nodes until a snapshot that contains `n` of them has been started.
async fn fill(cluster: &Cluster, n: usize) -> Result<Vec<Figure>> {
    let load = Registrations {
        servers: cluster.client_addresses(),
        auth_key: cluster.create_auth_key("people").await?,
        clients: CLIENTS,
        // One more snapshot interval.
        count: n + CLIENTS * usize::try_from(SNAPSHOT_EVERY)?,
        seed: rand::random(),
    };
    let rate = load.run().await?;
    Ok(vec![
        Figure::new("registered", load.count as f64, "nodes"),
        Figure::new("registration rate", rate.per_second, "1/s"),
    ])
}

/// Returns the range of the times in which the replicas built their last snapshot under that load.
async fn build(cluster: &Cluster) -> Result<[Figure; 2]> {
    let mut fastest = f64::INFINITY;
    let mut slowest = 0.0;
    for replica in cluster.replicas() {
        let is_built = |line: &str| line.contains(BUILT);
        let log = replica.log()?;
        log.wait_for("a snapshot is built", Mark::START, BUILD_LIMIT, is_built).await?;
        let took = logged(replica, BUILT, "took_ms")?;
        (fastest, slowest) = (took.min(fastest), took.max(slowest));
    }
    Ok([Figure::new("fastest build", fastest, "ms"), Figure::new("slowest build", slowest, "ms")])
}

/// Measures how long a separate process takes to read and decode the same rows from a file.
async fn backup(bench: &Bench, replica: &Replica) -> Result<[Figure; 3]> {
    let file = bench.context().scratch().join("tailnet.backup");
    let name = file.to_str().context("the path of the backup is not valid UTF-8")?;
    let timed = async |metric, verb| {
        let begin = Instant::now();
        replica.command(&["backup", verb, name]).await?;
        anyhow::Ok(Figure::millis(metric, begin.elapsed()))
    };
    let figures = [
        timed("backup create", "create").await?,
        timed("backup verify", "verify").await?,
        Figure::new("backup size", fs::metadata(&file)?.len() as f64, "B"),
    ];
    fs::remove_file(&file)?;
    Ok(figures)
}

/// Adds a replica, which receives all its state by a snapshot.
async fn install(cluster: &mut Cluster) -> Result<[Figure; 4]> {
    let begin = Instant::now();
    let index = cluster.grow().await?;
    let took = begin.elapsed();
    let new = cluster.replica(index)?;
    Ok([
        Figure::new("size", logged(new, "snapshot received", "bytes")?, "B"),
        Figure::new("transfer", logged(new, "snapshot received", "took_ms")?, "ms"),
        Figure::new("installation", logged(new, "snapshot installed", "took_ms")?, "ms"),
        Figure::seconds("time until a new replica votes", took),
    ])
}

/// Returns a field of the last log line with this message, such as `snapshot built took_ms=45`.
fn logged(replica: &Replica, message: &str, field: &str) -> Result<f64> {
    let lines = replica.log()?.lines_since(Mark::START, |line| line.contains(message));
    let last = lines.last().with_context(|| format!("the log has no line with `{message}`"))?;
    let mut words = last.text.split_whitespace();
    let value = words.find_map(|word| word.strip_prefix(field)?.strip_prefix('=')?.parse().ok());
    value.with_context(|| format!("no field {field} in log line: {}", last.text))
}
