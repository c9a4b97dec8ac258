//! Device approval, and the suspension of a user.

use anyhow::{Context as _, Result, ensure};
use hydrascale_kit::Context;
use hydrascale_kit::clients::Tailscaled;
use hydrascale_kit::program::Program;

use crate::tailscaled::tailnet::Tailnet;

pub(crate) async fn approval(context: Context) -> Result<()> {
    let mut tailnet = Tailnet::start(&context).await?;
    tailnet.administer("nodes approval on").await?;
    let mut options = tailnet.client("server");
    options.auth_key = tailnet.create_key("--user alice --preapproved").await?;
    let server = tailnet.join_with(Program::Tailscale, &options, "").await?;

    let options = tailnet.client("laptop");
    let laptop = Tailscaled::start(Program::Tailscale, &options).await?;
    let approve = async {
        laptop.expect_state("NeedsMachineAuth").await?;
        expect_cut_off(&laptop, &server).await?;
        tailnet.kill_leader().await?;
        let waiting = tailnet.administer("nodes list --waiting").await?;
        let id = waiting[0]["id"].as_str().context("no node waits")?;
        tailnet.administer(&format!("nodes approve -i {id}")).await
    };
    let flags = format!("--auth-key={}", options.auth_key);
    tokio::try_join!(laptop.up(&flags), approve)?;
    laptop.reach("server").await
}

pub(crate) async fn suspension(context: Context) -> Result<()> {
    let mut tailnet = Tailnet::start(&context).await?;
    let mut options = tailnet.client("server");
    options.auth_key = tailnet.cluster.create_auth_key("bob").await?;
    let server = tailnet.join_with(Program::Tailscale, &options, "").await?;
    let laptop = tailnet.join("laptop", "").await?;
    laptop.reach("server").await?;
    tailnet.administer("users suspend alice").await?;
    laptop.expect("status", "an administrator has suspended the account").await?;
    expect_cut_off(&laptop, &server).await?;
    let refusal = tailnet
        .join("phone", "")
        .await
        .err()
        .context("the key of a suspended user was accepted")?;
    ensure!(refusal.to_string().contains("suspended"), "{refusal}");

    tailnet.balancer.route_to(|_| true).await?;
    tailnet.kill_leader().await?;
    tailnet.administer("users restore alice").await?;
    laptop.expect_status("\"Running\"").await?;
    laptop.reach("server").await
}

async fn expect_cut_off(client: &Tailscaled, peer: &Tailscaled) -> Result<()> {
    for viewer in [client, peer] {
        viewer.expect_status("\"Peer\": null").await?;
    }
    Ok(())
}
