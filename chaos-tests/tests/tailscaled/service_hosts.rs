//! Tailscale Services: one address that moves between hosts.

use std::cell::Cell;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use futures::future::try_join_all;
use hydrascale_kit::clients::Tailscaled;
use hydrascale_kit::cluster::Options;
use hydrascale_kit::network::address::replica_ip;
use hydrascale_kit::pebble::{self, Settings};
use hydrascale_kit::process::Signal;
use hydrascale_kit::program::{Program, is_tailscale_at_least};
use hydrascale_kit::tailnet::Tailnet;
use hydrascale_kit::{Context, wait};
use serde_json::json;
use tokio::time::sleep;

use crate::tailscaled::dns::BUILTIN;

const NAME: &str = "web.tail.test";
const LIMIT: Duration = Duration::from_secs(60);
const FAILOVER_LIMIT: Duration = Duration::from_secs(15);
/// Pause between two requests of a viewer.
const PAUSE: Duration = Duration::from_millis(100);
/// Number of requests of each viewer that must succeed after a drain has moved it.
const REQUESTS_AFTER_DRAIN: usize = 10;
/// Part of the error of curl if no host has accepted the connection.
const NOT_CONNECTED: &str = "SOCKS5";

pub(crate) async fn failover(context: Context) -> Result<()> {
    if !is_tailscale_at_least(94) {
        context.step("NOT APPLICABLE: clients before 1.94 need --accept-routes for a service");
        return Ok(());
    }
    let mut site = Site::start(&context).await?;
    let one = site.host("one", "tag:web").await?;
    let two = site.host("two", "tag:other").await?;
    site.expect_hosts("the host is not approved").await?;
    site.all_reach(Some("one")).await?;
    site.check_stranger().await?;

    context.step("the second host is approved after the leader has died");
    site.kill_leader(&[&one, &two]).await?;
    site.tailnet.administer("services approve svc:web two").await?;
    site.drain(&one, &two).await?;

    one.run("serve advertise svc:web").await?;
    site.drain(&two, &one).await?;
    two.run("serve advertise svc:web").await?;

    context.step("the host of the first viewer freezes, and later is killed");
    let mut hosts = [one, two];
    for (signal, what) in [(Signal::Stop, "a freeze"), (Signal::Kill, "a kill")] {
        site.wait_healthy().await?;
        let used = site.all_reach(None).await?;
        hosts.sort_by_key(|host| host.hostname() != used);
        site.fail(&hosts[0], signal, what, &hosts[1]).await?;
        if matches!(signal, Signal::Stop) {
            hosts[0].process().signal(Signal::Continue).await?;
        }
    }

    context.step("the other host gets a certificate for the name of the service");
    site.check_https(&hosts[1]).await
}

/// Tailnet with the service `svc:web` and three nodes that may use it.
struct Site {
    context: Context,
    tailnet: Tailnet,
    viewers: Vec<Tailscaled>,
    /// IPv4 address of the service.
    address: String,
}

impl Site {
    async fn start(context: &Context) -> Result<Self> {
        let options = Options { dns_lines: BUILTIN, ..Options::default() };
        let mut tailnet = Tailnet::start_with(context, options).await?;
        let policy = json!({
            "tagOwners": {"tag:web": [], "tag:other": [], "tag:stranger": []},
            "autoApprovers": {"services": {"svc:web": ["tag:web"]}},
            "grants": [
                {"src": ["alice@"], "dst": ["svc:web"], "ip": ["tcp:80", "tcp:443"]},
                {"src": ["tag:stranger"], "dst": ["tag:web"], "ip": ["*"]},
            ],
        });
        tailnet.set_policy(&policy).await?;
        let create = "services create svc:web --ports tcp:80";
        let service = tailnet.administer(create).await?;
        let address = service["addrs"][0].as_str().context("no address")?;
        let mut viewers = Vec::new();
        for name in ["laptop", "phone", "desktop"] {
            viewers.push(tailnet.join(name, "").await?);
        }
        Ok(Self { context: context.clone(), address: address.to_owned(), tailnet, viewers })
    }

    async fn tagged(&mut self, name: &str, tag: &str) -> Result<Tailscaled> {
        let mut options = self.tailnet.client(name);
        options.auth_key = self.tailnet.create_key(&format!("--tags {tag}")).await?;
        self.tailnet.join_with(Program::Tailscale, &options, "").await
    }

    /// Starts a node that answers requests for the service with its name.
    async fn host(&mut self, name: &str, tag: &str) -> Result<Tailscaled> {
        let host = self.tagged(name, tag).await?;
        host.run(&format!("serve --service=svc:web --http=80 text:{name}")).await?;
        Ok(host)
    }

    /// Kills the leader, and waits until no node has its relay as home. Until then, two nodes that have
    /// not exchanged packets may not find each other.
    async fn kill_leader(&mut self, hosts: &[&Tailscaled]) -> Result<()> {
        let cluster = &self.tailnet.cluster;
        let leader = cluster.leader().await?;
        let relay = cluster.replica(leader)?.name().to_owned();
        self.tailnet.cluster.kill(leader).await?;
        for client in self.viewers.iter().chain(hosts.iter().copied()) {
            let look = async || {
                sleep(PAUSE).await;
                let status = client.status().await.ok()?;
                (status["Self"]["Relay"] != relay).then_some(())
            };
            wait::until("the client has another home relay", LIMIT, look).await?;
        }
        Ok(())
    }

