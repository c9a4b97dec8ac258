//! The sealing key file is overwritten on all hosts.

use std::fs;
use std::time::Duration;

use anyhow::Result;
use hydrascale_kit::cluster::Options;
use hydrascale_kit::process::Signal;
use hydrascale_kit::{Context, wait};
use hydrascale_raft::SealingKeys;

use crate::faults::checks::run;
use crate::tailscaled::tailnet::Tailnet;

const LIMIT: Duration = Duration::from_secs(60);
const ONLINE: &str = "\"Online\": true";

pub(crate) async fn reseal(context: Context) -> Result<()> {
    let mut tailnet = start_sealed(&context).await?;
    let laptop = tailnet.join("laptop", "").await?;
    overwrite_key(&context)?;

    context.step("one replica restarts and exits, and another stops");
    let cluster = &mut tailnet.cluster;
    cluster.terminate(2).await?;
    cluster.start_expecting_exit(2, |line| line.contains("rotate-sealing-key")).await?;
    cluster.kill(1).await?;

    context.step("the last replica reseals");
    let log = cluster.replica(0)?.log()?.clone();
    let mark = log.mark();
    cluster.replica(0)?.signal(Signal::Hangup).await?;
    log.wait_for("the reload", mark, LIMIT, |line| line.contains("is only in memory")).await?;
    cluster.start_replica(1)?;
    let rotate = async || run(cluster, 0, "cluster rotate-sealing-key").await;
    wait::until_ok("the secrets are resealed", LIMIT, rotate).await?;
    cluster.wait_ready(1).await?;
    cluster.up(2).await?;
    cluster.terminate(0).await?;
    cluster.up(0).await?;

    let _phone = tailnet.join("phone", "").await?;
    laptop.reach("phone").await
}

pub(crate) async fn restore(context: Context) -> Result<()> {
    let mut tailnet = start_sealed(&context).await?;
    let laptop = tailnet.join("laptop", "").await?;
    let file = context.scratch().join("tailnet.backup");
    tailnet.administer(&format!("backup create {}", file.display())).await?;
    let cluster = &mut tailnet.cluster;
    for index in 0..cluster.size() {
        cluster.kill(index).await?;
    }
    overwrite_key(&context)?;

    cluster.replica(0)?.wipe()?;
    run(cluster, 0, &format!("backup restore {} --generate-new-keys", file.display())).await?;
    cluster.up(0).await?;
    tailnet.balancer.route_to(|index| index == 0).await?;
    laptop.restart_without_netmap().await?.expect_status(ONLINE).await.map(drop)
}

async fn start_sealed(context: &Context) -> Result<Tailnet> {
    overwrite_key(context)?;
    let cluster_lines = "\n  sealing_key_file: ../sealing.key";
    Tailnet::start_with(context, Options { cluster_lines, ..Options::default() }).await
}

/// Replaces the key file that all replicas share with one that has only a new key.
fn overwrite_key(context: &Context) -> Result<()> {
    let new = context.scratch().join("new.key");
    SealingKeys::add_to_file(&new)?;
    Ok(fs::rename(new, context.scratch().join("sealing.key"))?)
}
