//! Ways into the tailnet, and changes of a client that is in it.

use anyhow::{Context as _, Result, ensure};
use hydrascale_chaos_tests::Context;
use hydrascale_chaos_tests::clients::Tailscaled;
use hydrascale_chaos_tests::cluster::Options;
use hydrascale_chaos_tests::program::Program;

use crate::tailnet::Tailnet;

pub(crate) async fn join(context: Context) -> Result<()> {
    let mut tailnet = Tailnet::start(&context).await?;
    let desktop = tailnet.join("desktop", "").await?;

    let mut options = tailnet.client("server");
    options.auth_key = tailnet.create_key("--tags tag:web").await?;
    let server = tailnet.join_with(Program::Tailscale, &options, "").await?;
    server
        .expect("status --json --peers=false", "tag:web")
        .await?;

    let laptop = Tailscaled::start(Program::Tailscale, &tailnet.client("laptop")).await?;
    let approve = async {
        laptop.expect("status --json", "/register/").await?;
        let status = laptop.status().await?;
        let url = status["AuthURL"].as_str().unwrap_or_default();
        let (_, id) = url.rsplit_once('/').context("there is no login page")?;
        tailnet.kill_leader().await?;
        tailnet
            .administer(&format!("auth register --auth-id {id} --user alice"))
            .await
    };
    tokio::try_join!(laptop.up(""), approve)?;
    laptop.reach("server").await?;
    desktop.expect("ping laptop", "via 10.").await.map(drop)
}

pub(crate) async fn another_user(context: Context) -> Result<()> {
    let mut tailnet = Tailnet::start(&context).await?;
    let key = tailnet.cluster.create_auth_key("bob").await?;
    let server = tailnet.join("server", "").await?;
    let laptop = tailnet.join("laptop", "").await?;
    laptop.run("logout").await?;
    tailnet.kill_leader().await?;
    laptop.up(&format!("--reset --auth-key={key}")).await?;
    let address = laptop.run("ip -4").await?;
    server.expect(&format!("whois {address}"), "bob").await?;
    laptop.reach("server").await
}

pub(crate) async fn upgrade(context: Context) -> Result<()> {
    let options = Options {
        trusted_relays: true,
        ..Options::default()
    };
    let mut tailnet = Tailnet::start_with(&context, options).await?;
    let options = tailnet.client("laptop");
    let laptop = tailnet
        .join_with(Program::TailscaleOldest, &options, "")
        .await?;
    let addresses = laptop.run("ip").await?;
    // The first client joins through the first replica.
    tailnet.cluster.kill(0).await?;
    tailnet.cluster.leader().await?;
    let _server = tailnet.join("server", "").await?;
    laptop.reach("server").await?;

    let laptop = laptop.restart(Program::Tailscale).await?;
    laptop.reach("server").await?;
    ensure!(
        laptop.run("ip").await? == addresses,
        "the addresses have changed"
    );
    Ok(())
}
