//! A node registers after a backup, which is then restored.

use std::time::Instant;

use anyhow::{Context as _, Result, ensure};
use hydrascale_kit::Context;
use hydrascale_kit::clients::Tailscaled;
use hydrascale_kit::cluster::Options;
use hydrascale_kit::tailnet::Tailnet;
use serde_json::Value;

use crate::frozen::observe::{reach_each_other, until};

pub(crate) async fn lost_node(context: Context) -> Result<()> {
    let mut tailnet = Tailnet::start_with(&context, Options::PRODUCTION).await?;
    let file = context.scratch().join("tailnet.backup");
    let create = format!("backup create {}", file.display());
    tailnet.administer(&create).await?;
    let first = tailnet.join("first", "").await?;
    let lost = identifiers(&first).await?;

    for index in 0..tailnet.cluster.size() {
        tailnet.cluster.kill(index).await?;
    }
    tailnet.cluster.restore(0, &file).await?;
    let restored = Instant::now();
    let second = tailnet.join("second", "").await?;
    let new = identifiers(&second).await?;
    let is_reused = new.iter().any(|id| lost.contains(id));
    ensure!(!is_reused, "the lost node had {lost:?}, the new one {new:?}");

    first.expect_state("NeedsLogin").await?;
    let figure = format!("{:.1?} after the restore", restored.elapsed());
    context.measured("the lost node needs a login", figure);
    let auth_key = tailnet.client("first").auth_key;
    first.up(&format!("--auth-key={auth_key}")).await?;
    let is_connected = async || reach_each_other(&first, &second).await;
    until("the nodes reach each other", is_connected).await?;
    tailnet.cluster.check_alive()
}

/// Returns the addresses and the id of the client's node.
async fn identifiers(client: &Tailscaled) -> Result<Vec<Value>> {
    let status = client.status().await?;
    let addresses = status["Self"]["TailscaleIPs"].as_array();
    let mut all = addresses.context("the node has no addresses")?.clone();
    all.push(client.id().await?.into());
    Ok(all)
}
