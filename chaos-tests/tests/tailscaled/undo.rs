//! A script deletes all nodes and opens the policy, and one command undoes both.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use hydrascale_kit::clients::Tailscaled;
use hydrascale_kit::cluster::{Options, Tls};
use hydrascale_kit::fleet::{self, Fleet, Plan, Policy, Start};
use hydrascale_kit::program::Program;
use hydrascale_kit::rest::Rest;
use hydrascale_kit::tailnet::Tailnet;
use hydrascale_kit::{Context, wait};
use serde_json::{Value, json};

const OFFICIAL_CLIENTS: usize = 3;
/// Number of requests that the script sends at a time.
const PARALLEL_REQUESTS: usize = 16;
const STEP_LIMIT: Duration = Duration::from_secs(60);
/// Time for which simulated clients retry. The first deleted one must outlast the whole script.
const RETRY_LIMIT: Duration = Duration::from_secs(600);

pub(crate) async fn few_nodes(context: Context) -> Result<()> {
    Box::pin(delete_and_undo(&context, 30)).await
}

pub(crate) async fn many_nodes(context: Context) -> Result<()> {
    Box::pin(delete_and_undo(&context, 1000)).await
}

async fn delete_and_undo(context: &Context, size: usize) -> Result<()> {
    let options = Options { tls: Tls::Replicas, ..Options::default() };
    let mut tailnet = Tailnet::start_with(context, options).await?;
    let plan = fleet::prepare(&tailnet.cluster, Policy::Isolated, size - OFFICIAL_CLIENTS).await?;
    let mut fleet = Fleet::new(Plan { limit: RETRY_LIMIT, ..plan }).await?;
    fleet.connect(Start { reconnects: true, ..Start::default() }).await;
    let simulated = fleet.nodes().await?;
    fleet.converge().await?;
    // The server sends nothing by itself, so it is reachable only if it returns to its home relay.
    let server = Tailscaled::join(&tailnet.client("server").relay_only()?).await?;
    let mut laptop = tailnet.join("laptop", "").await?;
    let stolen = tailnet.join("stolen", "").await?;
    let address = server.run("ip -4").await?;
    laptop.reach(&address).await?;
    let script = Rest::with_tls(&tailnet.cluster).await?;
    let policy = script.ok("GET", "/policy", json!({})).await?;

    context.step("the script runs, and a device is stolen");
    delete_all(&script).await?;
    script.ok("PUT", "/policy", json!({ "policy": "{}" })).await?;
    for client in [&server, &laptop, &stolen] {
        wait_logged_out(client).await?;
        let relays = client.derp_map().await?;
        ensure!(relays.is_null(), "a deleted client still has relays to dial: {relays}");
    }
    laptop = laptop.restart(Program::Tailscale).await?;
    laptop.expect_status("/register/").await?;
    tailnet.administer("nodes delete --stolen stolen").await?;

    context.step("one command undoes the script");
    let begin = Instant::now();
    let prefix = script.key.split('-').nth(2).context("the key has no prefix")?;
    tailnet.administer(&format!("undo --actor {prefix} --since 1h")).await?;
    laptop.reach(&address).await?;
    context.measured("traffic after the undo", format!("{:.1?}", begin.elapsed()));
    fleet.converge_with(&[simulated]).await?;
    context.measured("all netmaps after the undo", format!("{:.1?}", begin.elapsed()));

    ensure!(script.ok("GET", "/policy", json!({})).await?["policy"] == policy["policy"]);
    let restored = nodes(&script).await?;
    ensure!(restored.len() == size - 1, "{} nodes have returned", restored.len());
    ensure!(restored.iter().all(|node| node["givenName"] != "stolen"));
    ensure!(
        !stolen.ping(address.trim(), Duration::from_secs(1)).await,
        "the stolen device has access"
    );
    stolen.expect_state("NeedsLogin").await?;
    server.check_registered_once()
}

async fn nodes(rest: &Rest) -> Result<Vec<Value>> {
    Ok(serde_json::from_value(rest.ok("GET", "/node", json!({})).await?["nodes"].take())?)
}

async fn delete_all(rest: &Rest) -> Result<()> {
    let delete = async |node: Value| {
        let path = format!("/node/{}", node["id"].as_str().context("a node has no id")?);
        // An election can leave the outcome of a request unknown.
        wait::until_ok("the node is deleted", STEP_LIMIT, async || {
            let (status, response) = rest.call("DELETE", &path, None).await?;
            ensure!(matches!(status, 200 | 404), "{response}");
            Ok(())
        })
        .await
    };
    stream::iter(nodes(rest).await?)
        .map(delete)
        .buffer_unordered(PARALLEL_REQUESTS)
        .try_collect()
        .await
}

/// Waits for the logout of an unknown node, which follows the deletion and has no peers or relays.
async fn wait_logged_out(client: &Tailscaled) -> Result<()> {
    wait::until_ok("the client is logged out", STEP_LIMIT, async || {
        let status = client.status().await?;
        ensure!(status["BackendState"] == "NeedsLogin" && status["Self"]["ID"] == "", "{status}");
        Ok(())
    })
    .await
}
