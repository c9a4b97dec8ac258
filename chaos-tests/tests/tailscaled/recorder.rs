//! `hydrascale recorder`: real SSH sessions between clients in TUN mode reach the archive.

pub(super) mod load;
pub(crate) mod site;

use std::fs;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use hydrascale_kit::network::netns;
use hydrascale_kit::process::Signal;
use hydrascale_kit::ssh::line_with;
use hydrascale_kit::{Context, wait};
use serde_json::Value;

use self::site::{LIMIT, Recorder, Shell, Site, expect_exit};

/// Four times as long as a client waits for an acknowledgement.
const IDLE: Duration = Duration::from_mins(2);

/// The second recorder is in userspace mode, as in a container.
pub(super) async fn failover(context: Context) -> Result<()> {
    let mut site = Site::start(&context).await?;
    let mut recorders = [site.recorder("one", true).await?, site.recorder("two", false).await?];
    record_and_play(&mut site).await?;
    kill_one(&context, &mut site, &mut recorders).await?;
    stop_one(&context, &mut site, &mut recorders).await?;

    context.step("the disks are full");
    recorders[1].process.terminate(LIMIT).await?;
    for recorder in &mut recorders {
        netns::mount_small(&recorder.spool(), 64)?;
        recorder.restart()?;
    }
    for recorder in &recorders {
        recorder.expect_health("disk is full, so new sessions are refused").await?;
    }
    line_with(&site.open_shell("refused")?.process, "must be recorded").await?;
    site.expect_audit("ssh.record", "the recorder's disk is full").await
}

pub(super) async fn idle_session(context: Context) -> Result<()> {
    let mut site = Site::start(&context).await?;
    let mut recorders = [site.recorder("one", true).await?, site.recorder("two", true).await?];
    let mut shell = site.open_shell("idle")?;
    shell.print("before").await?;
    context.step("the session is idle, and the leader is killed");
    site.tailnet.kill_leader().await?;
    // The claim is about this time.
    tokio::time::sleep(IDLE).await;
    shell.print("after").await?;
    shell.exit().await?;
    site.expect_recording("idle", "complete", &["before", "after"]).await?;
    kill_one(&context, &mut site, &mut recorders).await?;
    stop_one(&context, &mut site, &mut recorders).await
}

async fn record_and_play(site: &mut Site) -> Result<()> {
    let found = site.record("first").await?;
    for (pointer, expected) in [
        ("/source/user", "alice"),
        ("/source/node", "laptop"),
        ("/server/node", "server"),
        ("/localUser", "deploy"),
    ] {
        ensure!(found.pointer(pointer).is_some_and(|value| value == expected), "{found}");
    }
    for (flags, count) in [
        ("--user alice --server tag:server --local-user deploy --since 1h", 1),
        ("--server laptop", 0),
        ("--local-user root", 0),
    ] {
        let listed = site.tailnet.administer(&format!("sessions list {flags}")).await?;
        ensure!(listed.as_array().map(Vec::len) == Some(count), "{flags}: {listed}");
    }
    site.expect_audit("ssh.archive", found["sha256"].as_str().context("no hash")?).await?;
    site.expect_audit("recording.play", found["id"].as_str().context("no ID")?).await?;
    let failures = site.tailnet.administer("audit list --action ssh.record").await?;
    ensure!(!failures.to_string().contains("ssh.record"), "{failures}");
    Ok(())
}

async fn kill_one(context: &Context, site: &mut Site, recorders: &mut [Recorder; 2]) -> Result<()> {
    context.step("a recorder is killed");
    let mut shell = open_at_first(site, recorders, "killed").await?;
    let [first, other] = recorders;
    first.expect_on_disk("killed-opened").await?;
    first.process.kill().await?;
    expect_exit(&mut shell.process).await?;
    expect_at(&site.record("next").await?, other)?;
    first.restart()?;
    expect_at(&site.expect_recording("killed", "interrupted", &["opened"]).await?, first)?;
    first.expect_health("ok").await
}

/// Leaves the first recorder stopped.
async fn stop_one(context: &Context, site: &mut Site, recorders: &mut [Recorder; 2]) -> Result<()> {
    context.step("a recorder is stopped");
    let mut shell = open_at_first(site, recorders, "drained").await?;
    let [first, other] = recorders;
    first.process.signal(Signal::Term).await?;
    first.expect_health("stopping").await?;
    expect_at(&site.record("meanwhile").await?, other)?;
    shell.print("later").await?;
    shell.exit().await?;
    ensure!(expect_exit(&mut first.process).await?.success(), "the recorder has failed");
    ensure!(fs::read_dir(first.spool().join("pending"))?.count() == 0, "an upload is left");
    expect_at(&site.expect_recording("drained", "complete", &["opened", "later"]).await?, first)
}

/// Opens a session, and puts the recorder that has it first.
async fn open_at_first(site: &Site, recorders: &mut [Recorder; 2], name: &str) -> Result<Shell> {
    let mut shell = site.open_shell(name)?;
    shell.print("opened").await?;
    let index = wait::until_ok("one recorder has the session", LIMIT, async || {
        let mut open = Vec::new();
        for recorder in &*recorders {
            open.push(recorder.metric("open_sessions").await?);
        }
        ensure!(open.iter().sum::<f64>() == 1.0, "{open:?}");
        Ok(usize::from(open[0] == 0.0))
    })
    .await?;
    recorders.swap(0, index);
    Ok(shell)
}

fn expect_at(recording: &Value, recorder: &Recorder) -> Result<()> {
    ensure!(recording["recorder"] == recorder.name(), "not from {}: {recording}", recorder.name());
    Ok(())
}
