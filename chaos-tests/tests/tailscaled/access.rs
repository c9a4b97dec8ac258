//! Clients have the access that the policy gives, also after restarts.

use std::time::Duration;

use anyhow::{Result, ensure};
use hydrascale_kit::Context;
use hydrascale_kit::program::{Program, is_tailscale_at_least};
use hydrascale_kit::wait::until;
use serde_json::json;

use crate::tailscaled::routes::{GREETING, Host, approve, join};
use crate::tailscaled::tailnet::Tailnet;

const TIMEOUT: Duration = Duration::from_secs(60);

pub(crate) async fn exit_nodes(context: Context) -> Result<()> {
    let mut tailnet = Tailnet::start(&context).await?;
    let policy = |dst: &str, via: &[&str]| {
        json!({
            "tagOwners": {"tag:exit": ["alice@"]},
            "autoApprovers": {"exitNode": ["tag:exit"]},
            "ipsets": {"ipset:net": ["add autogroup:internet", "remove 203.0.113.128/25"]},
            "grants": [{"src": ["autogroup:member"], "dst": [dst], "via": via, "ip": ["*"]}],
        })
    };
    tailnet.set_policy(&policy("autogroup:internet", &["tag:exit"])).await?;
    let (laptop, user) = join(&mut tailnet, "laptop", "").await?;
    let open = Host::start("203.0.113.17", user).await?;
    let removed = Host::start("203.0.113.217", user).await?;
    let flags = "--advertise-exit-node --advertise-tags=tag:exit";
    let first = tailnet.join("first", flags).await?;
    let _second = tailnet.join("second", flags).await?;
    for name in ["second", "first"] {
        laptop.expect("exit-node list", name).await?;
        laptop.run(&format!("set --exit-node={name}")).await?;
        laptop.expect(&removed.connect, GREETING).await?;
    }

    context.step("the selected exit node restarts");
    let _first = first.restart(Program::Tailscale).await?;
    laptop.expect(&open.connect, GREETING).await?;

    context.step("a range is removed from the internet");
    tailnet.set_policy(&policy("ipset:net", &[])).await?;
    let is_closed = async || removed.is_hidden_from(&laptop).await.ok();
    until("the range is closed", TIMEOUT, is_closed).await?;
    laptop.expect(&open.connect, GREETING).await?;
    laptop.expect("exit-node list", "second").await.map(drop)
}

pub(crate) async fn stored_filter(context: Context) -> Result<()> {
    const SUBNET: &str = "10.80.0.0/24";
    if !is_tailscale_at_least(98) {
        context.step("NOT APPLICABLE: clients before 1.98 do not store their netmap");
        return Ok(());
    }
    let mut tailnet = Tailnet::start(&context).await?;
    let (laptop, user) = join(&mut tailnet, "laptop", "--accept-routes").await?;
    let open = Host::start("10.80.0.7", user).await?;
    let closed = Host::start("10.80.0.8", user).await?;
    let policy = |hosts: &[&Host]| {
        let grant = |host: &&Host| {
            let port = host.connect.rsplit(' ').next();
            json!({"src": ["alice@"], "dst": [SUBNET], "ip": [port]})
        };
        json!({"grants": Vec::from_iter(hosts.iter().map(grant))})
    };
    tailnet.set_policy(&policy(&[&open, &closed])).await?;
    let router = tailnet.join("router", &format!("--advertise-routes={SUBNET}")).await?;
    approve(&mut tailnet, &router, SUBNET).await?;
    laptop.expect(&closed.connect, GREETING).await?;

    tailnet.set_policy(&policy(&[&open])).await?;
    let is_closed = async || closed.is_hidden_from(&laptop).await.ok();
    until("the port is closed", TIMEOUT, is_closed).await?;
    let _relays = tailnet.without_balancer();
    let _router = router.restart(Program::Tailscale).await?;
    laptop.reach("router").await?;
    laptop.expect(&open.connect, GREETING).await?;
    let is_closed = closed.is_hidden_from(&laptop).await.is_ok();
    ensure!(is_closed, "the restarted client enforces the older filter");
    Ok(())
}
