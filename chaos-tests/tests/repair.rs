//! Damaged, wiped and dead replicas that the cluster replaces without an operator.

mod day;

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use hydrascale_kit::cluster::{Cluster, Exit, Options};
use hydrascale_kit::program::Program;
use hydrascale_kit::{Context, Group, scenarios};

use crate::faults::checks::{EFFECT_LIMIT, run, wait_metric, wait_warning};

const LIMIT: Duration = Duration::from_secs(400);
const DAY_LIMIT: Duration = Duration::from_secs(3600);
const DAMAGES: &str = "hydrascale_raft_store_damages_total";

pub(crate) fn group() -> Group {
    Group::new("repair")
        .ci(scenarios! {
            LIMIT, &[Program::Server];
            "a deleted store, a damaged log, a wiped directory and a dead host need no command" => day::short,
            "a single replica reports damage to its backup and its store, and then exits with 78" => single,
        })
        .release(scenarios! {
            LIMIT, &[Program::Server];
            "with repairs off on one replica, a damaged one exits with 78 at every start" => turned_off,
            "a wiped replica of a bootstrapped cluster rejoins with the bootstrap secret" => bootstrapped,
            "a rolling restart without the volumes and another with them need no command" => unmounted,
        })
        .release(scenarios! {
            DAY_LIMIT, &[Program::Server];
            "slow: a day of damage, 30 random faults, needs no command and loses no write" => day::whole,
        })
}

/// Returns the largest file in `dir` whose name contains `part`.
fn file_in(dir: &Path, part: &str) -> Result<PathBuf> {
    let entries = fs::read_dir(dir)?.flatten();
    let named = entries.filter(|entry| entry.file_name().to_string_lossy().contains(part));
    let largest = named
        .max_by_key(|entry| entry.metadata().map_or(0, |metadata| metadata.len()))
        .with_context(|| format!("no {part} in {}", dir.display()))?;
    Ok(largest.path())
}

/// Flips one bit in place, at `place` modulo the length of the file.
fn flip(path: &Path, place: u64) -> Result<()> {
    use std::os::unix::fs::FileExt as _;

    let file = fs::File::options().read(true).write(true).open(path)?;
    if let Some(place) = place.checked_rem(file.metadata()?.len()) {
        let mut byte = [0];
        file.read_exact_at(&mut byte, place)?;
        file.write_all_at(&[byte[0] ^ 1], place)?;
    }
    Ok(())
}

async fn expect_refusal(cluster: &mut Cluster, index: usize, texts: &[&str]) -> Result<()> {
    cluster.start_replica(index)?;
    let exit = cluster.wait_exit(index, EFFECT_LIMIT).await?;
    exit.check(Exit::NEEDS_OPERATOR, texts).await
}

async fn single(context: Context) -> Result<()> {
    let options = Options {
        cluster_lines: "\n  verify_interval: 1s",
        blocks: "backup:\n  directory: backups\n",
        ..Options::default()
    };
    let mut cluster = Cluster::start_with(&context, 1, options).await?;
    let backups = cluster.replica(0)?.dir().join("backups");
    let data = cluster.replica(0)?.data();
    let written = "hydrascale_backups_written_total";
    wait_metric(&cluster, 0, written, |count| count == 1.0).await?;
    flip(&file_in(&backups, ".backup")?, 200)?;
    wait_warning(&cluster, 0, ".backup is damaged").await?;
    wait_metric(&cluster, 0, written, |count| count == 2.0).await?;

    let log = file_in(&data.join("db"), ".log")?;
    flip(&log, 100)?;
    wait_warning(&cluster, 0, "take a backup now").await?;
    wait_metric(&cluster, 0, DAMAGES, |count| count == 1.0).await?;
    run(&cluster, 0, "users create alice").await?;
    let backup = context.scratch().join("last.backup");
    run(&cluster, 0, &format!("backup create {}", backup.display())).await?;

    cluster.kill(0).await?;
    let damaged = fs::read(&log)?;
    expect_refusal(&mut cluster, 0, &["is damaged", "no other replica"]).await?;
    ensure!(fs::read(&log)? == damaged, "the refused start changed the log");
    expect_refusal(&mut cluster, 0, &["an earlier start"]).await?;
    cluster.restore(0, &backup).await?;
    let users = run(&cluster, 0, "users list").await?.to_string();
    ensure!(users.contains("alice"), "the backup lacks a user: {users}");
    Ok(())
}

async fn turned_off(context: Context) -> Result<()> {
    let mut cluster = Cluster::start(&context, 2).await?;
    cluster.grow_configured("\n  auto_repair: false").await?;
    cluster.create_auth_key("alice").await?;
    cluster.terminate(0).await?;
    fs::remove_file(file_in(&cluster.replica(0)?.data().join("db"), "MANIFEST")?)?;
    for _ in 0..2 {
        expect_refusal(&mut cluster, 0, &["MANIFEST", "cluster.auto_repair"]).await?;
    }
    Ok(())
}

async fn form_with_secret(context: &Context) -> Result<Cluster> {
    let mut cluster = Cluster::form(context, 3).await?;
    cluster.wait_voters(0, 3, EFFECT_LIMIT).await?;
    for index in 0..3 {
        cluster.terminate(index).await?;
        cluster.configure(index, "\n  rejoin_secret_file: ../bootstrap.key")?;
        cluster.up(index).await?;
    }
    Ok(cluster)
}

async fn bootstrapped(context: Context) -> Result<()> {
    let mut cluster = form_with_secret(&context).await?;
    // The creator of the cluster had no token. The other one has none at its second loss.
    for index in [0, 2, 2] {
        let old = cluster.id_of(index).await?;
        cluster.kill(index).await?;
        cluster.start_empty(index)?;
        cluster.wait_ready(index).await?;
        ensure!(cluster.id_of(index).await? != old, "the replica kept its id");
        cluster.wait_voters(index, 3, EFFECT_LIMIT).await?;
    }
    wait_warning(&cluster, 1, "uses within a day: 3").await?;
    cluster.wait_equal(EFFECT_LIMIT).await.map(drop)
}

async fn unmounted(context: Context) -> Result<()> {
    let mut cluster = form_with_secret(&context).await?;
    let mut volumes = Vec::new();
    for index in 0..3 {
        volumes.push(cluster.stop_and_copy(index).await?);
        cluster.start_empty(index)?;
        cluster.wait_ready(index).await?;
        cluster.wait_voters(index, 3, EFFECT_LIMIT).await?;
    }
    cluster.retry_command(0, &["users", "create", "alice"]).await?;
    for (index, volume) in volumes.iter().enumerate() {
        cluster.terminate(index).await?;
        cluster.put_back(volume).await?;
        cluster.up(index).await?;
        cluster.wait_voters(index, 3, EFFECT_LIMIT).await?;
        let kept = cluster.replica(index)?.data().join("damaged/db/CURRENT");
        ensure!(kept.exists(), "the data of the volume is gone");
    }
    let users = cluster.retry_command(0, &["users", "list"]).await?.to_string();
    ensure!(users.contains("alice"), "a change is lost: {users}");
    cluster.check_alive()
}
