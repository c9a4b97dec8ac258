//! Connections to hosts outside the tailnet, and requests of the control plane to clients.

use std::cell::Cell;
use std::process::Stdio;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use hydrascale_kit::Context;
use hydrascale_kit::clients::Tailscaled;
use hydrascale_kit::cluster::Options;
use hydrascale_kit::log::Mark;
use hydrascale_kit::network::netns::ip;
use hydrascale_kit::process::Signal;
use hydrascale_kit::program::{Program, is_tailscale_at_least};
use hydrascale_kit::wait::until;
use serde_json::json;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpListener;
use tokio::process::Command;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use crate::tailscaled::tailnet::Tailnet;

const SUBNET: &str = "10.77.0.0/24";
pub(crate) const GREETING: &str = "hello";
/// Maximum time from the failure of a router until its peers know the next one.
const FAILOVER_MAX: Duration = Duration::from_secs(15);
/// Maximum delay on a connection that a failover must not affect.
const DELAY_MAX: Duration = Duration::from_secs(2);
const TIMEOUT: Duration = Duration::from_secs(60);
const PAUSE: Duration = Duration::from_millis(200);

pub(crate) async fn killed_router(context: Context) -> Result<()> {
    let mut site = Site::start(&context, "10.77.0.7").await?;
    site.tailnet.kill_leader().await?;
    site.first.process().signal(Signal::Kill).await?;
    site.fail_over(&context).await?;
    site.first = site.first.restart(Program::Tailscale).await?;
    site.tailnet.administer("debug ping first").await?;
    site.primary_stays("second", DELAY_MAX).await
}

pub(crate) async fn frozen_router(context: Context) -> Result<()> {
    let mut site = Site::start(&context, "10.77.0.8").await?;
    site.tailnet.kill_leader().await?;
    let other = site.tailnet.join("other", "--advertise-routes=10.78.0.0/24").await?;
    approve(&mut site.tailnet, &other, "10.78.0.0/24").await?;
    let other_host = Host::start("10.78.0.8", site.laptop_user).await?;
    site.laptop.expect(&other_host.connect, GREETING).await?;
    let failover = async {
        site.first.process().signal(Signal::Stop).await?;
        site.fail_over(&context).await?;
        site.wait_failing(1).await?;
        site.first.process().signal(Signal::Continue).await?;
        site.wait_failing(0).await?;
        site.primary_stays("second", DELAY_MAX).await
    };
    let delay = with_connection(&site.laptop, "10.78.0.8", failover).await?;
    context.check_time("longest delay on another route", delay, DELAY_MAX)?;

    context.step("all routers freeze");
    site.first.process().signal(Signal::Stop).await?;
    site.second.process().signal(Signal::Stop).await?;
    site.wait_failing(2).await?;
    site.primary_stays("second", DELAY_MAX).await
}

pub(crate) async fn unreachable_router(context: Context) -> Result<()> {
    let mut site = Site::start(&context, "10.77.0.9").await?;
    context.step("the replica through which the primary joined is killed");
    site.tailnet.cluster.kill(1).await?;
    site.primary_stays("first", FAILOVER_MAX).await?;
    let user = site.first_user;
    ip(&format!("rule add pref 10 uidrange {user}-{user} blackhole"))?;
    site.fail_over(&context).await
}

pub(crate) async fn shielded_router(context: Context) -> Result<()> {
    let mut site = Site::start(&context, "10.77.0.10").await?;
    site.first.run("set --shields-up").await?;
    site.fail_over(&context).await?;
    site.first.expect_status("is a subnet router, but").await?;
    let status = site.tailnet.administer("cluster status").await?.to_string();
    ensure!(status.contains("(first) is a subnet router"), "{status}");

    context.step("the standby has its shields up, and the first router returns");
    site.first.run("set --shields-up=false").await?;
    site.second.run("set --shields-up").await?;
    let is_first = async || site.primary().await.ok().filter(|primary| primary == "first");
    until("the first router is primary", TIMEOUT, is_first).await?;
    let connect = &site.host.connect;
    site.laptop.expect(connect, GREETING).await.map(drop)
}

