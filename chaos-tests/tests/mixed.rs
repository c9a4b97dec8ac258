//! A cluster whose first replica runs another executable than the other two, such as the one for
//! arm64. Everything that one replica writes for another crosses in both directions.
//!
//! `make test-processors` sets `HYDRASCALE_FIRST_BIN`. Without it the scenario is reported as skipped.

use std::time::Duration;

use anyhow::{Result, ensure};
use hydrascale_kit::cluster::{Cluster, Options};
use hydrascale_kit::program::{FIRST_SERVER, Program};
use hydrascale_kit::rest::Rest;
use hydrascale_kit::tailnet::{Paths, Tailnet};
use hydrascale_kit::{Context, Group, Scenario, wait, web};
use serde_json::{Value, json};

const LIMIT: Duration = Duration::from_secs(600);
/// Time limit for a replica to catch up.
const EQUAL_LIMIT: Duration = Duration::from_secs(60);
/// Index of the replica with the other executable, and of one with the usual executable.
const OTHER: usize = 0;
const USUAL: usize = 1;
/// Log entries between two snapshots, and entries kept after one.
const SNAPSHOT_EVERY: u64 = 20;

pub(crate) fn group() -> Group {
    let scenario = Scenario::new(
        "clients, snapshots and backups cross between two executables",
        LIMIT,
        &[Program::Server, Program::Haproxy, Program::Tailscale],
        |context| Box::pin(cross(context)),
    );
    Group::new("mixed").release([scenario.with_input(FIRST_SERVER)])
}

async fn cross(context: Context) -> Result<()> {
    let options =
        Options { snapshot_every: Some(SNAPSHOT_EVERY), log_level: "info", ..Options::default() };
    let mut tailnet = Tailnet::start_with(&context, options).await?;
    tailnet.administer("tailnets create further").await?;
    tailnet.administer("users create bob --tailnet further").await?;
    let policy = json!({"grants": [{"src": ["alice@"], "dst": ["alice@"], "ip": ["*"]}]});
    tailnet.set_policy(&policy).await?;

    lead(&tailnet.cluster, OTHER).await?;
    tailnet.balancer.route_to(|index| index == OTHER).await?;
    web::serve().await?;
    let clients = tailnet.join_pair([("one", OTHER), ("two", USUAL)], Paths::Relayed).await?;
    ensure!(tailnet.cluster.leader().await? == OTHER, "the leader has changed");
    ensure!(tailnet.streams_at(OTHER).await? >= clients.len(), "a client is at another replica");
    context.step("official clients work through the other executable as leader");
    drop(clients);

    let mut cluster = tailnet.without_balancer();
    for (from, to) in [(OTHER, USUAL), (USUAL, OTHER)] {
        send_snapshot(&mut cluster, from, to).await?;
        context.step(&format!("replica {to} has installed a snapshot of replica {from}"));
    }
    // After the first restore, only the replica that has restored runs.
    for (from, to) in [(OTHER, USUAL), (USUAL, OTHER)] {
        restore_backup(&context, &mut cluster, from, to).await?;
        context.step(&format!("replica {to} has restored a backup of replica {from}"));
    }
    cluster.check_alive()
}

async fn lead(cluster: &Cluster, index: usize) -> Result<()> {
    let words = ["cluster", "transfer-leader", cluster.replica(index)?.name()];
    if cluster.leader().await? != index {
        cluster.retry_command(USUAL, &words).await?;
    }
    Ok(())
}

/// Lets a replica fall behind the log of the leader, and checks its digest after it has caught up.
async fn send_snapshot(cluster: &mut Cluster, from: usize, to: usize) -> Result<()> {
    lead(cluster, from).await?;
    let mut rest = Rest::new(cluster).await?;
    rest.servers = vec![cluster.replica(from)?.client_address()];
    cluster.kill(to).await?;
    let behind = cluster.status(from).await?["lastLogIndex"].as_u64();
    wait::until_ok("the leader has purged its log", EQUAL_LIMIT, async || {
        rest.ok("POST", "/apikey", json!({})).await?;
        ensure!(cluster.status(from).await?["purgedIndex"].as_u64() > behind, "not yet");
        Ok(())
    })
    .await?;
    cluster.up(to).await?;
    cluster.wait_equal(EQUAL_LIMIT).await?;
    let installed =
        cluster.replica(to)?.metric("hydrascale_raft_snapshots_installed_total").await?;
    ensure!(installed > 0.0, "replica {to} has caught up without a snapshot");
    ensure!(cluster.leader().await? == from, "the leader has changed");
    Ok(())
}

async fn restore_backup(
    context: &Context,
    cluster: &mut Cluster,
    from: usize,
    to: usize,
) -> Result<()> {
    let file = context.scratch().join(format!("{from}.backup"));
    let words = ["backup", "create", &file.to_string_lossy()];
    cluster.retry_command(from, &words).await?;
    let before = contents(cluster, from).await?;
    for index in Vec::from_iter(cluster.running().map(|(index, _)| index)) {
        cluster.kill(index).await?;
    }
    cluster.restore(to, &file).await?;
    let after = contents(cluster, to).await?;
    ensure!(before == after, "{before:?} was restored as {after:?}");
    Ok(())
}

/// Returns the records of both tailnets that do not change by themselves.
async fn contents(cluster: &Cluster, index: usize) -> Result<Vec<Value>> {
    let mut contents = Vec::new();
    for line in ["users list", "users list --tailnet further", "preauthkeys list", "policy history"]
    {
        contents.push(cluster.retry_command(index, &Vec::from_iter(line.split(' '))).await?);
    }
    let listing = cluster.retry_command(index, &["nodes", "list"]).await?;
    let nodes = listing.as_array().into_iter().flatten();
    contents.extend(nodes.map(|node| json!([node["id"], node["nodeKey"], node["ipAddresses"]])));
    Ok(contents)
}
