//! Changes of a node between its first login and its deletion.

use std::time::Duration;

use anyhow::{Result, ensure};
use hydrascale_kit::clients::Tailscaled;
use hydrascale_kit::cluster::{Options, Skew};
use hydrascale_kit::program::Program;
use hydrascale_kit::{Context, wait};

use crate::tailscaled::tailnet::Tailnet;

/// Time limit for the deletion of an ephemeral node: its inactivity timeout and the grace periods.
const DELETION_LIMIT: Duration = Duration::from_secs(120);
const DAY_MS: i64 = 86_400_000;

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
    tailnet.administer(&format!("nodes expire -i {id} -e 2099-01-01T00:00:00Z")).await?;
    laptop.expect_status("2099-01-01").await?;
    server.reach("laptop").await?;

    // After a logout and a login, client 1.102.5 keeps sending to the relay that a peer had before,
    // although its netmap has the new one. So that relay must work.
    tailnet.cluster.up(leader).await?;
    // A check from before the start can still fail, and HAProxy then closes the new connections.
    tailnet.balancer.wait_checked().await?;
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
    let id = laptop.id().await?;
    let address = laptop.run("ip -4").await?;
    tailnet.administer(&format!("nodes rename -i {id} spare")).await?;
    server.resolve("spare.tail.test", &address).await?;

    tailnet.kill_leader().await?;
    tailnet.administer("users create bob").await?;
    tailnet.administer(&format!("nodes move -i {id} -u bob")).await?;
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
    laptop.run(&format!("login --login-server={url} --hostname=laptop --auth-key={key}")).await?;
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

pub(crate) async fn replaced_pod(context: Context) -> Result<()> {
    let options =
        Options { blocks: "node:\n  ephemeral:\n    reuse_names: true\n", ..Options::default() };
    let mut tailnet = Tailnet::start_with(&context, options).await?;
    let server = tailnet.join("server", "").await?;
    // Each client needs its own host name here; all three give the label `pod`.
    let first = join_ephemeral(&mut tailnet, "pod").await?;
    let second = join_ephemeral(&mut tailnet, "pod.lan").await?;
    let address = second.run("ip -4").await?;
    server.resolve("pod-1.tail.test", &address).await?;

    context.step("the first pod crashes");
    drop(first);
    second.expect_status("\"DNSName\": \"pod-2.tail.test.\"").await?;
    server.resolve("pod.tail.test", &address).await?;

    context.step("the second pod logs out, and another replica leads");
    let third = join_ephemeral(&mut tailnet, "pod.local").await?;
    tailnet.kill_leader().await?;
    second.run("logout").await?;
    let address = third.run("ip -4").await?;
    server.resolve("pod.tail.test", &address).await?;
    third.resolve("pod.tail.test", &address).await
}

pub(crate) async fn prune(context: Context) -> Result<()> {
    let options = Options { own_clock: true, ..Options::default() };
    let mut tailnet = Tailnet::start_with(&context, options).await?;
    let server = tailnet.join("server", "").await?;
    let lost = tailnet.join("lost", "").await?;
    server.reach("lost").await?;
    drop(lost);
    let is_offline = async || {
        let nodes = tailnet.administer("nodes list").await.ok()?;
        (nodes[1]["name"] == "lost" && nodes[1]["online"] != true).then_some(())
    };
    wait::until("the node is offline", DELETION_LIMIT, is_offline).await?;

    context.step("all clocks leap by three days");
    for index in 0..tailnet.cluster.size() {
        let replica = tailnet.cluster.replica(index)?;
        replica.set_clock(Skew::step(3 * DAY_MS))?;
    }
    let trusting = "nodes prune --not-seen 2d --trust-last-seen";
    let words = Vec::from_iter(trusting.split(' ').chain(["--dry-run"]));
    // The replicas notice the leap at different moments, and any of them can get the next commands.
    for index in 0..tailnet.cluster.size() {
        let looks_absent = async || {
            let listed = tailnet.cluster.retry_command(index, &words).await.ok()?;
            listed.get(0).map(drop)
        };
        wait::until("a node looks absent", DELETION_LIMIT, looks_absent).await?;
    }
    let answer = tailnet.administer("nodes prune --not-seen 2d --force").await?;
    ensure!(answer["deleted"].get(0).is_none(), "the leap has counted: {answer}");
    tailnet.administer(&format!("{trusting} --force")).await?;
    wait_deleted(&server, "lost").await?;
    let nodes = tailnet.administer("nodes list").await?;
    ensure!(nodes[0]["name"] == "server", "a connected node is gone: {nodes}");
    Ok(())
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
        viewer.run("status").await.ok().filter(|peers| !peers.contains(peer))
    };
    wait::until(&format!("{peer} is deleted"), DELETION_LIMIT, is_gone).await.map(drop)
}