pub(crate) async fn shielded_exit_node_and_host(context: Context) -> Result<()> {
    if !is_tailscale_at_least(94) {
        context.step("NOT APPLICABLE: the scenario needs a client that can host a service");
        return Ok(());
    }
    let mut tailnet = Tailnet::start(&context).await?;
    let policy = json!({
        "tagOwners": {"tag:web": ["alice@"]},
        "grants": [{"src": ["alice@"], "dst": ["svc:web", "autogroup:internet"], "ip": ["*"]}],
        "autoApprovers": {"exitNode": ["tag:web"], "services": {"svc:web": ["tag:web"]}},
    });
    tailnet.set_policy(&policy).await?;
    let service = tailnet.administer("services create svc:web --ports tcp:80").await?;
    let address = service["addrs"][0].as_str().context("no address")?;
    let _server = greet(TcpListener::bind("127.0.0.1:8081").await?);
    let laptop = tailnet.join("laptop", "--accept-routes").await?;
    let flags = "--advertise-exit-node --advertise-tags=tag:web";
    let left = tailnet.join("left", flags).await?;
    let right = tailnet.join("right", flags).await?;
    for host in [&left, &right] {
        host.run("serve --service=svc:web --tcp=80 tcp://127.0.0.1:8081").await?;
    }
    for (shielded, open) in [(&left, &right), (&right, &left)] {
        open.run("set --shields-up=false").await?;
        shielded.run("set --shields-up").await?;
        laptop.expect("exit-node suggest", open.hostname()).await?;
        laptop.expect(&format!("nc {address} 80"), GREETING).await?;
    }
    Ok(())
}

pub(crate) async fn exit_node(context: Context) -> Result<()> {
    let mut tailnet = Tailnet::start(&context).await?;
    let (laptop, user) = join(&mut tailnet, "laptop", "--accept-routes").await?;
    let host = Host::start("203.0.113.7", user).await?;
    let gateway = tailnet.join("gateway", "--advertise-exit-node").await?;
    tailnet.kill_leader().await?;
    let policy = json!({
        "grants": [{"src": ["alice@"], "dst": ["autogroup:internet"], "ip": ["*"]}],
    });
    tailnet.set_policy(&policy).await?;
    approve(&mut tailnet, &gateway, "0.0.0.0/0").await?;
    laptop.expect("exit-node suggest", "gateway").await?;
    host.is_hidden_from(&laptop).await?;
    laptop.run("set --exit-node=gateway").await?;
    laptop.expect(&host.connect, GREETING).await?;
    context.step("the policy no longer allows the internet");
    let policy = json!({"grants": [{"src": ["alice@"], "dst": ["alice@"], "ip": ["*"]}]});
    tailnet.set_policy(&policy).await?;
    let is_hidden = async || host.is_hidden_from(&laptop).await.ok();
    until("the host is unreachable", TIMEOUT, is_hidden).await.map(drop)
}

pub(crate) async fn withdrawn_route(context: Context) -> Result<()> {
    let mut tailnet = Tailnet::start(&context).await?;
    let policy = |covered: &str| {
        json!({
            "grants": [{"src": ["alice@"], "dst": ["*"], "ip": ["*"]}],
            "autoApprovers": {"routes": {covered: ["alice@"]}},
        })
    };
    tailnet.set_policy(&policy("10.80.0.0/16")).await?;
    let laptop = tailnet.join("laptop", "--accept-routes").await?;
    let flags = "--advertise-routes=10.80.1.0/24,10.80.2.0/24,10.81.0.0/24";
    let router = tailnet.join("router", flags).await?;
    laptop.expect_status("10.80.1.0/24").await?;
    approve(&mut tailnet, &router, "10.80.2.0/24").await?;

    context.step("a new policy approves another route of the same node");
    tailnet.set_policy(&policy("10.80.0.0/15")).await?;
    laptop.expect_status("10.81.0.0/24").await?;
    let allowed = laptop.peer("router").await?["AllowedIPs"].to_string();
    ensure!(!allowed.contains("10.80.1.0/24"), "the withdrawn route is back: {allowed}");
    Ok(())
}

