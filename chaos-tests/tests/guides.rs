//! The commands of the README and of the guides, read from those files and run in their order.

mod backups;
mod connections;
mod disaster;
mod first_cluster;
mod floating;
mod headscale;
mod hosts;
mod offboarding;
mod reader;
mod recording;
mod text;
mod wireguard;

use std::fs;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use hydrascale_kit::pebble::{self, Settings};
use hydrascale_kit::program::Program::{
    Curl, Haproxy, Keepalived, Nftables, Pebble, Postgres, Python, SeaweedFs, Server, Ssh,
    Tailscale, WireGuard,
};
use hydrascale_kit::{Context, Group, Scenario, certificate, scenarios, wait};
use serde_json::Value;

use self::hosts::{GATEWAY, Hosts, STEP_LIMIT};
use self::reader::Reader;
use crate::faults::checks::eventually;

const LIMIT: Duration = Duration::from_secs(300);
const LETS_ENCRYPT: &str = "acme-v02.api.letsencrypt.org";
const LINK_PROGRAM: &str = "ln -s /opt/hydrascale /usr/bin/hydrascale";
const START_CLIENT: &str = "tailscaled --tun=userspace-networking &>/var/log/tailscaled.log &";
/// Blocks everything except 443/tcp on a host, also between its own programs.
const ALLOW_ONLY_443: &str = "
    ip rule add pref 100 lookup local && ip rule del pref 0
    ip rule add pref 10 iif lo ipproto tcp dport 443 lookup main
    ip rule add pref 20 iif lo unreachable";
/// Names of two clients on one host; each has the socket `/run/NAME`.
const RELAYED: [&str; 2] = ["left", "right"];

pub(crate) fn group() -> Group {
    let test = scenarios! {
        LIMIT, &[Server, Tailscale, Python, Curl];
        "README: the demo survives the printed commands" => readme,
    };
    let ci = scenarios! {
        2 * LIMIT, &[Server, Tailscale, Haproxy, Pebble, Python, Curl, Ssh];
        "first-cluster.md leads to a login in ten commands, and survives a dead host" => first_cluster::follow,
    };
    let takeover = scenarios! {
        2 * LIMIT, &[Server, Tailscale, Haproxy, Keepalived, Nftables, Python, Curl];
        "a floating address leaves a dead host, and its clients follow" => floating::survive,
    };
    let measurement = scenarios! {
        3 * LIMIT, &[Server, Tailscale, Haproxy, Keepalived, Nftables, Pebble, Python, Curl];
        #[alone = "measures a time"]
        "time of a revocation after the host with the floating address dies" => floating::measure,
    };
    let release = scenarios! {
        LIMIT, &[Server, Tailscale, Haproxy, Pebble, Postgres, Python, Curl, Ssh];
        "migrate-from-headscale.md leads from headscale to three replicas and back" => from_headscale,
        "offboard-a-user.md revokes what a person and a stolen key leave behind" => offboarding::follow,
        "record-ssh-sessions.md leads to a played session, which an upgrade does not interrupt" => recording::follow,
        "run-in-several-regions.md leads to a balancer at each site that prefers its replica" => regions,
        "undo-a-change.md previews changes, and restores a node and the policy" => undo,
    };
    let drill = scenarios! {
        3 * LIMIT, &[Server, Tailscale, Haproxy, Pebble, Python, Curl, SeaweedFs];
        "recover-from-disaster.md brings clients back from a bucket, without a revoked node" => disaster::follow,
    };
    let bucket = scenarios! {
        2 * LIMIT, &[Server, Tailscale, Haproxy, Pebble, Python, Curl, Ssh, SeaweedFs];
        "back-up.md leads from the first cluster to a drill, which a damaged backup fails" => backups::follow,
    };
    let help = scenarios! {
        3 * LIMIT, &[Server, Tailscale, Haproxy, Pebble, Python, Curl];
        "the help examples that need real hosts succeed" => help_examples,
    };
    let tunnel = scenarios! {
        LIMIT, &[Server, Tailscale, Python, Curl, WireGuard];
        "connect-wireguard-devices.md connects a device through a gateway, under the policy" => wireguard::follow,
    };
    let agent = scenarios! {
        LIMIT, &[Server, Tailscale, Nftables, Python, Curl];
        "log-connections.md leads to a listed connection, and a reboot leaves no gap" => connections::follow,
    };
    // The hosts change their copies of /etc and /usr, whose files belong to the real root.
    Group::new("guides")
        .test(test.into_iter().map(Scenario::with_root))
        .ci(ci.into_iter().chain(takeover).map(Scenario::with_root))
        .on_request(measurement.into_iter().map(Scenario::with_root))
        .release(
            release
                .into_iter()
                .chain(drill)
                .chain(bucket)
                .chain(help)
                .chain(tunnel)
                .chain(agent)
                .map(Scenario::with_root),
        )
}