    /// Waits until `services hosts` prints `text`.
    async fn expect_hosts(&mut self, text: &str) -> Result<()> {
        let look = async || {
            let hosts = self.tailnet.administer("services hosts svc:web").await.ok()?;
            hosts.to_string().contains(text).then_some(())
        };
        wait::until(&format!("a host has {text}"), LIMIT, look).await.map(drop)
    }

    /// Waits until both hosts can get connections.
    async fn wait_healthy(&mut self) -> Result<()> {
        let look = async || {
            let hosts = self.tailnet.administer("services hosts svc:web").await.ok()?;
            (hosts[0]["problem"] == "" && hosts[1]["problem"] == "").then_some(())
        };
        wait::until("both hosts are healthy", LIMIT, look).await.map(drop)
    }

    /// Requests the page, which is the name of the host.
    async fn request(&self, viewer: &Tailscaled, seconds: u32) -> Result<String> {
        let line = format!("--max-time {seconds} --proxy {} http://{NAME}/", viewer.proxy_url());
        pebble::curl(&self.context, &line).await
    }

    /// Waits until each viewer gets the page, from `host` if one is given. Returns the host of the
    /// first viewer.
    async fn all_reach(&self, host: Option<&str>) -> Result<String> {
        let reach = async |viewer: &Tailscaled| {
            let look = async || {
                sleep(PAUSE).await;
                let page = self.request(viewer, 1).await.ok()?;
                host.is_none_or(|host| host == page).then_some(page)
            };
            let what = format!("{} gets the page from {host:?}", viewer.hostname());
            anyhow::Ok(wait::until(&what, LIMIT, look).await?.0)
        };
        let mut pages = try_join_all(self.viewers.iter().map(reach)).await?;
        Ok(pages.swap_remove(0))
    }

    /// Drains a host under steady requests.
    async fn drain(&mut self, host: &Tailscaled, other: &Tailscaled) -> Result<()> {
        self.wait_healthy().await?;
        self.all_reach(None).await?;
        let is_drained = Cell::new(false);
        let drain = async {
            host.run("serve drain svc:web").await?;
            is_drained.set(true);
            Ok(())
        };
        let viewers = self.viewers.iter();
        let requests =
            viewers.map(|viewer| self.keep_requesting(viewer, other.hostname(), &is_drained));
        let (resets, ()) = tokio::try_join!(try_join_all(requests), drain)?;
        let resets = resets.into_iter().filter(|was_reset| *was_reset).count();
        self.context
            .measured("connections that were open at the move of a drain", resets.to_string());
        Ok(())
    }

    /// Sends requests until a drain has moved the viewer to `host`, and some more. Only a connection
    /// that is open at the move may fail, since the new host does not know it; returns true if one did.
    async fn keep_requesting(
        &self,
        viewer: &Tailscaled,
        host: &str,
        is_drained: &Cell<bool>,
    ) -> Result<bool> {
        let name = viewer.hostname();
        let deadline = Instant::now() + LIMIT;
        let mut after = 0;
        let mut was_reset = false;
        while after < REQUESTS_AFTER_DRAIN {
            ensure!(Instant::now() < deadline, "{name} does not move to {host}");
            match self.request(viewer, 10).await {
                Ok(page) if page == host => after += usize::from(is_drained.get()),
                Ok(page) => ensure!(!was_reset && after == 0, "{name} is still at {page}"),
                Err(error) if was_reset || after > 0 => return Err(error),
                Err(error) if error.to_string().contains(NOT_CONNECTED) => return Err(error),
                Err(_) => was_reset = true,
            }
            sleep(PAUSE).await;
        }
        Ok(was_reset)
    }

    /// Sends a signal to a host, and checks the time until all viewers use the other one.
    async fn fail(
        &self,
        host: &Tailscaled,
        signal: Signal,
        what: &str,
        other: &Tailscaled,
    ) -> Result<()> {
        let begin = Instant::now();
        host.process().signal(signal).await?;
        self.all_reach(Some(other.hostname())).await?;
        let what = format!("failover of a service after {what}");
        self.context.check_time(&what, begin.elapsed(), FAILOVER_LIMIT)
    }

    /// Checks that a node without a grant has no access, although it may use all ports of the host.
    async fn check_stranger(&mut self) -> Result<()> {
        let stranger = self.tagged("stranger", "tag:stranger").await?;
        stranger.reach("one").await?;
        self.viewers[0].resolve(NAME, &self.address).await?;
        stranger.expect(&format!("dns query {NAME}"), "NameError").await?;
        let proxy = stranger.proxy_url();
        let address = &self.address;
        let line = format!("--max-time 2 --proxy {proxy} --header Host:{NAME} http://{address}/");
        let page = pebble::curl(&self.context, &line).await;
        ensure!(page.is_err(), "the stranger gets {page:?}");
        Ok(())
    }

    async fn check_https(&self, host: &Tailscaled) -> Result<()> {
        let (replica, _) = self.tailnet.cluster.running().last().context("no replica")?;
        let name_server = replica_ip(replica).to_string();
        let _pebble = pebble::start(&self.context, Settings::at(&name_server)).await?;
        host.run("serve --service=svc:web --https=443 text:secure").await?;
        let line = format!("--proxy {} https://{NAME}/", self.viewers[0].proxy_url());
        let page = pebble::curl(&self.context, &line).await?;
        ensure!(page == "secure", "the page is {page:?}");
        Ok(())
    }
}
