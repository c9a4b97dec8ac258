//! Address pools, and the messages to users about their client and its key.

use std::fs;
use std::time::Duration;

use anyhow::{Result, ensure};
use hydrascale_kit::clients::Tailscaled;
use hydrascale_kit::cluster::Options;
use hydrascale_kit::process::Signal;
use hydrascale_kit::program::Program;
use hydrascale_kit::{Context, wait};
use serde_json::json;

use crate::tailscaled::tailnet::Tailnet;

const LIMIT: Duration = Duration::from_secs(60);
/// Every client is below the recommended release, and every key with an expiry expires soon.
const NODE: &str = "node: {expiry_warning: 36500d, client_version: {recommended: 99.0.0}}";

pub(crate) async fn pools_and_messages(context: Context) -> Result<()> {
    let options = Options { blocks: NODE, ..Options::default() };
    let mut tailnet = Tailnet::start_with(&context, options).await?;
    let pools = ["100.81.0.7/32", "100.82.0.7/32"];
    let policy = json!({"nodeAttrs": [{"target": ["alice@"], "ipPool": pools}]});
    tailnet.set_policy(&policy).await?;
    let server = tailnet.join("server", "").await?;
    server.expect("ip -4", "100.81.0.7").await?;
    tailnet.kill_leader().await?;
    let laptop = tailnet.join("laptop", "").await?;
    laptop.expect("ip -4", "100.82.0.7").await?;
    refused(&mut tailnet, "phone", "100.82.0.7/32 is full").await?;

    let id = server.id().await?;
    let line = format!("nodes set-ip -i {id} 100.64.9.9");
    tailnet.administer(&line).await?;
    server.expect("ip -4", "100.64.9.9").await?;
    laptop.resolve("server.tail.test", "100.64.9.9").await?;
    laptop.reach("server").await?;

    server.expect("status", "recommends Tailscale 99.0.0").await?;
    let line = format!("nodes expire -i {id} -e 2099-01-01T00:00:00Z");
    tailnet.administer(&line).await?;
    server.expect("status", "expires at 2099-01-01").await?;
    require_update(&mut tailnet, &server).await?;
    laptop.reach("server").await
}

/// Raises the minimum release above all clients by a reload.
async fn require_update(tailnet: &mut Tailnet, running: &Tailscaled) -> Result<()> {
    for (_, replica) in tailnet.cluster.running() {
        let file = replica.dir().join("config.yaml");
        let text = fs::read_to_string(&file)?.replace("recommended:", "minimum:");
        fs::write(file, text)?;
        replica.signal(Signal::Hangup).await?;
    }
    running.expect("status", "requires Tailscale 99.0.0").await?;
    refused(tailnet, "tablet", "update it to 99.0.0").await?;
    for (index, _) in tailnet.cluster.running() {
        let is_listed = async || {
            let status = tailnet.cluster.status(index).await.ok()?;
            let warnings = status["warnings"].to_string();
            warnings.contains("in the last day: tablet (1.").then_some(())
        };
        wait::until("the status names the refused client", LIMIT, is_listed).await?;
    }
    Ok(())
}

/// Starts a client whose login must fail with this text.
async fn refused(tailnet: &mut Tailnet, hostname: &str, text: &str) -> Result<()> {
    let options = tailnet.client(hostname);
    let joined = tailnet.join_with(Program::Tailscale, &options, "").await;
    let error = format!("{:?}", joined.err());
    ensure!(error.contains(text), "{hostname} was not refused: {error}");
    tailnet.balancer.route_to(|_| true).await
}