async fn readme(context: Context) -> Result<()> {
    let hosts = Hosts::start(&context, &["laptop"]).await?;
    hosts.run("laptop", LINK_PROGRAM).await?;
    let mut reader = Reader::open(&context, "README.md", hosts)?;
    reader.finish().await?;
    let (_, log) = reader.history.first().context("no command has run")?;
    let printed = fs::read_to_string(log)?;
    let commands = reader.history.iter().skip(1).map(|(command, _)| command);
    for command in commands.filter(|command| command.starts_with("hydrascale ")) {
        let line = format!("    /opt/{command}\n");
        ensure!(printed.contains(&line), "the demo does not print {line}");
    }
    let run = async |end: &str| {
        let line = printed
            .lines()
            .find(|line| line.contains(end))
            .with_context(|| format!("the demo does not print {end}"))?;
        reader.hosts.run("laptop", line).await
    };
    let list_nodes = printed.lines().find(|line| line.contains("nodes list")).unwrap_or_default();
    let show_status = list_nodes.replace("nodes list", "cluster status -o json");
    eventually(async || {
        let status: Value = serde_json::from_str(&reader.hosts.run("laptop", &show_status).await?)?;
        ensure!(status["findings"] == Value::Array(Vec::new()), "{}", status["findings"]);
        Ok(())
    })
    .await?;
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
    let demo = &mut reader.servers[0];
    let ctrl_c = format!("kill -INT -- -{}", demo.id().context("the demo has ended")?);
    reader.hosts.run("laptop", &ctrl_c).await?;
    demo.wait().await?;
    let nothing_left = "pgrep --full '^(/opt/)?hydrascale' || ls /tmp";
    let left = reader.hosts.run("laptop", nothing_left).await?;
    let is_clients = |line: &str| line.starts_with(['a', 'b']);
    ensure!(left.lines().all(is_clients), "the demo has left {left}");
    Ok(())
}

async fn help_examples(context: Context) -> Result<()> {
    let mut hosts = Hosts::start(&context, &["r1", "r2", "other"]).await?;
    hosts.point_to_all("vpn.example.com", vec![hosts::address("r1")?, hosts::address("r2")?])?;
    let _authority = start_lets_encrypt(&context, &mut hosts).await?;
    // Background processes would keep a pipe open, so the output goes to a file.
    let script =
        "bash /opt/repository/chaos-tests/tests/guides/examples.sh &>/var/log/examples.log ||
        { tail -n 40 /var/log/examples.log; false; }";
    hosts.run("r1", script).await.map(drop)
}

async fn undo(context: Context) -> Result<()> {
    follow_on_laptop(&context, "deploy/docs/how-to/undo-a-change.md").await
}

async fn follow_on_laptop(context: &Context, guide: &str) -> Result<()> {
    let hosts = Hosts::start(context, &["laptop"]).await?;
    hosts.run("laptop", LINK_PROGRAM).await?;
    Reader::open(context, guide, hosts)?.finish().await
}

/// These hosts have no distance between them; the group `regions` tests the balancers across one.
async fn regions(context: Context) -> Result<()> {
    let names = ["lb", "lb2", "lb3", "r1", "r2", "r3", "laptop"];
    let mut hosts = Hosts::start(&context, &names).await?;
    hosts.point("hs.example.com", hosts::address("lb")?)?;
    let _authority = start_lets_encrypt(&context, &mut hosts).await?;
    hosts.run("laptop", START_CLIENT).await?;
    for guide in ["set-up-manually.md", "run-in-several-regions.md"] {
        let path = format!("deploy/docs/how-to/{guide}");
        let mut reader = Reader::open(&context.in_subdir(guide)?, &path, hosts)?;
        reader.finish().await?;
        hosts = reader.hosts;
    }
    wait::until_ok("the preferred zone leads", STEP_LIMIT * 2, async || {
        hosts.run("r1", "hydrascale cluster status | grep '| r2 .*| leader'").await
    })
    .await?;
    expect_online(&hosts, "r3").await?;
    for (balancer, replica) in [("lb", 1), ("lb2", 2), ("lb3", 3)] {
        let ask_ten_times = format!(
            "for _ in $(seq 10); do
                curl -sS --connect-to ::{balancer}: \
                    'https://hs.example.com/health/doctor?from=0.0.0.0:0&to=0.0.0.0' |
                    grep '^{{\"replica\":{replica},'
            done"
        );
        hosts.run("laptop", &ask_ten_times).await?;
    }
    Ok(())
}

