//! The place of the leader on three continents.

use std::fs;
use std::time::Duration;

use anyhow::{Result, ensure};
use hydrascale_kit::cluster::{Cluster, Options};
use hydrascale_kit::network::sites::{A, C};
use hydrascale_kit::process::Signal;
use hydrascale_kit::program::Program;
use hydrascale_kit::regions::{Regions, Setup};
use hydrascale_kit::{Context, Scenario, scenarios, wait};

const LIMIT: Duration = Duration::from_secs(400);
/// Several times a probation that has doubled once.
const MOVE_LIMIT: Duration = Duration::from_secs(120);

pub(super) fn release() -> Vec<Scenario> {
    scenarios![LIMIT, &[Program::Server];
        "leadership returns to the fastest site after a crash" => returns_after_crash,
        "leadership follows the preferred zone while it has a healthy voter" => follows_zone,
    ]
}

async fn returns_after_crash(context: Context) -> Result<()> {
    let mut regions = Regions::start(&context).await?;
    regions.network.add_loss_and_jitter();
    let cluster = &mut regions.cluster;
    for crash in ["first", "second"] {
        cluster.kill(A).await?;
        cluster.retry_command(C, &["apikeys", "create"]).await?;
        cluster.up(A).await?;
        let took = wait_leader(cluster, A).await?;
        context.measured(&format!("return after the {crash} crash"), format!("{took:.1?}"));
    }
    cluster.check_alive()
}

async fn follows_zone(context: Context) -> Result<()> {
    let options = Options { cluster_lines: "\n  preferred_leader_zone: moon", ..Regions::OPTIONS };
    let mut regions = Regions::start_with(&context, Setup { options, ..Setup::default() }).await?;
    let cluster = &mut regions.cluster;
    wait_warning(cluster, "zone moon has no healthy voter").await?;
    context.step("an unknown zone causes a warning");

    for replica in cluster.replicas() {
        let path = replica.dir().join("config.yaml");
        fs::write(&path, fs::read_to_string(&path)?.replace("zone: moon", "zone: c"))?;
        replica.signal(Signal::Hangup).await?;
    }
    wait_leader(cluster, C).await?;
    let status = cluster.status(C).await?;
    ensure!(status["preferredLeaderZone"] == "c", "{status}");
    ensure!(!status["findings"].to_string().contains("leader_zone_unavailable"), "{status}");
    context.step("a reload moves the leader to the farthest site");

    cluster.retry_command(A, &["cluster", "drain", "c"]).await?;
    wait_warning(cluster, "zone c has no healthy voter").await?;
    cluster.retry_command(A, &["cluster", "transfer-leader", "b"]).await?;
    let term = cluster.term().await?;
    wait_leader(cluster, A).await?;
    ensure!(cluster.term().await? == term + 1, "leadership did not move directly");
    context.step("the fastest site leads while the preferred one is drained");

    cluster.retry_command(A, &["cluster", "undrain", "c"]).await?;
    wait_leader(cluster, C).await?;
    cluster.check_alive()
}

/// Waits until a replica leads, and returns the time that this took.
async fn wait_leader(cluster: &Cluster, index: usize) -> Result<Duration> {
    let leads = async || (cluster.status(index).await.ok()?["role"] == "leader").then_some(());
    Ok(wait::until(&format!("replica {index} leads"), MOVE_LIMIT, leads).await?.1)
}

async fn wait_warning(cluster: &Cluster, text: &str) -> Result<()> {
    let warns = async || {
        let warnings = cluster.status(A).await?["warnings"].to_string();
        ensure!(warnings.contains(text), "{warnings}");
        Ok(())
    };
    wait::until_ok(text, MOVE_LIMIT, warns).await
}
