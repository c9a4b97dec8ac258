//! Costs of a snapshot of a large tailnet: building, streaming, installing and starting from it,
//! compared with reading and decoding the same bytes. Also checks that no election happens
//! meanwhile.

#![allow(
    clippy::print_stdout,
    reason = "the program writes its measurements to standard output"
)]

use std::env;
use std::fs;
use std::process::ExitCode;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use futures::FutureExt as _;
use hydrascale_benches::Registrations;
use hydrascale_kit::cluster::{Cluster, Options};
use hydrascale_kit::log::Mark;
use hydrascale_kit::program::Program;
use hydrascale_kit::{Context, Group, Scenario, netns, runner};

const LIMIT: Duration = Duration::from_secs(3600);
/// Environment variable for the number of nodes in the tailnet; default [`NODES`].
const NODES_VARIABLE: &str = "HYDRASCALE_SNAPSHOT_NODES";
const NODES: usize = 100_000;
const CLIENTS: usize = 64;
/// Log entries between two snapshots. Small enough that the last snapshot contains nearly all
/// nodes, and that a new replica needs a snapshot.
const SNAPSHOT_EVERY: u64 = 200;
/// Time limit for a snapshot that is being built.
const BUILD_LIMIT: Duration = Duration::from_secs(60);

fn main() -> ExitCode {
    let scenarios = [Scenario::new(
        "a snapshot of a large tailnet",
        LIMIT,
        &[Program::Server],
        |context| snapshot(context).boxed_local(),
    )];
    runner::main([Group::new("snapshot").ci(scenarios)])
}

async fn snapshot(context: Context) -> Result<()> {
    let options = Options {
        snapshot_every: Some(SNAPSHOT_EVERY),
        ..Options::PRODUCTION
    };
    let mut cluster = Cluster::start_with(&context, 3, options).await?;
    let term = cluster.term().await?;
    let nodes = fill(&context, &cluster).await?;
    context.measured("nodes", nodes);

    built(&context, &cluster).await?;
    floor(&context, &cluster).await?;
    installed(&context, &mut cluster).await?;
    for replica in cluster.replicas() {
        let peak = replica.memory("VmHWM")?;
        let what = format!("peak memory of {}", replica.name());
        context.measured(&what, format!("{} MiB", peak >> 20));
    }
    restarted(&context, &mut cluster).await?;
    let elections = cluster.term().await? - term;
    context.measured("elections", elections);
    ensure!(
        elections == 0,
        "{elections} elections happened without a fault"
    );
    Ok(())
}

/// Registers nodes until the tailnet has the wanted number and a snapshot that contains them has
/// been started. Returns the number of nodes.
async fn fill(context: &Context, cluster: &Cluster) -> Result<usize> {
    let wanted = match env::var(NODES_VARIABLE) {
        Ok(text) => text
            .parse()
            .with_context(|| format!("{NODES_VARIABLE}={text}"))?,
        Err(_) => NODES,
    };
    let load = Registrations {
        servers: cluster.client_addresses(),
        auth_key: cluster.create_auth_key("people").await?,
        clients: CLIENTS,
        // One more snapshot interval, so that the last snapshot contains the wanted number of nodes.
        count: wanted + CLIENTS * usize::try_from(SNAPSHOT_EVERY)?,
        seed: rand::random(),
    };
    netns::skip_time_wait()?;
    let begin = Instant::now();
    load.run().await?;
    let took = begin.elapsed();
    context.measured(
        "time to register the nodes",
        format!("{took:.0?} with {CLIENTS} clients"),
    );
    Ok(load.count)
}

/// Reports size and duration of the last snapshot that each replica built under that load.
async fn built(context: &Context, cluster: &Cluster) -> Result<()> {
    for replica in cluster.replicas() {
        let is_built = |line: &str| line.contains("snapshot built");
        let log = replica.log()?;
        log.wait_for("a snapshot is built", Mark::START, BUILD_LIMIT, is_built)
            .await?;
        let lines = log.lines_since(Mark::START, is_built);
        let last = lines.last().context("no snapshot was built")?;
        let name = replica.name();
        context.measured(&format!("build on {name}"), figures(&last.text)?);
    }
    Ok(())
}

/// Measures how long a separate process takes to read and decode the same rows from a file.
async fn floor(context: &Context, cluster: &Cluster) -> Result<()> {
    let file = context.scratch().join("tailnet.backup");
    let name = file
        .to_str()
        .context("the path of the backup is not valid UTF-8")?;
    let asked = cluster.replica(0)?;
    let begin = Instant::now();
    asked.command(&["backup", "create", name]).await?;
    context.measured("backup to a file", format!("{:.0?}", begin.elapsed()));
    let begin = Instant::now();
    asked.command(&["backup", "verify", name]).await?;
    let bytes = fs::metadata(&file)?.len();
    context.measured(
        "reading and decoding a file with the same rows",
        format!("{:.0?}, {} KiB", begin.elapsed(), bytes >> 10),
    );
    Ok(())
}

/// Adds a replica, which receives all its state by a snapshot.
async fn installed(context: &Context, cluster: &mut Cluster) -> Result<()> {
    let begin = Instant::now();
    let index = cluster.grow().await?;
    let took = begin.elapsed();
    let log = cluster.replica(index)?.log()?;
    for what in ["snapshot received", "snapshot installed"] {
        let lines = log.lines_since(Mark::START, |line| line.contains(what));
        let last = lines
            .last()
            .with_context(|| format!("the log has no line with `{what}`"))?;
        context.measured(what, figures(&last.text)?);
    }
    context.measured("time until an empty replica votes", format!("{took:.1?}"));
    Ok(())
}

/// Restarts a follower.
async fn restarted(context: &Context, cluster: &mut Cluster) -> Result<()> {
    let follower = (cluster.leader().await? + 1) % 3;
    cluster.terminate(follower).await?;
    let took = cluster.up(follower).await?;
    context.measured("time from start to readiness", format!("{took:.1?}"));
    Ok(())
}

/// Formats the values of a log line such as `snapshot built bytes=123 took_ms=45`.
fn figures(line: &str) -> Result<String> {
    let field = |name: &str| {
        let value = line.split_whitespace().find_map(|word| {
            let value = word.strip_prefix(name)?.strip_prefix('=')?;
            value.parse::<f64>().ok()
        });
        value.with_context(|| format!("no field {name} in log line: {line}"))
    };
    let (kib, took) = (field("bytes")? / 1024.0, field("took_ms")?);
    Ok(format!("{took:.0} ms, {kib:.0} KiB"))
}
