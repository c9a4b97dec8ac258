//! `how-to/record-ssh-sessions.md`: a recorder from the package, under its unit.

use anyhow::{Context as _, Result};
use hydrascale_kit::{Context, wait};
use serde_json::Value;

use super::LINK_PROGRAM;
use super::hosts::{Hosts, STEP_LIMIT};
use super::reader::Reader;

const HOSTS: [&str; 3] = ["laptop", "db", "recorder"];
const LIST: &str = "hydrascale -c /tmp/demo/cli.yaml sessions list -o json";
/// Opens a session that lasts until `/tmp/done` exists on the server.
const OPEN_SESSION: &str = "
    tailscale ssh root@db 'echo open; until [ -e /tmp/done ]; do sleep 0.1; done; echo closed' \
        &>/tmp/session.log </dev/null &";
/// The package's script for upgrades, which does nothing without systemd.
const UPGRADE: &str = "mkdir -p /run/systemd/system && sh /opt/repository/deploy/package/restart";

pub(super) async fn follow(context: Context) -> Result<()> {
    let hosts = Hosts::start(&context, &HOSTS).await?;
    hosts.run("laptop", LINK_PROGRAM).await?;
    for host in HOSTS {
        hosts.run(host, "tailscaled --no-logs-no-support &>/var/log/tailscaled.log &").await?;
        succeed(&hosts, host, "tailscale status --json").await?;
    }
    let mut reader = Reader::open(&context, "deploy/docs/how-to/record-ssh-sessions.md", hosts)?;
    reader.follow_to("Play a session").await?;
    let listed: Value = reader.hosts.run("laptop", LIST).await?.parse()?;
    reader.values.insert("ID", listed[0]["id"].as_str().context("no session")?.to_owned());
    reader.follow_to("Find sessions that were not recorded").await?;

    context.step("the package is upgraded during a session");
    let hosts = &reader.hosts;
    hosts.run("laptop", OPEN_SESSION).await?;
    succeed(hosts, "laptop", "grep -x open /tmp/session.log").await?;
    hosts.run("recorder", UPGRADE).await?;
    succeed(hosts, "recorder", "grep 'when it is idle' /var/log/hydrascale-recorder*.log").await?;
    hosts.run("laptop", "tailscale ssh root@db true </dev/null").await?;
    hosts.run("db", "touch /tmp/done").await?;
    succeed(hosts, "laptop", "grep -x closed /tmp/session.log").await?;
    succeed(hosts, "recorder", "! systemctl is-active hydrascale-recorder").await?;
    hosts.run("laptop", &format!("[ $({LIST} | grep -c '\"complete\"') = 3 ]")).await?;
    // The substitute of systemd restarts nothing by itself.
    hosts.run("recorder", "systemctl start hydrascale-recorder").await?;
    reader.finish().await
}

/// Repeats a command until it succeeds.
async fn succeed(hosts: &Hosts, host: &str, command: &str) -> Result<()> {
    wait::until_ok(command, STEP_LIMIT, async || hosts.run(host, command).await).await?;
    Ok(())
}
