//! Tailscale SSH, with OpenSSH as the client.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use hydrascale_kit::network::netns;
use hydrascale_kit::process::Signal;
use hydrascale_kit::program::Program;
use hydrascale_kit::ssh::{OUTPUT, has_run, line_with, log_in};
use hydrascale_kit::{Context, wait};
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::TcpListener;

use crate::tailscaled::tailnet::Tailnet;

const LIMIT: Duration = Duration::from_secs(60);
const KUBERNETES: &str = "tailscale.com/cap/kubernetes";

pub(crate) async fn logins(context: Context) -> Result<()> {
    let mut tailnet = Tailnet::start(&context).await?;
    let laptop = tailnet.join("laptop", "").await?;
    let options = tailnet.client("server");
    let server = tailnet.join_with(Program::Tailscale, &options, "--ssh").await?;
    netns::add_account("deploy", options.user, server.home())?;
    allow(&mut tailnet, "accept", &[]).await?;
    server.expect("debug netmap", "deploy").await?;
    laptop.reach("server").await?;
    let output = line_with(&log_in(&laptop)?, OUTPUT).await?;
    ensure!(output.contains("[test] and []"), "acceptEnv: {output}");

    let mut options = tailnet.client("recorder");
    options.auth_key = tailnet.create_key("--tags tag:recorder").await?;
    let _recorder = tailnet.join_with(Program::Tailscale, &options, "").await?;
    allow(&mut tailnet, "check", &["tag:recorder"]).await?;
    server.expect("debug netmap", "holdAndDelegate").await?;
    server.reach("recorder").await?;
    let login = log_in(&laptop)?;
    let link = line_with(&login, "/auth/").await?;
    let (_, id) = link.rsplit_once('/').context("the link has no id")?;
    tailnet.kill_leader().await?;
    ensure!(!has_run(&login), "the login did not wait for its check");
    let recorder = TcpListener::bind("127.0.0.1:80").await?;
    tailnet.administer(&format!("auth approve --auth-id {id}")).await?;
    let (_upload, _) = tokio::try_join!(record(recorder), line_with(&login, OUTPUT))?;

    // The approval is still valid, but the recorder no longer listens.
    let login = log_in(&laptop)?;
    line_with(&login, "record").await?;
    ensure!(!has_run(&login), "the login ran without its recorder");
    wait::until_ok("the audit log has the refusal", LIMIT, async || {
        let records = tailnet.administer("audit list --action ssh.record").await?;
        ensure!(records.to_string().contains("was refused"), "{records}");
        Ok(())
    })
    .await
}

pub(crate) async fn offline_recorders(context: Context) -> Result<()> {
    let mut tailnet = Tailnet::start(&context).await?;
    let policy = json!({
        "tagOwners": {"tag:recorder": ["alice@"]},
        "grants": [{
            "src": ["alice@"], "dst": ["alice@"], "ip": ["22"],
            "app": {KUBERNETES: [{"recorder": ["tag:recorder"]}]},
        }],
        "ssh": [{
            "action": "accept", "src": ["alice@"], "dst": ["autogroup:self"], "users": ["deploy"],
            "recorder": ["tag:recorder"], "enforceRecorder": true,
        }],
    });
    tailnet.set_policy(&policy).await?;
    let laptop = tailnet.join("laptop", "").await?;
    let server = tailnet.join("server", "--ssh").await?;
    netns::add_account("deploy", server.user(), server.home())?;
    let flag = "--advertise-tags=tag:recorder";
    for name in ["one", "two", "three"] {
        let dead = tailnet.join(name, flag).await?;
        dead.process().signal(Signal::Kill).await?;
    }
    let recorder = tailnet.join("recorder", flag).await?;
    let address = format!("{}:80", recorder.run("ip -4").await?.trim());

    // The proxy of the Kubernetes API looks up its capability in the same way.
    let whois = format!("whois --json {}", laptop.run("ip -4").await?);
    wait::until_ok("the online recorder is the first one", LIMIT, async || {
        let caller: Value = server.run(&whois).await?.parse()?;
        let recorders = &caller["CapMap"][KUBERNETES][0]["recorderAddrs"];
        ensure!(recorders[0] == address, "{recorders}");
        Ok(())
    })
    .await?;
    laptop.reach("server").await?;
    server.reach("recorder").await?;
    let listener = TcpListener::bind("127.0.0.1:80").await?;
    let login = log_in(&laptop)?;
    let (_upload, _) = tokio::try_join!(record(listener), line_with(&login, OUTPUT))?;
    Ok(())
}

async fn allow(tailnet: &mut Tailnet, action: &str, recorders: &[&str]) -> Result<()> {
    let policy = json!({
        "tagOwners": {"tag:recorder": []},
        "acls": [{"action": "accept", "src": ["alice@"], "dst": ["autogroup:self:22"]}],
        "ssh": [{
            "action": action, "src": ["alice@"], "dst": ["autogroup:self"], "users": ["deploy"],
            "acceptEnv": ["STAGE"],
            "recorder": recorders, "enforceRecorder": !recorders.is_empty(),
        }],
    });
    tailnet.set_policy(&policy).await
}

/// Accepts uploads of recordings until one contains [`OUTPUT`]. Returns its connection, whose end
/// would end the login.
async fn record(listener: TcpListener) -> Result<impl Send> {
    loop {
        let mut lines = BufReader::new(listener.accept().await?.0).lines();
        // The client tries HTTP/2 first.
        if !lines.next_line().await?.is_some_and(|line| line.starts_with("POST /record")) {
            continue;
        }
        lines.get_mut().write_all(b"HTTP/1.1 100 Continue\r\n\r\n").await?;
        while let Some(line) = lines.next_line().await? {
            if line.contains(OUTPUT) {
                return Ok(lines);
            }
        }
    }
}
