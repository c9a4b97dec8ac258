//! Funnel: a client outside the tailnet reaches a node through `hydrascale ingress`.

mod internet;
pub(crate) mod messages;
pub(crate) mod throughput;

use std::convert::Infallible;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail, ensure};
use axum::body::Body;
use axum::http::HeaderMap;
use axum::routing::get;
use bytes::Bytes;
use futures::{StreamExt as _, stream};
use hydrascale_kit::clients::Tailscaled;
use hydrascale_kit::cluster::Options;
use hydrascale_kit::network::address::{CLIENT_PORT, replica_ip};
use hydrascale_kit::network::netns;
use hydrascale_kit::pebble::{self, Pebble, Settings};
use hydrascale_kit::process::Process;
use hydrascale_kit::program::{Program, is_tailscale_at_least};
use hydrascale_kit::tailnet::Tailnet;
use hydrascale_kit::{Context, http, wait};
use serde_json::{Value, json};
use tokio::net::TcpListener;
use tokio::process::Command;
use tokio::task::JoinSet;

use self::internet::{CLIENT_IP, INGRESS_IPS, Internet};
use crate::tailscaled::dns::BUILTIN;

const NAME: &str = "web.tail.test";
const LIMIT: Duration = Duration::from_secs(60);
const WITHDRAWAL_LIMIT: Duration = Duration::from_secs(2);
/// Time after a withdrawal from which a download may have ended by curl's own limit of 30 s.
const DOWNLOAD_MAX: Duration = Duration::from_secs(15);
/// Size of the page `/large`, in MiB.
const LARGE_MIB: usize = 128;

pub(crate) async fn publish_and_withdraw(context: Context) -> Result<()> {
    let mut site = Site::start(&context).await?;
    let laptop = site.tailnet.join("laptop", "").await?;
    let mut first = site.ingress(0, "").await?;
    let funnel = format!("funnel --bg {}", site.port);
    site.web.expect(&funnel, "does not allow Funnel").await?;
    // The client publishes only an allowed port, but keeps it when the policy no longer allows it.
    site.publish("443,8443").await?;
    site.web.run(&format!("funnel --bg --https=8443 {}", site.port)).await?;
    site.tailnet.set_policy(&policy(Some("443"))).await?;
    let second = site.ingress(1, "").await?;
    for ip in INGRESS_IPS {
        site.expect_page(ip, 443).await?;
    }
    site.expect_listed(1).await?;

    context.step("the ingress reaches nothing else");
    for (name, port, reason) in [("laptop.tail.test", 443, "unknown_name"), (NAME, 8443, "port")] {
        let line = format!("--resolve {name}:{port}:{} https://{name}:{port}/", second.ip);
        ensure!(site.internet.curl(&line).await.is_err(), "{line} works");
        second.expect_metric(&format!("{{reason=\"{reason}\"}}")).await?;
    }
    check_confinement(&site, &second.node, &laptop).await?;

    context.step("the leader and an ingress are killed");
    site.tailnet.kill_leader().await?;
    first.process.kill().await?;
    let both = INGRESS_IPS.join(",");
    site.fetch(&both, 443).await?;
    // The new port also shows that the other ingress has a map stream again.
    site.tailnet.set_policy(&policy(Some("443,8443"))).await?;
    site.expect_page(&both, 8443).await?;

    context.step("the attribute is removed");
    let time = withdraw(&mut site, second.ip).await?;
    let what = "end of an open Funnel connection after its withdrawal";
    context.check_time(what, time, WITHDRAWAL_LIMIT)?;
    site.expect_listed(0).await?;
    second.expect_metric("{reason=\"withdrawn\"}").await
}

