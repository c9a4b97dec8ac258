//! The commands of the README and of two guides, read from those files and run in their order.

mod headscale;
mod hosts;
mod reader;
mod text;

use std::fs;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use hydrascale_chaos_tests::pebble::{self, Settings};
use hydrascale_chaos_tests::program::Program::{
    Curl, Haproxy, Pebble, Postgres, Python, Server, Tailscale,
};
use hydrascale_chaos_tests::{Context, Group, certificate, scenarios, wait};
use serde_json::Value;

use self::hosts::{GATEWAY, Hosts, STEP_LIMIT};
use self::reader::Reader;

const LIMIT: Duration = Duration::from_secs(300);
const LETS_ENCRYPT: &str = "acme-v02.api.letsencrypt.org";
const LINK_PROGRAM: &str = "ln -s /opt/hydrascale /usr/bin/hydrascale";
const START_CLIENT: &str = "tailscaled --tun=userspace-networking &>/var/log/tailscaled.log &";

pub(crate) fn group() -> Group {
    Group::new("guides").parallel(scenarios![
        LIMIT, &[Server, Tailscale, Haproxy, Pebble, Postgres, Python, Curl];
        "README: the demo survives the printed commands" => readme,
        "FIRST-CLUSTER.md leads to three sealed replicas with a certificate" => first_cluster,
        "HEADSCALE.md leads from headscale to three replicas and back" => from_headscale,
    ])
}

async fn readme(context: Context) -> Result<()> {
    let hosts = Hosts::start(&context, &["laptop"]).await?;
    hosts.run("laptop", LINK_PROGRAM).await?;
    let mut reader = Reader::open(&context, "README.md", hosts)?;
    reader.finish().await?;
    let (_, log) = reader.history.first().context("no command has run")?;
    let printed = fs::read_to_string(log)?;
    let commands = reader.history.iter().map(|(command, _)| command);
    for command in commands.filter(|it| it.starts_with("hydrascale ")) {
        let line = format!("    /opt/{command}\n");
        ensure!(printed.contains(&line), "the demo does not print {line}");
    }
    let run = async |end: &str| {
        let line = printed.lines().find(|it| it.contains(end));
        let line = line.with_context(|| format!("the demo does not print {end}"))?;
        reader.hosts.run("laptop", line).await
    };
    // The commands stay valid for a second leader, and for a cluster without a majority.
    for (command, text) in [
        ("demo kill-leader", "The new leader is"),
        ("nodes list", "online"),
        ("demo console", "/console#/sign-in?once=hskey-api-"),
        ("demo kill-leader", "Too few replicas"),
        ("demo restart", ", r"),
        ("nodes list", "100.64.0.2"),
    ] {
        let output = run(command).await?;
        ensure!(output.contains(text), "`{command}` printed {output}");
    }
    let make = &mut reader.servers[0];
    let ctrl_c = format!("kill -INT -- -{}", make.id().context("make has ended")?);
    reader.hosts.run("laptop", &ctrl_c).await?;
    make.wait().await?;
    let nothing_left = "pgrep --full '^/opt/hydrascale' || ls /tmp";
    let left = reader.hosts.run("laptop", nothing_left).await?;
    let is_clients = |line: &str| line.starts_with(['a', 'b']);
    ensure!(left.lines().all(is_clients), "the demo has left {left}");
    Ok(())
}

async fn first_cluster(context: Context) -> Result<()> {
    let mut hosts = Hosts::start(&context, &["lb", "r1", "r2", "r3", "laptop"]).await?;
    hosts.point("hs.example.com", hosts::address("lb")?)?;
    let _authority = start_lets_encrypt(&context, &mut hosts).await?;
    hosts.run("laptop", START_CLIENT).await?;
    let mut reader = Reader::open(&context, "deploy/FIRST-CLUSTER.md", hosts)?;
    reader.finish().await?;
    expect_online(&reader.hosts, "r3").await?;
    let verify = "hydrascale backup create backup && hydrascale backup verify backup";
    let backup = reader.hosts.run("r3", verify).await?;
    ensure!(backup.contains("sealed under key"), "{backup}");
    Ok(())
}

/// Starts Pebble at the URL of Let's Encrypt, so that the guide's configuration needs no change.
async fn start_lets_encrypt(context: &Context, hosts: &mut Hosts) -> Result<pebble::Pebble> {
    let front = context.in_subfolder("authority")?;
    certificate::make(front.scratch(), LETS_ENCRYPT)?;
    let both = certificate::both(front.scratch());
    let rules = format!(
        "bind {GATEWAY}:443 ssl crt {}\n  http-request set-path /dir if {{ path /directory }}",
        both.display()
    );
    let mut authority = pebble::start(context, Settings::default()).await?;
    authority.intercept(&rules).await?;
    hosts.point(LETS_ENCRYPT, GATEWAY)?;
    let read = |it: &Context| fs::read_to_string(certificate::certificate(it.scratch()));
    hosts.trust(&(read(&front)? + &read(context)?))?;
    Ok(authority)
}

async fn from_headscale(context: Context) -> Result<()> {
    let names = ["lb", "r1", "r2", "r3", "laptop", "other"];
    let mut hosts = Hosts::start(&context, &names).await?;
    headscale::install(&mut hosts).await?;
    hosts.run("other", LINK_PROGRAM).await?;
    hosts.run("laptop", START_CLIENT).await?;
    let mut reader = Reader::open(&context, "deploy/HEADSCALE.md", hosts)?;

    reader.follow_to("From one replica to three").await?;
    let key = headscale::AUTH_KEY;
    let login = format!("tailscale up --login-server https://hs.example.com --auth-key {key}");
    reader.hosts.run("laptop", &login).await?;
    reader.follow_to("Go back to headscale").await?;
    expect_online(&reader.hosts, "r3").await?;
    reader.finish().await?;
    let is_back = "systemctl is-active headscale && ! systemctl is-active hydrascale";
    reader.hosts.run("r1", is_back).await.map(drop)
}

/// Waits until a replica sees three voters, no warning, and a connected client.
async fn expect_online(hosts: &Hosts, host: &str) -> Result<()> {
    let read = async |line: &str| -> Option<Value> {
        let output = hosts.run(host, &format!("hydrascale {line} -o json")).await;
        serde_json::from_str(&output.ok()?).ok()
    };
    let mut status = Value::Null;
    let is_sound = async || {
        status = read("cluster status").await?;
        let members = status["members"].as_array()?.iter();
        let voters = members.filter(|it| it["voter"] == true).count();
        let nodes = read("nodes list").await?;
        let is_online = nodes.as_array()?.iter().any(|it| it["online"] == true);
        (voters == 3 && status["warnings"][0].is_null() && is_online).then_some(())
    };
    let waited = wait::until("a client uses three voters", STEP_LIMIT, is_sound).await;
    waited.map(drop).with_context(|| status.to_string())
}
