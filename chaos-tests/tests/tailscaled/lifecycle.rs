//! Changes of a node between its first login and its deletion.

use std::time::Duration;

use anyhow::{Result, ensure};
use hydrascale_kit::clients::Tailscaled;
use hydrascale_kit::cluster::Options;
use hydrascale_kit::program::Program;
use hydrascale_kit::{Context, wait};

use crate::tailscaled::tailnet::Tailnet;

/// Time limit for the deletion of an ephemeral node: its inactivity timeout and the grace periods.
const DELETION_LIMIT: Duration = Duration::from_secs(120);

pub(crate) async fn expiry(context: Context) -> Result<()> {
    let mut tailnet = Tailnet::start(&context).await?;
    let server = tailnet.join("server", "").await?;
    let laptop = tailnet.join("laptop", "").await?;
    let id = laptop.id().await?;
    tailnet.administer(&format!("nodes expire -i {id}")).await?;
    laptop.expect_status("NeedsLogin").await?;
    server.expect_status("\"Expired\": true").await?;

    let leader = tailnet.cluster.leader().await?;
    tailnet.cluster.kill(leader).await?;
    tailnet
        .administer(&format!("nodes expire -i {id} -e 2099-01-01T00:00:00Z"))
        .await?;
    laptop.expect_status("2099-01-01").await?;
    server.reach("laptop").await?;

    // After a logout the client keeps the relay that a peer had before, so that relay must work
    // (findings/tailscale-relogin-stale-relay.sh).
    tailnet.cluster.up(leader).await?;
    laptop.run("logout").await?;
    let key = tailnet.create_key("--user alice").await?;
    laptop.up(&format!("--reset --auth-key={key}")).await?;
    ensure!(laptop.id().await? == id, "the same user got another node");
    laptop.reach("server").await
}

pub(crate) async fn rename_and_move(context: Context) -> Result<()> {
    let mut tailnet = Tailnet::start(&context).await?;
    let server = tailnet.join("server", "").await?;
    let laptop = tailnet.join("laptop", "").await?;
    let (id, address) = (laptop.id().await?, laptop.run("ip -4").await?);
    tailnet
        .administer(&format!("nodes rename -i {id} spare"))
        .await?;
    server.resolve("spare.tail.test", &address).await?;

    tailnet.kill_leader().await?;
    tailnet.administer("users create bob").await?;
    tailnet
        .administer(&format!("nodes move -i {id} -u bob"))
        .await?;
    for client in [&server, &laptop] {
        client.expect(&format!("whois {address}"), "bob").await?;
    }
    let laptop = laptop.restart(Program::Tailscale).await?;
    laptop.reach("server").await?;
    laptop.expect("switch --list", "bob").await?;
    laptop.resolve("spare.tail.test", &address).await
}

pub(crate) async fn profiles(context: Context) -> Result<()> {
    let mut tailnet = Tailnet::start(&context).await?;
    let key = tailnet.cluster.create_auth_key("bob").await?;
    // Before the server chooses its home relay: after a switch within one tailnet, 1.80 keeps
    // sending to a peer's former home, although its netmap has the new one.
    tailnet.kill_leader().await?;
    let _server = tailnet.join("server", "").await?;
    let options = tailnet.client("laptop");
    let laptop = tailnet.join_with(Program::Tailscale, &options, "").await?;
    let first = laptop.run("ip -4").await?;
    let url = options.control_url;
    laptop
        .run(&format!(
            "login --login-server={url} --hostname=laptop --auth-key={key}"
        ))
        .await?;
    let second = laptop.expect("ip -4", "100.").await?;
    ensure!(first != second, "both profiles have the address {first}");

    for (user, address) in [("alice", first), ("bob", second)] {
        laptop.run(&format!("switch {user}")).await?;
        laptop.expect("ip -4", &address).await?;
        laptop.reach("server").await?;
    }
    Ok(())
}

pub(crate) async fn ephemeral(context: Context) -> Result<()> {
    let options = Options {
        blocks: "node:\n  ephemeral:\n    inactivity_timeout: 66s\n",
        ..Options::default()
    };
    let mut tailnet = Tailnet::start_with(&context, options).await?;
    let server = tailnet.join("server", "").await?;
    let finished = join_ephemeral(&mut tailnet, "finished").await?;
    let crashed = join_ephemeral(&mut tailnet, "crashed").await?;
    server.reach("crashed").await?;
    drop(crashed);
    finished.run("logout").await?;
    tailnet.kill_leader().await?;
    wait_deleted(&server, "finished").await?;
    server.expect("status", "crashed").await?;
    wait_deleted(&server, "crashed").await
}

async fn join_ephemeral(tailnet: &mut Tailnet, hostname: &str) -> Result<Tailscaled> {
    let mut options = tailnet.client(hostname);
    options.auth_key = tailnet.create_key("--user alice --ephemeral").await?;
    tailnet.join_with(Program::Tailscale, &options, "").await
}

async fn wait_deleted(viewer: &Tailscaled, peer: &str) -> Result<()> {
    let is_gone = async || {
        // Each look starts a process.
        tokio::time::sleep(Duration::from_secs(1)).await;
        viewer
            .run("status")
            .await
            .ok()
            .filter(|peers| !peers.contains(peer))
    };
    wait::until(&format!("{peer} is deleted"), DELETION_LIMIT, is_gone)
        .await
        .map(drop)
}