/// Checks under the policy that allows everything that only the laptop reaches the node's own port.
async fn check_confinement(site: &Site, ingress: &Tailscaled, laptop: &Tailscaled) -> Result<()> {
    for client in [ingress, laptop] {
        let status = client.status().await?;
        let peers = status["Peer"].as_object().context("no peers")?.values();
        let names: Vec<&Value> = peers.map(|peer| &peer["HostName"]).collect();
        ensure!(names == ["web"], "{} sees {names:?}", client.hostname());
    }
    let listed = site.web.run("status").await?;
    ensure!(!listed.contains("ingress"), "the node lists an ingress: {listed}");
    laptop.reach("web").await?;
    let address = site.web.run("ip -4").await?;
    let url = format!("http://{}:{}/", address.trim(), site.port);
    let through = |client: &Tailscaled| format!("--proxy {} {url}", client.proxy_url());
    pebble::curl(&site.context, &through(laptop)).await?;
    let reached = pebble::curl(&site.context, &format!("--max-time 2 {}", through(ingress))).await;
    ensure!(reached.is_err(), "the ingress reaches {url}");
    Ok(())
}

/// Removes the attribute during a download, and returns the time until the download has ended.
async fn withdraw(site: &mut Site, ip: &str) -> Result<Duration> {
    let file = site.context.scratch().join("download");
    let line = format!("-N -o {} --resolve {NAME}:443:{ip} https://{NAME}/endless", file.display());
    let download = async { (site.internet.curl(&line).await, Instant::now()) };
    let removal = async {
        wait::until("the download runs", LIMIT, async || file.exists().then_some(())).await?;
        let started = Instant::now();
        site.tailnet.set_policy(&policy(None)).await?;
        anyhow::Ok((started, Instant::now()))
    };
    let ((result, ended), removal) = tokio::join!(download, removal);
    let (started, removed) = removal?;
    ensure!(started < ended, "the download ended too early: {result:?}");
    let time = ended.saturating_duration_since(removed);
    ensure!(time < DOWNLOAD_MAX, "the download went on for {time:?}");
    if let Ok(page) = site.fetch(ip, 443).await {
        bail!("the page is still published: {page:?}");
    }
    Ok(time)
}

/// Returns a policy that allows everything, and Funnel on these ports for the nodes of `alice`.
fn policy(ports: Option<&str>) -> Value {
    let mut attributes = vec![json!({"target": ["tag:ingress"], "attr": ["funnel-ingress"]})];
    attributes.extend(ports.map(|ports| {
        let ports = format!("https://tailscale.com/cap/funnel-ports?ports={ports}");
        json!({"target": ["alice@"], "attr": ["funnel", ports]})
    }));
    json!({
        "tagOwners": {"tag:ingress": [], "tag:web": []},
        "grants": [{"src": ["*"], "dst": ["*"], "ip": ["*"]}],
        "nodeAttrs": attributes,
    })
}

/// Tailnet with the node `web`, its web server, and the network outside.
struct Site {
    context: Context,
    tailnet: Tailnet,
    internet: Internet,
    web: Tailscaled,
    /// Port of the web server on the loopback address.
    port: u16,
    tasks: JoinSet<()>,
    _pebble: Pebble,
}

impl Site {
    async fn start(context: &Context) -> Result<Self> {
        let internet = Internet::start(context).await?;
        netns::add_host(NAME, INGRESS_IPS[0])?;
        // Newer clients need no DNS provider: they answer TLS-ALPN-01 through the ingress.
        let name_server = (!is_tailscale_at_least(102)).then(|| replica_ip(0).to_string());
        let options = Options {
            dns_lines: name_server.as_ref().map_or("", |_| BUILTIN),
            ..Options::default()
        };
        let mut tailnet = Tailnet::start_with(context, options).await?;
        let settings = name_server.as_deref().map(Settings::at);
        let pebble = pebble::start(context, settings.unwrap_or_default()).await?;
        tailnet.set_policy(&policy(None)).await?;
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let port = listener.local_addr()?.port();
        let mut tasks = JoinSet::new();
        tasks.spawn(async { drop(axum::serve(listener, pages()).await) });
        Ok(Self {
            context: context.clone(),
            web: tailnet.join("web", "").await?,
            tailnet,
            internet,
            port,
            tasks,
            _pebble: pebble,
        })
    }

    /// Starts an ingress, and waits until it is healthy.
    async fn ingress(&mut self, index: usize, flags: &str) -> Result<Ingress> {
        let ingress = self.start_ingress(index, flags).await?;
        ingress.expect("health", "ok").await?;
        Ok(ingress)
    }

