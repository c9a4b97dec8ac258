//! Outgoing requests through tinyproxy, with a password and a private certificate authority.

use std::fs;

use anyhow::{Result, ensure};
use hydrascale_kit::Context;
use hydrascale_kit::cluster::{Cluster, Options};
use hydrascale_kit::log::Mark;
use hydrascale_kit::network::address::{PEER_PORT, replica_ip};
use hydrascale_kit::process::Process;
use hydrascale_kit::program::Program;
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::net::TcpListener;
use tokio::process::Command;
use tokio::time::timeout;

use super::STEP_LIMIT;
use super::traces::acceptor;

/// Settings of the proxy. The scenario has its own network, so the port is free.
const SETTINGS: &str = "Listen 127.0.0.1\nPort 3128\nBasicAuth user hunter2\nLogLevel Info\n";
const PROXY: &str = "http://user:hunter2@127.0.0.1:3128";
const BLOCKS: &str = "webhooks:
  allowed_networks: [10.99.0.0/16]
  proxy_resolved_hosts: [listed.invalid]
otlp: {endpoint: 'https://traces.invalid'}
oidc: {issuer: 'https://sso.invalid', client_id: test, client_secret: test, only_start_if_oidc_is_available: false}
";

pub(super) async fn outgoing_requests(context: Context) -> Result<()> {
    let proxy = start_proxy(&context).await?;
    let tls = acceptor(context.scratch(), &replica_ip(0).to_string(), b"http/1.1")?;
    let variables = &[("HTTPS_PROXY", PROXY), ("HTTP_PROXY", PROXY), ("NO_PROXY", "other.invalid")];
    let options = Options { blocks: BLOCKS, variables, ..Options::default() };
    let mut cluster = Cluster::start_with(&context, 3, options).await?;

    context.step("a webhook arrives");
    let listener = TcpListener::bind((replica_ip(0), 0)).await?;
    let endpoint = listener.local_addr()?.to_string();
    for host in ["unknown.invalid", "listed.invalid", endpoint.as_str()] {
        cluster.retry_command(0, &["webhooks", "create", &format!("https://{host}/hook")]).await?;
    }
    cluster.create_auth_key("alice").await?;
    let (tcp, _) = timeout(STEP_LIMIT, listener.accept()).await??;
    let line = BufReader::new(tls.accept(tcp).await?).lines().next_line().await?;
    ensure!(line.as_deref() == Some("POST /hook HTTP/1.1"), "{line:?}");

    context.step("the command line calls a replica");
    let replica = cluster.replica(0)?.client_address().to_string();
    let output = Command::new(Program::Server.path())
        .args(["users", "list"])
        .envs(variables.iter().copied())
        .env("HEADSCALE_CLI_ADDRESS", format!("http://{replica}"))
        .env("HEADSCALE_CLI_API_KEY", cluster.create_api_key().await?)
        .output()
        .await?;
    ensure!(String::from_utf8_lossy(&output.stdout).contains("alice"), "{output:?}");

    for target in ["listed.invalid", "traces.invalid", "sso.invalid", &endpoint, &replica] {
        wait_for(&proxy, &format!("CONNECT {target}")).await?;
    }
    for text in ["unknown.invalid", &format!(":{PEER_PORT} ")] {
        let lines = proxy.log().lines_since(Mark::START, |line| line.contains(text));
        ensure!(lines.is_empty(), "the proxy was asked for {text}");
    }
    for replica in cluster.replicas() {
        let leaks = replica.count_lines(Mark::START, |line| line.contains("hunter2"));
        ensure!(leaks == 0, "the password was logged");
    }
    cluster.check_alive()
}

async fn start_proxy(context: &Context) -> Result<Process> {
    let settings = context.scratch().join("tinyproxy.conf");
    fs::write(&settings, SETTINGS)?;
    let mut command = Command::new(Program::Tinyproxy.path());
    command.args(["-d", "-c"]).arg(settings);
    let proxy = Process::start("tinyproxy", command, &context.scratch().join("tinyproxy.log"))?;
    wait_for(&proxy, "Accepting connections").await?;
    Ok(proxy)
}

async fn wait_for(proxy: &Process, text: &str) -> Result<()> {
    proxy.log().wait_for(text, Mark::START, STEP_LIMIT, |line| line.contains(text)).await.map(drop)
}
