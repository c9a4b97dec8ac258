//! The two ways from version 0.1.0 to this one: through the previous release without downtime, or
//! by the conversion of a data directory.
//!
//! The environment variable `HYDRASCALE_FIRST_RELEASE` contains the path of version 0.1.0.

use std::env;
use std::path::PathBuf;

use anyhow::{Context as _, Result, ensure};
use hydrascale_kit::cluster::{Cluster, Options};
use hydrascale_kit::program::Program;
use hydrascale_kit::tailnet::{Paths, Tailnet};
use hydrascale_kit::{Context, Scenario, web};
use hydrascale_raft::FEATURE_LEVELS;
use serde_json::json;
use tokio::process::Command;

use super::peer::{self, Peer};
use super::writes::Writes;
use super::{A, B, C, LIMIT, PREDECESSOR, SETTLE_LIMIT, lead};

const FIRST_RELEASE: &str = "HYDRASCALE_FIRST_RELEASE";
/// The log stays complete, from the entry that created the cluster at its first feature level.
const MANUAL: &str = "\n  auto_upgrade: false";

pub(super) fn scenarios() -> [Scenario; 2] {
    [
        Scenario::new(
            "a cluster that began on 0.1.0 takes new replicas during and after its upgrade",
            LIMIT,
            &[Program::Server],
            |context| Box::pin(upgrade_twice(context)),
        ),
        Scenario::new(
            "the upgrade of a killed cluster of 0.1.0 by conversion keeps its writes and clients",
            LIMIT,
            &[Program::Server, Program::Haproxy, Program::Tailscale],
            |context| Box::pin(convert(context)),
        ),
    ]
    .map(|scenario| scenario.with_input(FIRST_RELEASE))
}

fn executable(variable: &str) -> Result<PathBuf> {
    env::var_os(variable).map(PathBuf::from).with_context(|| format!("{variable} is not set"))
}

async fn upgrade_twice(context: Context) -> Result<()> {
    let options = Options { cluster_lines: MANUAL, ..Options::default() };
    let mut cluster =
        Cluster::start_executable(&context, &executable(FIRST_RELEASE)?, 3, options).await?;
    let policy = context.scratch().join("policy.json");
    std::fs::write(&policy, "{}")?;
    cluster.replica(A)?.command(&["policy", "set", "--file", &policy.to_string_lossy()]).await?;
    cluster.create_auth_key("alice").await?;
    let writes = Writes::start(&cluster).await?;
    for index in [A, B, C] {
        stop(&mut cluster, index).await?;
        cluster.set_executable(index, &executable(PREDECESSOR)?)?;
        cluster.up(index).await?;
    }
    check_refused_until_finalized(&cluster).await?;
    cluster.finalize_upgrade(A).await?;
    context.step("the previous release runs at its own feature level");

    upgrade(&mut cluster, A).await?;
    join_beside_an_old_leader(&mut cluster).await?;
    context.step("a replica has joined during the upgrade");
    for index in [B, C] {
        upgrade(&mut cluster, index).await?;
    }
    let level = cluster.finalize_upgrade(A).await?;
    ensure!(level == u64::from(FEATURE_LEVELS.max), "the feature level is {level}");
    lead(&cluster, B).await?;
    cluster.grow().await?;
    context.step("a replica has joined after the upgrade");
    writes.wait_for_enough().await?;
    writes.finish(&context, &cluster).await?;
    compare_states(&cluster).await?;
    cluster.check_alive()
}

async fn stop(cluster: &mut Cluster, index: usize) -> Result<()> {
    cluster.wait_restartable(index).await?;
    cluster.terminate(index).await
}

async fn upgrade(cluster: &mut Cluster, index: usize) -> Result<()> {
    stop(cluster, index).await?;
    cluster.upgrade_executable(index)?;
    cluster.up(index).await.map(drop)
}

/// Runs the check of this version on a host where the previous release still runs.
async fn check_refused_until_finalized(cluster: &Cluster) -> Result<()> {
    let config = cluster.replica(A)?.dir().join("config.yaml");
    for words in [&["cluster", "upgrade", "check"][..], &["configtest"]] {
        let mut command = Command::new(Program::Server.path());
        let output = command.args(words).arg("--config").arg(&config).output().await?;
        let said = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
        ensure!(
            !output.status.success() && said.contains("cluster upgrade finalize`"),
            "{words:?} accepts a cluster that is not finalized: {said}"
        );
    }
    Ok(())
}

/// The old leader offers a log that the new replica cannot apply, so that replica must wait.
async fn join_beside_an_old_leader(cluster: &mut Cluster) -> Result<()> {
    lead(cluster, B).await?;
    let made = cluster.replica(B)?.command(&["cluster", "join-token", "create"]).await?;
    let index = cluster.begin_join(made["joinToken"].as_str().context("no join token")?)?;
    cluster
        .replica(index)?
        .log()?
        .wait_for(
            "the new replica refuses the old log",
            hydrascale_kit::log::Mark::START,
            SETTLE_LIMIT,
            |line| line.contains("waiting for an upgraded leader"),
        )
        .await?;
    lead(cluster, A).await?;
    cluster.wait_ready(index).await?;
    cluster.wait_voters(A, 4, SETTLE_LIMIT).await
}

async fn compare_states(cluster: &Cluster) -> Result<()> {
    let peers = Peer::connect_all(cluster).await?;
    peer::compare_digests(&peers, peers[A].identify(0).await?.applied_index).await
}

async fn convert(context: Context) -> Result<()> {
    let first = executable(FIRST_RELEASE)?;
    let mut tailnet = Tailnet::start_executable(&context, &first, Options::default()).await?;
    let policy = json!({"grants": [{"src": ["alice@"], "dst": ["alice@"], "ip": ["*"]}]});
    tailnet.set_policy(&policy).await?;
    web::serve().await?;
    let [one, two] = tailnet.join_pair([("one", A), ("two", C)], Paths::Relayed).await?;
    let cluster = &mut tailnet.cluster;
    lead(cluster, A).await?;
    let writes = Writes::start(cluster).await?;
    writes.wait_for_enough().await?;

    // The leader has the newest log, and dies last.
    cluster.kill(B).await?;
    cluster.upgrade_executable(B)?;
    cluster.start_expecting_exit(B, |line| line.contains("cluster convert`")).await?;
    let early = cluster.replica(B)?.command(&["cluster", "convert"]).await;
    let error = early.err().context("a replica was converted beside its running cluster")?;
    ensure!(error.to_string().contains("stop all replicas first"), "{error}");
    for index in [C, A] {
        cluster.kill(index).await?;
        cluster.upgrade_executable(index)?;
    }
    cluster.replica(A)?.command(&["cluster", "convert"]).await?;
    cluster.up(A).await?;
    for index in [B, C] {
        cluster.rejoin(index).await?;
    }
    context.step("the converted replica runs, and the others have joined it");

    writes.finish(&context, cluster).await?;
    compare_states(cluster).await?;
    let three = tailnet.join("three", "").await?;
    for client in [&one, &two] {
        client.route(three.hostname()).reach().await?;
        client.check_registered_once()?;
    }
    tailnet.check_alive()
}
