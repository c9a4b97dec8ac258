//! App connectors: routes that they learn from DNS queries, and the end of these routes.

use std::time::Duration;

use anyhow::{Result, ensure};
use hydrascale_kit::clients::Tailscaled;
use hydrascale_kit::process::Signal;
use hydrascale_kit::program::Program;
use hydrascale_kit::tailnet::Tailnet;
use hydrascale_kit::{Context, wait};
use serde_json::json;
use tokio::net::UdpSocket;
use tokio::task::JoinSet;

use crate::tailscaled::routes::{GREETING, Host, join};

const ADDRESS: &str = "198.51.100.7";
const SHOP: &str = "*.shop.test";
const OTHER: &str = "other.test";
const LIMIT: Duration = Duration::from_secs(60);

pub(crate) async fn learn_and_withdraw(context: Context) -> Result<()> {
    let mut site = Site::start(&context).await?;
    site.tailnet.kill_leader().await?;
    site.learn().await?;

    context.step("the last application is removed");
    set_domains(&mut site.tailnet, &[]).await?;
    site.expect_withdrawn().await?;
    site.expect_forgotten().await
}

pub(crate) async fn former_connector(context: Context) -> Result<()> {
    let mut site = Site::start(&context).await?;
    site.learn().await?;
    context.step("one of two domains is removed");
    set_domains(&mut site.tailnet, &[OTHER]).await?;
    site.expect_withdrawn().await?;

    for domains in [&[OTHER][..], &[]] {
        set_domains(&mut site.tailnet, &[SHOP, OTHER]).await?;
        site.learn().await?;
        context.step(&format!("a dead connector is left with {domains:?}"));
        site.connector.process().signal(Signal::Kill).await?;
        set_domains(&mut site.tailnet, domains).await?;
        site.expect_withdrawn().await?;
        site.connector = site.connector.restart(Program::Tailscale).await?;
        site.expect_forgotten().await?;
    }

    set_domains(&mut site.tailnet, &[SHOP]).await?;
    site.learn().await?;
    context.step("the node stops being a connector, and still advertises the route");
    site.connector.run("set --advertise-connector=false").await?;
    site.expect_withdrawn().await?;
    site.connector.expect("debug prefs", ADDRESS).await.map(drop)
}

/// A connector for the domains of a host, and a client that uses it.
struct Site {
    tailnet: Tailnet,
    host: Host,
    laptop: Tailscaled,
    connector: Tailscaled,
    _name_server: JoinSet<Result<()>>,
}

impl Site {
    async fn start(context: &Context) -> Result<Self> {
        let mut tailnet = Tailnet::start(context).await?;
        let (laptop, user) = join(&mut tailnet, "laptop", "--accept-routes").await?;
        set_domains(&mut tailnet, &[SHOP, OTHER]).await?;
        let flags = "--advertise-connector --advertise-tags=tag:connector";
        Ok(Self {
            host: Host::start(ADDRESS, user).await?,
            connector: tailnet.join("connector", flags).await?,
            _name_server: name_server([198, 51, 100, 7]).await?,
            tailnet,
            laptop,
        })
    }

    /// Resolves the name of the host, which makes it reachable.
    async fn learn(&self) -> Result<()> {
        self.connector.expect_status(SHOP).await?;
        self.laptop.expect("dns status", "shop.test").await?;
        self.laptop.reach("connector").await?;
        self.host.is_hidden_from(&self.laptop).await?;
        self.laptop.resolve("www.shop.test", ADDRESS).await?;
        let connect = &self.host.connect;
        self.laptop.expect(connect, GREETING).await.map(drop)
    }

    /// Waits until the laptop has no route to the host.
    async fn expect_withdrawn(&self) -> Result<()> {
        wait::until_ok("the route is withdrawn", LIMIT, async || {
            let routes = self.laptop.peer("connector").await?["AllowedIPs"].to_string();
            ensure!(!routes.contains(ADDRESS), "{routes}");
            Ok(())
        })
        .await?;
        self.host.is_hidden_from(&self.laptop).await
    }

    /// Waits until the connector no longer advertises the route.
    async fn expect_forgotten(&self) -> Result<()> {
        wait::until_ok("the connector forgets the route", LIMIT, async || {
            let prefs = self.connector.run("debug prefs").await?;
            ensure!(!prefs.contains(ADDRESS), "{prefs}");
            Ok(())
        })
        .await
    }
}

/// Sets a policy with one application, or with none if there are no domains.
async fn set_domains(tailnet: &mut Tailnet, domains: &[&str]) -> Result<()> {
    let mut policy = json!({
        "tagOwners": {"tag:connector": ["alice@"]},
        "grants": [
            {"src": ["alice@"], "dst": ["tag:connector"], "ip": ["tcp:53"]},
            {"src": ["alice@"], "dst": ["autogroup:internet"], "ip": ["*"]},
        ],
        "autoApprovers": {"routes": {"0.0.0.0/0": ["tag:connector"]}},
    });
    if !domains.is_empty() {
        let app = json!({"name": "shop", "connectors": ["tag:connector"], "domains": domains});
        policy["nodeAttrs"] =
            json!([{"target": ["*"], "app": {"tailscale.com/app-connectors": [app]}}]);
    }
    tailnet.set_policy(&policy).await
}

/// Starts the name server of the namespace; it answers queries about `shop.test` with `address`.
async fn name_server(address: [u8; 4]) -> Result<JoinSet<Result<()>>> {
    /// End of a question: the domain, type A, class IN.
    const QUESTION: &[u8] = b"\x04shop\x04test\0\0\x01\0\x01";
    /// Header after the id: a response with one question and one record.
    const HEADER: &[u8] = &[0x81, 0x80, 0, 1, 0, 1, 0, 0, 0, 0];
    /// Record before its address: the name of the question, type A, class IN, valid for 60 s.
    const RECORD: &[u8] = &[0xc0, 12, 0, 1, 0, 1, 0, 0, 0, 60, 0, 4];
    let socket = UdpSocket::bind("127.0.0.1:53").await?;
    let mut task = JoinSet::new();
    task.spawn(async move {
        let mut query = [0; 512];
        loop {
            let (len, from) = socket.recv_from(&mut query).await?;
            if let Some(end) = (12..=len).find(|end| query[..*end].ends_with(QUESTION)) {
                let response = [&query[..2], HEADER, &query[12..end], RECORD, &address].concat();
                socket.send_to(&response, from).await?;
            }
        }
    });
    Ok(task)
}
