//! Logs at the default level, while a replica is dead and during a normal restart.

use std::time::Duration;

use anyhow::{Result, ensure};
use hydrascale_kit::Context;
use hydrascale_kit::cluster::{Cluster, Options};
use hydrascale_kit::log::{Log, Mark};
use tokio::time::sleep;

use crate::faults::checks::{EFFECT_LIMIT, follower};

const LOST: &str = "replica unreachable";
const STILL_LOST: &str = "replica still unreachable";
const BACK: &str = "replica reachable again";
/// Number of other lines that the loss of a replica may cause, for example about its relay.
const OTHER_LINES_MAX: usize = 3;
/// Settings of the test configuration about which a replica warns at its start.
const TEST_SETTINGS: [&str; 2] = ["insecure_for_tests", "noise.private_key_path"];

pub(crate) async fn dead_short(context: Context) -> Result<()> {
    dead(&context, Duration::from_secs(12), 0).await
}

pub(crate) async fn dead_long(context: Context) -> Result<()> {
    dead(&context, Duration::from_secs(140), 2).await
}

/// Keeps a follower dead for `duration`, in which each other replica must log `reminders` reminders.
async fn dead(context: &Context, duration: Duration, reminders: usize) -> Result<()> {
    let mut cluster = Cluster::start_with(context, 3, Options::PRODUCTION).await?;
    let victim = follower(&cluster).await?;
    cluster.wait_equal(EFFECT_LIMIT).await?;
    let mut others = Vec::new();
    for (_, replica) in cluster.running().filter(|(index, _)| *index != victim) {
        let log = replica.log()?.clone();
        others.push((log.mark(), log));
    }
    cluster.kill(victim).await?;
    sleep(duration).await;
    for (mark, log) in &others {
        let count = lines(log, *mark, &[""]).len();
        let path = log.path().display();
        context.measured(&format!("log lines in {duration:?} with a dead replica"), count);
        ensure!(count <= 1 + reminders + OTHER_LINES_MAX, "{count} lines: see {path}");
    }

    cluster.up(victim).await?;
    for (mark, log) in &others {
        let is_back = |line: &str| line.contains(BACK);
        log.wait_for("the return is logged", *mark, EFFECT_LIMIT, is_back).await?;
        for (text, expected) in [(LOST, 1), (STILL_LOST, reminders), (BACK, 1)] {
            let found = lines(log, *mark, &[text]);
            ensure!(found.len() == expected, "expected {expected} lines with {text:?}: {found:#?}");
        }
    }
    Ok(())
}

pub(crate) async fn restart(context: Context) -> Result<()> {
    let mut cluster = Cluster::start_with(&context, 3, Options::PRODUCTION).await?;
    let mut logs = Vec::new();
    for replica in cluster.replicas() {
        logs.push(replica.log()?.clone());
    }
    for index in [follower(&cluster).await?, cluster.leader().await?] {
        cluster.terminate(index).await?;
        cluster.up(index).await?;
        logs.push(cluster.replica(index)?.log()?.clone());
        cluster.wait_equal(EFFECT_LIMIT).await?;
    }
    let mut found = Vec::new();
    for log in &logs {
        let mut lines = lines(log, Mark::START, &["WARN", "ERROR"]);
        lines.retain(|line| !TEST_SETTINGS.iter().any(|setting| line.contains(setting)));
        found.extend(lines.iter().map(|line| format!("{}: {line}", log.path().display())));
    }
    ensure!(found.is_empty(), "{} warnings and errors:\n{}", found.len(), found.join("\n"));
    Ok(())
}

/// Returns the lines after `mark` that contain one of `texts`.
fn lines(log: &Log, mark: Mark, texts: &[&str]) -> Vec<String> {
    let lines = log.lines_since(mark, |line| texts.iter().any(|text| line.contains(text)));
    lines.iter().map(|line| line.text.to_string()).collect()
}