    /// Starts an ingress with its node and these flags.
    async fn start_ingress(&mut self, index: usize, flags: &str) -> Result<Ingress> {
        let ip = INGRESS_IPS[index];
        let name = format!("ingress-{index}");
        let mut options = self.tailnet.client(&name);
        options.auth_key = self.tailnet.create_key("--tags tag:ingress").await?;
        let node = self.tailnet.join_with(Program::Tailscale, &options, "").await?;
        let mut command = Command::new(Program::Server.path());
        command
            .args(["ingress", "--log-level=debug", "--tailscaled-socket"])
            .arg(node.home().join("tailscaled.sock"))
            // Pebble validates at the port of the clients instead of 443.
            .arg(format!("--listen={ip}:443,{ip}:8443,{ip}:{CLIENT_PORT}=443"))
            .arg(format!("--metrics-listen={ip}:9091"))
            .args(flags.split_whitespace());
        let log = self.context.scratch().join(format!("{name}-command.log"));
        Ok(Ingress {
            process: Process::start(&name, command, &log)?,
            context: self.context.clone(),
            node,
            ip,
        })
    }

    /// Allows Funnel on these ports, and turns it on.
    async fn publish(&mut self, ports: &str) -> Result<()> {
        self.tailnet.set_policy(&policy(Some(ports))).await?;
        let funnel = format!("funnel --bg {}", self.port);
        self.web.expect(&funnel, "Available on the internet").await.map(drop)
    }

    /// Requests the page once from outside; `ips` are the addresses that the name has in DNS.
    async fn fetch(&self, ips: &str, port: u16) -> Result<String> {
        let line = format!("--resolve {NAME}:{port}:{ips} https://{NAME}:{port}/");
        let page = self.internet.curl(&line).await?;
        ensure!(page == format!("hello {CLIENT_IP}"), "the page is {page:?}");
        Ok(page)
    }

    /// Waits until the API lists this number of public nodes.
    async fn expect_listed(&self, count: usize) -> Result<()> {
        let is_listed = async || {
            let (_, replica) = self.tailnet.cluster.running().next()?;
            let answer = http::get_local(&replica.socket(), "/api/v1/funnel", LIMIT).await;
            let funnel: Value = serde_json::from_str(&answer.ok()?.body).ok()?;
            (funnel["nodeIds"].as_array()?.len() == count).then_some(())
        };
        wait::until("the API lists the public nodes", LIMIT, is_listed).await?;
        Ok(())
    }

    async fn expect_page(&self, ips: &str, port: u16) -> Result<()> {
        let deadline = Instant::now() + LIMIT;
        loop {
            match self.fetch(ips, port).await {
                Ok(_) => return Ok(()),
                Err(error) if Instant::now() > deadline => return Err(error),
                // Slower than the rate that the ingress allows to one source.
                Err(_) => tokio::time::sleep(Duration::from_millis(200)).await,
            }
        }
    }
}

struct Ingress {
    context: Context,
    node: Tailscaled,
    process: Process,
    ip: &'static str,
}

impl Ingress {
    /// Waits until a page of the metrics port contains `text`.
    async fn expect(&self, path: &str, text: &str) -> Result<()> {
        let url = format!("http://{}:9091/{path}", self.ip);
        let look = async || {
            let page = pebble::curl(&self.context, &url).await.ok()?;
            page.contains(text).then_some(())
        };
        wait::until(&format!("{url} has {text}"), LIMIT, look).await.map(drop)
    }

    async fn expect_metric(&self, text: &str) -> Result<()> {
        self.expect("metrics", text).await
    }
}

fn pages() -> axum::Router {
    let greeting = async |headers: HeaderMap| {
        let client = headers.get("X-Forwarded-For").and_then(|header| header.to_str().ok());
        format!("hello {}", client.unwrap_or_default())
    };
    let endless = async || {
        let start = stream::iter([Ok::<_, Infallible>("start")]);
        Body::from_stream(start.chain(stream::pending()))
    };
    let large = async || {
        let mebibyte = Ok::<_, Infallible>(Bytes::from(vec![0; 1 << 20]));
        Body::from_stream(stream::repeat(mebibyte).take(LARGE_MIB))
    };
    axum::Router::new()
        .route("/", get(greeting))
        .route("/endless", get(endless))
        .route("/large", get(large))
}
