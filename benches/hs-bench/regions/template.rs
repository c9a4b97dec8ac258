//! Data directory with a long log, which is written once for each version and copied for each measure.

use std::fs;
use std::path::Path;
use std::time::Instant;

use anyhow::{Context as _, Result, ensure};
use hydrascale_kit::Context;
use hydrascale_kit::cluster::{Cluster, Options};
use hydrascale_kit::network::sites::{A, Network};
use hydrascale_kit::regions::Regions;
use tokio::process::Command;

use super::deployment::{POLICIES, client, send};
use crate::bench::{Bench, Side};
use crate::failover::USER;

/// Creates the directory `to` with the small entries of a log of this length.
pub(super) async fn create(bench: &Bench, side: Side, entries: usize, to: &Path) -> Result<()> {
    let begin = Instant::now();
    let context = bench.fresh_context()?;
    let (_network, mut cluster) =
        start_single(&context, &bench.executable(side)?, Regions::OPTIONS).await?;
    let socket = cluster.replica(A)?.socket();
    let client = client().unix_socket(socket.as_path()).build()?;
    // Concurrent writes would share entries, and sequential ones are fastest on a single replica.
    for body in (POLICIES..entries).map(USER.body) {
        send(client.post(format!("http://local{}", USER.path)).body(body)).await?;
    }
    drop(client);
    cluster.terminate(A).await?;
    fs::rename(cluster.replica(A)?.data(), to)?;
    context.step(&format!("{side}: the log was filled in {:.1?}", begin.elapsed()));
    Ok(())
}

/// Starts a network without delays, and a single replica on a copy of the directory `--template`.
pub(super) async fn start_copy(
    bench: &Bench,
    context: &Context,
    side: Side,
    options: Options,
) -> Result<(Network, Cluster)> {
    let template = bench.template().context("--part needs --template")?;
    let (network, mut cluster) = start_single(context, &bench.executable(side)?, options).await?;
    cluster.kill(A).await?;
    let replica = cluster.replica(A)?;
    replica.wipe()?;
    let copied = Command::new("cp").arg("-aT").arg(template).arg(replica.data()).status().await?;
    ensure!(copied.success(), "cannot copy {}", template.display());
    cluster.up(A).await?;
    Ok((network, cluster))
}

async fn start_single(
    context: &Context,
    executable: &Path,
    options: Options,
) -> Result<(Network, Cluster)> {
    let network = Network::start(context)?;
    network.add_replicas(options.sites)?;
    Ok((network, Cluster::start_executable(context, executable, 1, options).await?))
}