pub(crate) async fn via6(context: Context) -> Result<()> {
    const ROUTE: &str = "fd7a:115c:a1e0:b1a:0:7:a4f:0/120";
    const ADDRESS: &str = "fd7a:115c:a1e0:b1a:0:7:a4f:7";
    let options = Options {
        dns_lines: "\n  extra_records: \
            [{name: printer.tail.test, type: AAAA, value: 'fd7a:115c:a1e0:b1a:0:7:a4f:7'}]",
        ..Options::default()
    };
    let mut tailnet = Tailnet::start_with(&context, options).await?;
    let (laptop, user) = join(&mut tailnet, "laptop", "--accept-routes").await?;
    let host = Host::start("10.79.0.7", user).await?;
    let policy = json!({
        "grants": [{"src": ["alice@"], "dst": ["alice@", ROUTE], "ip": ["*"]}],
        "autoApprovers": {"routes": {ROUTE: ["alice@"]}},
    });
    tailnet.set_policy(&policy).await?;
    tailnet.kill_leader().await?;
    // Client 1.94 sometimes fails to configure a peer that has routes when it first appears.
    let router = tailnet.join("router", "").await?;
    laptop.expect("status", "router").await?;
    router.run(&format!("set --advertise-routes={ROUTE}")).await?;
    laptop.resolve("10-79-0-7-via-7", ADDRESS).await?;
    laptop.resolve("printer.tail.test", ADDRESS).await?;
    let connect = host.connect.replace("10.79.0.7", ADDRESS);
    laptop.expect(&connect, GREETING).await.map(drop)
}

pub(crate) async fn stolen_addresses(context: Context) -> Result<()> {
    if !is_tailscale_at_least(94) {
        context.step("NOT APPLICABLE: the scenario needs a client that can host a service");
        return Ok(());
    }
    let mut tailnet = Tailnet::start(&context).await?;
    let policy = json!({
        "tagOwners": {"tag:connector": ["alice@"], "tag:web": ["alice@"]},
        "grants": [
            {"src": ["alice@"], "dst": ["alice@", "svc:web", "tag:connector"], "ip": ["*"]},
            {"src": ["alice@"], "dst": ["198.51.100.0/24"], "ip": ["*"]},
        ],
        "autoApprovers": {
            "routes": {"0.0.0.0/0": ["tag:connector"]},
            "services": {"svc:web": ["tag:web"]},
        },
    });
    tailnet.set_policy(&policy).await?;
    // Of two peers with one address, a client prefers the one with the lower ID.
    let flags = "--advertise-connector --advertise-tags=tag:connector";
    let connector = tailnet.join("connector", flags).await?;
    let laptop = tailnet.join("laptop", "--accept-routes").await?;
    let victim = tailnet.join("victim", "").await?;
    victim.run("serve --bg --tcp=80 tcp://127.0.0.1:8081").await?;
    let service = tailnet.administer("services create svc:web --ports tcp:80").await?;
    let service = service["addrs"][0].as_str().context("no address")?;
    let host = tailnet.join("host", "--advertise-tags=tag:web").await?;
    host.run("serve --service=svc:web --tcp=80 tcp://127.0.0.1:8081").await?;
    let _server = greet(TcpListener::bind("127.0.0.1:8081").await?);
    let person = victim.run("ip -4").await?;
    let addresses = [person.trim(), service];
    let stolen = addresses.map(|address| format!("{address}/32"));

    // The arrival of a harmless route shows that the laptop has the result of an approval.
    let is_unaffected = async |harmless: &str| {
        laptop.expect_status(harmless).await?;
        let peer = laptop.peer("connector").await?;
        let allowed = peer["AllowedIPs"].as_array().context("no AllowedIPs")?;
        let has_stolen = stolen.iter().any(|route| allowed.contains(&json!(route)));
        ensure!(!has_stolen, "the connector has the routes {allowed:?}");
        for address in addresses {
            laptop.expect(&format!("nc {address} 80"), GREETING).await?;
        }
        Ok(())
    };
    let routes = format!("{},198.51.100.1/32", stolen.join(","));
    connector.run(&format!("set --advertise-routes={routes}")).await?;
    is_unaffected("198.51.100.1/32").await?;

    context.step("an administrator approves the routes");
    let routes = format!("{routes},198.51.100.2/32");
    approve(&mut tailnet, &connector, &routes).await?;
    connector.run(&format!("set --advertise-routes={routes}")).await?;
    is_unaffected("198.51.100.2/32").await
}

