//! A disk that is empty, and one that fills up.

use std::fs::{self, File};
use std::io::{self, Read as _};
use std::path::Path;

use anyhow::{Context as _, Result, bail, ensure};
use hydrascale_kit::Context;
use hydrascale_kit::cluster::{Cluster, Exit, Options};
use tokio::process::Command;

use crate::faults::checks::{
    EFFECT_LIMIT, eventually, follower, items, member, replace, run, start_writes, text,
    wait_metric, wait_no_warning, wait_warning,
};

const REPLACE: &str = "cluster replace";
const MIB: u32 = 1 << 20;
pub(crate) const DISK_MIB: u32 = 256;
/// Free space between the limit for the warning (20 %) and the limit for the exit (1.25 %).
pub(crate) const LITTLE_MIB: u32 = 32;

pub(crate) async fn wiped(context: Context) -> Result<()> {
    let mut cluster = Cluster::start_with(&context, 3, Options::PRODUCTION).await?;
    // The configuration of the first replica names no join token.
    let wiped = 0;
    let other = 1;
    let id = cluster.id_of(wiped).await?;
    cluster.kill(wiped).await?;
    cluster.start_empty(wiped)?;
    let exit = cluster.wait_exit(wiped, EFFECT_LIMIT).await?;

    let made = cluster.retry_command(other, &["cluster", "join-token", "create"]).await?;
    let join = format!("cluster join {}", text(&made, "joinToken")?);
    let refusal = match run(&cluster, wiped, &join).await {
        Ok(joined) => bail!("the replica joined under the name of a member: {joined}"),
        Err(refusal) => refusal.to_string(),
    };
    ensure!(refusal.contains(REPLACE), "{refusal}");
    exit.line_with(REPLACE).await?;
    let tokens = run(&cluster, other, "cluster join-token list").await?;
    let unused = items(&tokens).iter().filter(|token| token["usedBy"].is_null());
    ensure!(unused.count() == 1, "the refused join used its token: {tokens}");
    replace(&mut cluster, other, wiped, &id).await
}

pub(crate) async fn full(context: Context) -> Result<()> {
    let options = Options { disk_mib: Some(DISK_MIB), ..Options::PRODUCTION };
    let mut cluster = Cluster::start_with(&context, 3, options).await?;
    let leader = cluster.leader().await?;
    let victim = follower(&cluster).await?;
    let filler = cluster.replica(victim)?.data().join("filler");
    let writer = start_writes(&cluster, leader, 0)?;

    fill(&filler, LITTLE_MIB).await?;
    let warned = check_warned(&cluster, leader, victim).await;
    cluster.wait_ready(victim).await?;
    fill(&filler, 0).await?;
    let exit = cluster.wait_exit(victim, EFFECT_LIMIT).await?;
    exit.check(Exit::DISK_FAILED, &["disk"]).await?;
    warned?;

    // The exit has freed the space of the write-ahead log.
    fill(&filler, 0).await?;
    cluster.start_replica(victim)?;
    let exit = cluster.wait_exit(victim, EFFECT_LIMIT).await?;
    let refused = exit.check(Exit::DISK_FAILED, &["disk"]).await;
    refused.context("start with a full disk")?;

    fs::remove_file(&filler)?;
    cluster.up(victim).await?;
    let failed = writer.finish().await?.failed();
    ensure!(failed == 0, "{failed} writes through the leader failed");
    wait_no_warning(&cluster, leader, "disk").await?;
    cluster.wait_equal(EFFECT_LIMIT).await.map(drop)
}

/// Checks that the status of another replica and the metrics show the little free space.
async fn check_warned(cluster: &Cluster, other: usize, victim: usize) -> Result<()> {
    wait_warning(cluster, other, "disk").await?;
    let is_little = |bytes: f64| bytes > 0.0 && bytes < f64::from(DISK_MIB / 5 * MIB);
    eventually(async || {
        let shown = member(cluster, other, victim).await?;
        ensure!(
            shown["diskFreeBytes"].as_f64().is_some_and(is_little),
            "wrong free space: {shown}"
        );
        Ok(())
    })
    .await?;
    wait_metric(cluster, victim, "hydrascale_disk_free_bytes", is_little).await?;
    let is_size = |bytes| bytes == f64::from(DISK_MIB * MIB);
    wait_metric(cluster, victim, "hydrascale_disk_size_bytes", is_size).await
}

/// Extends a file until its disk has `left_mib` of free space.
pub(crate) async fn fill(path: &Path, left_mib: u32) -> Result<()> {
    let mut file = File::options().create(true).append(true).open(path)?;
    let mut df = Command::new("df");
    let output = df.args(["--output=avail", "-B1"]).arg(path).output().await?;
    let output = String::from_utf8(output.stdout)?;
    let free: u64 = output.lines().last().context("no output of df")?.trim().parse()?;
    ensure!(free <= u64::from(DISK_MIB * MIB), "the data directory is not on a small disk");
    let mut zeros = io::repeat(0).take(free.saturating_sub(u64::from(left_mib * MIB)));
    match io::copy(&mut zeros, &mut file) {
        // The replica writes to the same disk.
        Err(error) if error.kind() == io::ErrorKind::StorageFull => Ok(()),
        done => Ok(done.map(drop)?),
    }
}