/// Starts Pebble at the URL of Let's Encrypt, so that the guide's configuration needs no change.
async fn start_lets_encrypt(context: &Context, hosts: &mut Hosts) -> Result<pebble::Pebble> {
    let front = context.in_subdir("authority")?;
    certificate::make(front.scratch(), LETS_ENCRYPT)?;
    let both = certificate::both(front.scratch());
    let rules = format!(
        "bind {GATEWAY}:443 ssl crt {}\n  http-request set-path /dir if {{ path /directory }}",
        both.display()
    );
    let mut authority = pebble::start(context, Settings::default()).await?;
    authority.intercept(&rules).await?;
    hosts.point(LETS_ENCRYPT, GATEWAY)?;
    let read =
        |scenario: &Context| fs::read_to_string(certificate::certificate(scenario.scratch()));
    hosts.trust(&(read(&front)? + &read(context)?))?;
    Ok(authority)
}

async fn from_headscale(context: Context) -> Result<()> {
    let names = ["lb", "r1", "r2", "r3", "laptop", "other"];
    let mut hosts = Hosts::start(&context, &names).await?;
    headscale::install(&mut hosts).await?;
    hosts.run("other", LINK_PROGRAM).await?;
    hosts.run("laptop", ALLOW_ONLY_443).await?;
    let mut reader = Reader::open(&context, "deploy/docs/how-to/migrate-from-headscale.md", hosts)?;

    reader.follow_to("From one replica to three").await?;
    for name in RELAYED {
        let key = headscale::AUTH_KEY;
        let login = format!(
            "tailscaled --tun=userspace-networking --statedir=/root/{name} --socket=/run/{name} \
                &>/var/log/{name}.log &
            until [ -S /run/{name} ]; do sleep 0.1; done
            tailscale --socket=/run/{name} up --hostname={name} --auth-key {key} \
                --login-server https://hs.example.com"
        );
        reader.hosts.run("laptop", &login).await?;
    }
    expect_relayed(&context, &reader.hosts, "one replica").await?;
    reader.follow_to("Go back to headscale").await?;
    expect_online(&reader.hosts, "r3").await?;
    expect_relayed(&context, &reader.hosts, "three replicas").await?;
    // r1 has the connections from before the change of the name.
    let kill = "kill -9 $(cat /run/hydrascale.main-pid)";
    reader.hosts.run("r1", kill).await?;
    expect_relayed(&context, &reader.hosts, "r1 is killed").await?;
    reader.hosts.run("r1", "systemctl restart hydrascale").await?;
    expect_online(&reader.hosts, "r1").await?;
    reader.finish().await?;
    let is_back = "systemctl is-active headscale && ! systemctl is-active hydrascale";
    reader.hosts.run("r1", is_back).await.map(drop)
}

/// Waits until the two clients reach each other through a relay, in both directions.
async fn expect_relayed(context: &Context, hosts: &Hosts, when: &str) -> Result<()> {
    let [left, right] = RELAYED;
    let ping = "ping --c=1 --timeout=1s";
    let pings = format!(
        "tailscale --socket=/run/{left} {ping} --tsmp {right}
        tailscale --socket=/run/{right} {ping} --tsmp {left}
        tailscale --socket=/run/{left} {ping} --until-direct=false {right} | grep 'via DERP'"
    );
    let answer = async || hosts.run("laptop", &pings).await.ok();
    let (_, took) = wait::until(&format!("{when}: relayed pings"), STEP_LIMIT, answer).await?;
    context.measured(when, format!("relayed after {took:.1?}"));
    Ok(())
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
        let voters = members.filter(|member| member["voter"] == true).count();
        let nodes = read("nodes list").await?;
        let is_online = nodes.as_array()?.iter().any(|node| node["online"] == true);
        (voters == 3 && status["warnings"][0].is_null() && is_online).then_some(())
    };
    let waited = wait::until("a client uses three voters", STEP_LIMIT, is_sound).await;
    waited.map(drop).with_context(|| status.to_string())
}