pub(crate) async fn requests(context: Context) -> Result<()> {
    let mut tailnet = Tailnet::start(&context).await?;
    let laptop = tailnet.join("laptop", "").await?;
    for _each_replica in 0..3 {
        tailnet.administer("debug ping laptop").await?;
    }
    tailnet.kill_leader().await?;
    for _each_replica in 0..2 {
        let prefs = tailnet.administer("debug prefs 1").await?;
        let prefs: serde_json::Value = prefs["text"].as_str().context("no text")?.parse()?;
        ensure!(prefs["Hostname"] == "laptop", "unexpected preferences: {prefs}");
    }
    for (level, logged) in [("debug", "\"magicsock\" enabled"), ("info", "\"magicsock\" disabled")]
    {
        tailnet.administer(&format!("debug log-level laptop {level}")).await?;
        let log = laptop.process().log();
        log.wait_for(logged, Mark::START, TIMEOUT, |line| line.contains(logged)).await?;
    }
    tailnet.administer("dns add wiki.example.com 192.0.2.1").await?;
    for accepts_dns in [true, false] {
        laptop.run(&format!("set --accept-dns={accepts_dns}")).await?;
        let answer = tailnet.administer("policy explain laptop https://wiki.example.com").await?;
        let notes = answer["answers"][0]["notes"].to_string();
        let expected = if accepts_dns { "Tailscale's DNS" } else { "turned off Tailscale's DNS" };
        ensure!(notes.contains(expected) != accepts_dns, "unexpected notes: {notes}");
    }
    let (_, replica) = tailnet.cluster.running().next().context("no replica runs")?;
    let fails = async |line: &str, reason: &str| {
        let result = replica.command(&Vec::from_iter(line.split(' '))).await;
        let is_expected = result.as_ref().is_err_and(|error| error.to_string().contains(reason));
        ensure!(is_expected, "no {reason:?} from `{line}`: {result:?}");
        Ok(())
    };
    // Clients for Linux collect no socket statistics, and say so.
    fails("debug sockstats laptop", "no sockstatLogger").await?;
    fails("debug log-level laptop debug --component=none", "unknown component").await?;
    laptop.process().signal(Signal::Stop).await?;
    fails("debug ping laptop", "did not answer within").await
}

/// Subnet with two routers, of which the first is primary, and a client that uses it.
struct Site {
    tailnet: Tailnet,
    host: Host,
    laptop: Tailscaled,
    laptop_user: u32,
    first: Tailscaled,
    first_user: u32,
    second: Tailscaled,
}

impl Site {
    async fn start(context: &Context, address: &str) -> Result<Self> {
        let mut tailnet = Tailnet::start(context).await?;
        let (laptop, laptop_user) = join(&mut tailnet, "laptop", "--accept-routes").await?;
        let host = Host::start(address, laptop_user).await?;
        let flag = format!("--advertise-routes={SUBNET}");
        let (first, first_user) = join(&mut tailnet, "first", &flag).await?;
        let second = tailnet.join("second", &flag).await?;
        host.is_hidden_from(&laptop).await?;
        approve(&mut tailnet, &first, SUBNET).await?;
        laptop.expect(&host.connect, GREETING).await?;
        approve(&mut tailnet, &second, SUBNET).await?;
        Ok(Self { tailnet, host, laptop, laptop_user, first, first_user, second })
    }

    /// Returns the only primary router in the netmap of the laptop.
    async fn primary(&self) -> Result<String> {
        let status = self.laptop.status().await?;
        let peers = status["Peer"].as_object().context("no peers")?.values();
        let primaries = peers.filter(|peer| peer["PrimaryRoutes"] == json!([SUBNET]));
        let names: Vec<_> = primaries.filter_map(|peer| peer["HostName"].as_str()).collect();
        ensure!(names.len() == 1, "the primaries are {names:?}");
        Ok(names.concat())
    }

    /// Waits until the second router is primary and forwards connections.
    async fn fail_over(&self, context: &Context) -> Result<()> {
        let begin = Instant::now();
        while self.primary().await? != "second" {
            ensure!(begin.elapsed() < TIMEOUT, "no failover within {TIMEOUT:?}");
            sleep(PAUSE).await;
        }
        let what = "failure of a subnet router to the next primary";
        context.check_time(what, begin.elapsed(), FAILOVER_MAX)?;
        self.laptop.expect(&self.host.connect, GREETING).await.map(drop)
    }

    async fn primary_stays(&self, name: &str, duration: Duration) -> Result<()> {
        let begin = Instant::now();
        while begin.elapsed() < duration {
            let primary = self.primary().await?;
            ensure!(primary == name, "the route moved from {name} to {primary}");
            sleep(PAUSE).await;
        }
        Ok(())
    }

