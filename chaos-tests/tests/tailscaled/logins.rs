//! Ways into the tailnet, and changes of a client that is in it.

use anyhow::{Context as _, Result, ensure};
use hydrascale_kit::Context;
use hydrascale_kit::clients::Tailscaled;
use hydrascale_kit::cluster::Options;
use hydrascale_kit::program::Program;
use serde_json::json;

use crate::tailscaled::tailnet::Tailnet;

pub(crate) async fn join(context: Context) -> Result<()> {
    let mut tailnet = Tailnet::start(&context).await?;
    let desktop = tailnet.join("desktop", "").await?;

    let mut options = tailnet.client("server");
    options.auth_key = tailnet.create_key("--tags tag:web").await?;
    let server = tailnet.join_with(Program::Tailscale, &options, "").await?;
    server.expect("status --json --peers=false", "tag:web").await?;

    let laptop = Tailscaled::start(Program::Tailscale, &tailnet.client("laptop")).await?;
    let approve = async {
        laptop.expect_status("/register/").await?;
        let status = laptop.status().await?;
        let url = status["AuthURL"].as_str().unwrap_or_default();
        let (_, id) = url.rsplit_once('/').context("there is no login page")?;
        tailnet.kill_leader().await?;
        tailnet.administer(&format!("auth register --auth-id {id} --user alice")).await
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

pub(crate) async fn another_owner(context: Context) -> Result<()> {
    let mut tailnet = Tailnet::start(&context).await?;
    let policy = json!({"tagOwners": {"tag:blue": [], "tag:green": []}});
    tailnet.set_policy(&policy).await?;
    let mut options = tailnet.client("router");
    options.auth_key = tailnet.create_key("--tags tag:blue").await?;
    let router = tailnet.join_with(Program::Tailscale, &options, "").await?;
    let id = router.id().await?;
    let approve = format!("nodes approve-routes -i {id} --routes 10.7.0.0/16");
    let log_in = |key: &str, flags: &str| format!("--reset --auth-key={key} {flags}");

    tailnet.administer(&approve).await?;
    router.up(&log_in(&options.auth_key, "")).await?;
    expect_node(&mut tailnet, &["tag:blue"], &["10.7.0.0/16"]).await?;
    let green = tailnet.create_key("--tags tag:green").await?;
    router.up(&log_in(&green, "--force-reauth")).await?;
    expect_node(&mut tailnet, &["tag:green"], &[]).await?;

    tailnet.administer(&format!("nodes tag -i {id} --tags tag:blue,tag:green")).await?;
    let single_use = tailnet.create_key("--tags tag:green").await?;
    router.up(&log_in(&single_use, "--force-reauth")).await?;
    expect_node(&mut tailnet, &["tag:green"], &[]).await?;

    tailnet.administer(&approve).await?;
    let address = router.run("ip -4").await?;
    tailnet.administer(&format!("nodes expire -i {id}")).await?;
    let member = tailnet.create_key("--reusable --user alice").await?;
    let flags = log_in(&member, "--force-reauth --advertise-tags=tag:green");
    let refusal = router.up(&flags).await.err().context("a member kept the tag")?;
    ensure!(refusal.to_string().contains("tagOwners"), "{refusal}");
    // The daemon repeats a refused login, and the next `tailscale up` can report that refusal as its
    // own, although its login may succeed.
    let flags = log_in(&member, "--force-reauth");
    if router.up(&flags).await.is_err() {
        router.up(&flags).await?;
    }
    let new_address = expect_node(&mut tailnet, &[], &[]).await?;
    ensure!(new_address != address.trim(), "a member kept the address");
    router.expect("ip -4", &new_address).await?;

    let blue = tailnet.create_key("--tags tag:blue").await?;
    router.up(&log_in(&blue, "--force-reauth")).await?;
    tailnet.administer(&approve).await?;
    router.run("logout").await?;
    router.up(&log_in(&tailnet.client("router").auth_key, "")).await?;
    let last_address = expect_node(&mut tailnet, &[], &[]).await?;
    ensure!(last_address == new_address, "a logout cost the address");
    Ok(())
}

/// Checks the tags and the approved routes of the only node, and returns its IPv4 address.
async fn expect_node(tailnet: &mut Tailnet, tags: &[&str], routes: &[&str]) -> Result<String> {
    let nodes = tailnet.administer("nodes list").await?;
    let list = |name: &str| nodes[0][name].as_array().cloned().unwrap_or_default();
    ensure!(nodes[1].is_null(), "{nodes}");
    ensure!(list("tags") == tags && list("approvedRoutes") == routes, "{nodes}");
    let address = nodes[0]["ipAddresses"][0].as_str();
    Ok(address.context("the node has no address")?.to_owned())
}

pub(crate) async fn upgrade(context: Context) -> Result<()> {
    let options = Options { trusted_relays: true, ..Options::default() };
    let mut tailnet = Tailnet::start_with(&context, options).await?;
    let options = tailnet.client("laptop");
    let laptop = tailnet.join_with(Program::TailscaleOldest, &options, "").await?;
    let addresses = laptop.run("ip").await?;
    // The first client joins through the first replica.
    tailnet.cluster.kill(0).await?;
    tailnet.cluster.leader().await?;
    let _server = tailnet.join("server", "").await?;
    laptop.reach("server").await?;

    let laptop = laptop.restart(Program::Tailscale).await?;
    laptop.reach("server").await?;
    ensure!(laptop.run("ip").await? == addresses, "the addresses have changed");
    Ok(())
}
