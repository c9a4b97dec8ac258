//! `how-to/log-connections.md`: an agent from the package, under its unit.

use anyhow::{Result, ensure};
use hydrascale_kit::{Context, wait};

use super::LINK_PROGRAM;
use super::hosts::{Hosts, STEP_LIMIT};
use super::reader::Reader;

const START_CLIENT: &str =
    "tailscaled --no-logs-no-support &>/var/log/tailscaled.log & echo $! >/run/tailscaled.pid";
/// What a reboot does, in the order of the unit, apart from the connections in the kernel.
const REBOOT: &str = "
    kill $(cat /run/tailscaled.pid)
    while tailscale status &>/dev/null || ip link show tailscale0 &>/dev/null; do sleep 0.1; done
    systemctl stop hydrascale-agent
    nft flush ruleset
    echo another-boot >/run/boot_id
    mount --bind /run/boot_id /proc/sys/kernel/random/boot_id
    systemctl start hydrascale-agent";

pub(super) async fn follow(context: Context) -> Result<()> {
    let hosts = Hosts::start(&context, &["laptop", "db"]).await?;
    hosts.run("laptop", LINK_PROGRAM).await?;
    for host in ["laptop", "db"] {
        hosts.run(host, START_CLIENT).await?;
        let answers = async || hosts.run(host, "tailscale status --json").await;
        wait::until_ok("tailscaled answers", STEP_LIMIT, answers).await?;
    }
    let mut reader = Reader::open(&context, "deploy/docs/how-to/log-connections.md", hosts)?;
    reader.finish().await?;

    let hosts = &reader.hosts;
    let ask = async |line: &str| {
        hosts.run("laptop", &format!("hydrascale -c /tmp/demo/cli.yaml {line}")).await
    };
    let complete_since = "connections status -o json | grep completeSince";
    let before = ask(complete_since).await?;
    hosts.run("db", REBOOT).await?;
    hosts.run("db", START_CLIENT).await?;
    let connect = "curl --max-time 1 http://$(tailscale ip -4 db):9000 || [ $? = 7 ]";
    wait::until_ok("the agent reports after a reboot", STEP_LIMIT, async || {
        hosts.run("laptop", connect).await?;
        ask("connections list --to tag:db | grep tcp:9000").await
    })
    .await?;
    let after = ask(complete_since).await?;
    ensure!(after == before, "the reboot has left a gap: {before} {after}");
    Ok(())
}