    /// Waits until all replicas report this number of failing routers.
    async fn wait_failing(&self, count: u8) -> Result<()> {
        for (index, replica) in self.tailnet.cluster.running() {
            let is_counted = async || {
                sleep(PAUSE).await;
                let failing = replica.metric("hydrascale_routers_failing").await.ok();
                failing.filter(|failing| *failing == f64::from(count))
            };
            until(&format!("{count} routers fail"), TIMEOUT, is_counted).await?;
            let status = self.tailnet.cluster.status(index).await?.to_string();
            ensure!(status.contains("probes: first") == (count > 0), "{status}");
        }
        Ok(())
    }
}

/// Logs a client in and returns it with its user id.
pub(crate) async fn join(
    tailnet: &mut Tailnet,
    hostname: &str,
    flags: &str,
) -> Result<(Tailscaled, u32)> {
    let options = tailnet.client(hostname);
    let client = tailnet.join_with(Program::Tailscale, &options, flags).await?;
    Ok((client, options.user))
}

pub(crate) async fn approve(tailnet: &mut Tailnet, router: &Tailscaled, route: &str) -> Result<()> {
    let line = format!("nodes approve-routes -i {} -r {route}", router.id().await?);
    tailnet.administer(&line).await.map(drop)
}

/// Runs `steps` while one connection from `client` to `address` carries data without a gap.
/// Returns the longest delay of a byte.
async fn with_connection(
    client: &Tailscaled,
    address: &str,
    steps: impl Future<Output = Result<()>>,
) -> Result<Duration> {
    let listener = TcpListener::bind((address, 0)).await?;
    let mut nc = Command::new(Program::Tailscale.path().join("tailscale"))
        .args(["--socket=tailscaled.sock", "nc", address])
        .arg(listener.local_addr()?.port().to_string())
        .current_dir(client.home())
        .stdin(Stdio::piped())
        .kill_on_drop(true)
        .spawn()?;
    let mut near = nc.stdin.take().context("no input")?;
    let (mut far, _) = timeout(TIMEOUT, listener.accept()).await??;
    let longest = Cell::new(Duration::ZERO);
    let waits_since = Cell::new(None);
    let traffic = async {
        loop {
            let sent = Instant::now();
            waits_since.set(Some(sent));
            near.write_u8(0).await?;
            timeout(TIMEOUT, far.read_u8()).await??;
            longest.set(longest.get().max(sent.elapsed()));
            waits_since.set(None);
            sleep(PAUSE).await;
        }
    };
    tokio::select! {
        done = steps => {
            let waiting = waits_since.get().map(|sent| sent.elapsed());
            done.map(|()| longest.get().max(waiting.unwrap_or_default()))
        }
        failed = traffic => Result::<Duration>::context(failed, "the other route was interrupted"),
    }
}

/// Sends [`GREETING`] on each connection, until the result is dropped.
fn greet(listener: TcpListener) -> JoinSet<()> {
    let mut task = JoinSet::new();
    task.spawn(async move {
        while let Ok((mut stream, _)) = listener.accept().await {
            // The client repeats a connection that fails.
            let _ = stream.write_all(GREETING.as_bytes()).await;
        }
    });
    task
}

/// Server inside the namespace that sends [`GREETING`] on each connection.
pub(crate) struct Host {
    /// Command of `tailscale` that connects to it.
    pub(crate) connect: String,
    _task: JoinSet<()>,
}

impl Host {
    /// Starts a host at `address`, to which the client of `user` has no route of its own.
    pub(crate) async fn start(address: &str, user: u32) -> Result<Self> {
        ip(&format!("route add local {address} dev lo"))?;
        ip(&format!("rule add pref 10 uidrange {user}-{user} to {address} unreachable"))?;
        let listener = TcpListener::bind((address, 0)).await?;
        let connect = format!("nc {address} {}", listener.local_addr()?.port());
        Ok(Self { connect, _task: greet(listener) })
    }

    pub(crate) async fn is_hidden_from(&self, client: &Tailscaled) -> Result<()> {
        let result = timeout(DELAY_MAX, client.run(&self.connect)).await;
        ensure!(!matches!(result, Ok(Ok(_))), "`{}` succeeded", self.connect);
        Ok(())
    }
}
