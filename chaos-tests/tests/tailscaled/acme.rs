//! Certificate of the cluster from Pebble.

use std::collections::HashSet;
use std::fs;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use data_encoding::BASE64;
use hydrascale_kit::balancer::Balancer;
use hydrascale_kit::clients::Tailscaled;
use hydrascale_kit::cluster::{Options, Tls};
use hydrascale_kit::network::address::{BALANCER_IP, CONTROL_NAME, replica_ip};
use hydrascale_kit::network::netns;
use hydrascale_kit::pebble::{self, Pebble, Settings};
use hydrascale_kit::process::Signal;
use hydrascale_kit::program::{Program, is_tailscale_at_least};
use hydrascale_kit::{Context, http, wait};
use serde_json::{Value, json};
use tokio::time::sleep;

use crate::doctor::doctor;
use crate::tailscaled::tailnet::{Paths, Tailnet};
use crate::tailscaled::tls_probe::{self, wait_served};
use crate::tailscaled::{dns, knot};

const LIMIT: Duration = Duration::from_secs(60);
/// Time from the issue of a certificate until every listener serves it.
const SERVE_LIMIT: Duration = Duration::from_secs(2);
/// Lines of Pebble's log.
const ORDERED: &str = "Added order";
const ISSUED: &str = "Issued certificate";

/// Returns the keys of ACME with additional lines. Port 14001 is Pebble, and 14000 its proxy.
macro_rules! keys {
    ($port:literal, $lines:literal) => {
        concat!(
            "tls_letsencrypt_hostname: control.test\nacme_email: ops@example.com\n",
            "acme_url: https://127.0.0.1:",
            $port,
            "/dir\nacme_profile: test\n",
            $lines
        )
    };
}

/// Tailnet with its certificate authority.
struct World {
    context: Context,
    tailnet: Tailnet,
    pebble: Pebble,
}

pub(crate) async fn one_order(context: Context) -> Result<()> {
    let keys = keys!(14001, "tls_letsencrypt_listen: $ADDRESS:80");
    let mut world = World::start(context, Settings::default(), keys, "").await?;
    let leader = world.tailnet.cluster.leader().await?;
    world.pebble.signal(Signal::Continue).await?;
    world.pebble.wait_for("POST /my-order/").await?;
    world.pebble.signal(Signal::Stop).await?;
    world.tailnet.cluster.kill(leader).await?;
    ensure!(world.pebble.times("POST /chalZ/").is_empty(), "the validation has begun");
    let follower = 3 - leader - world.tailnet.cluster.leader().await?;
    world.tailnet.balancer.route_to(|index| index == follower).await?;
    world.pebble.signal(Signal::Continue).await?;
    let first = world.next_certificate("").await?;
    world.check_delay()?;
    world.check_orders(1)?;
    let follower = world.tailnet.cluster.replica(follower)?;
    let answered = follower.metric("hydrascale_acme_challenges_total").await?;
    ensure!(answered == 3.0, "the follower answered {answered} of 3 validations");
    world.tailnet.cluster.up(leader).await?;

    let second = renew_under_connections(&mut world, &first).await?;
    let cluster = &mut world.tailnet.cluster;
    for index in 0..3 {
        cluster.kill(index).await?;
    }
    let asked = world.pebble.times("renewalInfo").len();
    // The first replica has no quorum.
    for index in 0..3 {
        cluster.start_replica(index)?;
        wait_served(&world.context, cluster, &second).await?;
    }
    let has_asked = async || (world.pebble.times("renewalInfo").len() > asked).then_some(());
    wait::until("the new leader has checked the certificate", LIMIT, has_asked).await?;
    world.check_orders(2)
}

/// Renews the certificate while clients use the relays. Returns the new chain.
async fn renew_under_connections(world: &mut World, old: &str) -> Result<String> {
    world.tailnet.balancer.route_to(|_| true).await?;
    world.tailnet.balancer.wait_checked().await?;
    let clients = [world.join("laptop", 1).await?, world.join("server", 2).await?];
    for client in &clients {
        wait_for_all_relays(client).await?;
    }
    clients[0].reach("server").await?;
    let marks = clients.each_ref().map(|client| client.process().log().mark());
    let address = world.tailnet.cluster.replica(0)?.client_address();
    let mut open = tls_probe::connect(&world.context, address).await?;
    world.tailnet.administer("certificate renew").await?;
    let new = tokio::select! {
        new = world.next_certificate(old) => new?,
        ended = tls_probe::keep_using(&mut open) => match ended? {},
    };
    world.check_delay()?;
    world.pebble.wait_for("is a replacement of").await?;
    let _phone = world.join("phone", 0).await?;
    for (client, mark) in clients.iter().zip(marks) {
        client.reach("phone").await?;
        // Other lines with `PollNetMap` are reports of endpoints, which a client sends at any time.
        let signs =
            ["derp-region-redefined", "derp.Recv", "PollNetMap: stream=true", "error: PollNetMap"];
        let is_sign = |line: &str| signs.iter().any(|sign| line.contains(sign));
        let lines = client.process().log().lines_since(mark, is_sign);
        ensure!(lines.is_empty(), "a connection has ended: {lines:?}");
    }
    Ok(new)
}

/// Waits until each region starts with another relay. The relay of a replica that has started slowly
/// returns only after some seconds, and the clients then reconnect.
async fn wait_for_all_relays(client: &Tailscaled) -> Result<()> {
    wait::until_ok("all relays have returned", LIMIT, async || {
        let map: Value = client.run("debug derp-map").await?.parse()?;
        let regions = map["Regions"].as_object().context("no regions")?;
        let first: HashSet<_> =
            regions.values().map(|region| &region["Nodes"][0]["HostName"]).collect();
        ensure!(first.len() == 3, "the regions start with {first:?}");
        Ok(())
    })
    .await
}

pub(crate) async fn tls_alpn_and_renewal_information(context: Context) -> Result<()> {
    let keys = keys!(14001, "tls_letsencrypt_challenge_type: TLS-ALPN-01");
    let settings = Settings { lifetime: Duration::from_hours(6 * 24), ..Settings::default() };
    let mut world = World::start(context, settings, keys, "").await?;
    let first = world.first_certificate().await?;
    world.pebble.wait_for("renewalInfo").await?;
    let _laptop = world.join("laptop", 0).await?;
    let replica = world.tailnet.cluster.replica(0)?;
    let days_left = (replica.metric("hydrascale_acme_expiry_timestamp_seconds").await?
        - replica.metric("hydrascale_acme_renewal_timestamp_seconds").await?)
        / 86_400.0;
    ensure!((0.99..3.01).contains(&days_left), "the renewal is {days_left} days before the end");

    let past = json!({"start": "2020-01-01T00:00:00Z", "end": "2020-01-02T00:00:00Z"});
    world.pebble.suggest_window(&first, &past).await?;
    world.tailnet.kill_leader().await?;
    world.next_certificate(&first).await?;
    world.pebble.wait_for("is a replacement of").await?;
    world.check_orders(2)
}

pub(crate) async fn doctor_and_port_80(context: Context) -> Result<()> {
    const REMEDY: &str = "HYDRASCALE_ACME=1";
    let keys = keys!(14001, "tls_letsencrypt_listen: $ADDRESS:80");
    let world = World::start(context.clone(), Settings::default(), keys, "").await?;
    let replica = world.tailnet.cluster.replica(0)?;
    let url = Tls::Acme.url();
    let expect = async |is_named: bool| {
        for args in [&[][..], &[url.as_str()]] {
            let (_, findings) = doctor(replica, args).await?;
            ensure!(findings.contains(REMEDY) == is_named, "{findings}");
        }
        Ok(())
    };
    expect(false).await?;

    context.step("the balancer redirects all requests on port 80");
    drop(world.tailnet.balancer);
    wait_status((BALANCER_IP, 80).into(), None).await?;
    let balancer = Balancer::start_with(&context, Tls::Replicas).await?;
    balancer.wait_checked().await?;
    balancer.check_redirect().await?;
    expect(true).await
}

pub(crate) async fn two_thirds(context: Context) -> Result<()> {
    let keys = keys!(14000, "tls_letsencrypt_listen: $ADDRESS:80");
    let settings = Settings { lifetime: Duration::from_secs(30), ..Settings::default() };
    let mut world = World::start(context, settings, keys, "").await?;
    world.pebble.intercept("http-request return status 503 if { path_sub renewalInfo }").await?;
    let first = world.first_certificate().await?;
    world.wait_warning("renewal information").await?;
    world.tailnet.kill_leader().await?;
    world.next_certificate(&first).await?;
    world.check_orders(2)?;
    let age = world.pebble.times(ORDERED)[1] - world.pebble.times(ISSUED)[0];
    ensure!((18..28).contains(&age.as_secs()), "renewed after {age:?} of 30 s");
    Ok(())
}

pub(crate) async fn own_name_servers(context: Context) -> Result<()> {
    by_dns(context, &replica_ip(2).to_string(), dns::BUILTIN).await
}

pub(crate) async fn dynamic_updates(context: Context) -> Result<()> {
    fs::write(context.scratch().join("tsig.secret"), BASE64.encode(&knot::SECRET))?;
    let _primary = knot::primary(&context, &knot::SECRET).await?;
    let _secondary = knot::secondary(&context).await?;
    by_dns(context, knot::SECONDARY, dns::RFC_2136).await
}

async fn by_dns(context: Context, server: &str, dns_lines: &'static str) -> Result<()> {
    let keys = keys!(14001, "tls_letsencrypt_challenge_type: DNS-01");
    let mut world = World::start(context, Settings::at(server), keys, dns_lines).await?;
    world.tailnet.cluster.kill(0).await?;
    world.first_certificate().await?;
    knot::expect(server, "_acme-challenge.control.test TXT", "ANSWER: 0").await?;
    world.join("laptop", 1).await?;
    world.check_orders(1)
}

pub(crate) async fn failing_authority(context: Context) -> Result<()> {
    let keys = keys!(14000, "tls_letsencrypt_listen: $ADDRESS:80");
    let mut world = World::start(context, Settings::default(), keys, "").await?;
    world.tailnet.balancer.set_redirect_open(false).await?;
    world.pebble.signal(Signal::Continue).await?;
    world.wait_warning("has refused the order").await?;
    world.tailnet.balancer.set_redirect_open(true).await?;
    world.tailnet.administer("certificate renew").await?;
    let first = world.next_certificate("").await?;

    let problem = json!({"type": "urn:ietf:params:acme:error:rateLimited"});
    let rule = format!(
        "http-request return status 429 content-type application/problem+json string '{problem}' \
         hdr Retry-After 25 if {{ path /order-plz }}"
    );
    world.pebble.intercept(&rule).await?;
    let limited_at = Instant::now();
    world.tailnet.administer("certificate renew").await?;
    world.wait_warning("rateLimited").await?;
    world.pebble.intercept("").await?;
    world.tailnet.kill_leader().await?;
    world.tailnet.administer("certificate renew").await?;
    world.wait_warning("next attempt at").await?;
    wait_served(&world.context, &world.tailnet.cluster, &first).await?;
    world.next_certificate(&first).await?;
    let orders = world.pebble.times(ORDERED);
    ensure!(orders.len() == 3, "there are {} orders", orders.len());
    ensure!((orders[2] - limited_at).as_secs() >= 25, "Retry-After was ignored");
    let status = world.tailnet.administer("cluster status").await?.to_string();
    ensure!(!status.contains("next attempt"), "the warning stays: {status}");
    Ok(())
}

pub(crate) async fn switching(context: Context) -> Result<()> {
    // Only one replica at a time can have this address.
    let keys = keys!(14001, "tls_letsencrypt_listen: 10.99.0.1:81");
    let settings = Settings { http_port: 81, ..Settings::default() };
    let mut world = World::start(context, settings, keys, "").await?;
    let first = world.first_certificate().await?;
    world.wait_warning("cannot listen on 10.99.0.1:81").await?;
    let laptop = world.join("laptop", 1).await?;
    let _server = world.join("server", 2).await?;
    world.tailnet.cluster.kill(0).await?;
    let client_port = world.tailnet.cluster.replica(1)?.client_address();
    for (command, plain, listener, cert_name) in [
        ("disable", 200, None, "sha256-raw:"),
        ("enable", 200, Some(302), CONTROL_NAME),
        ("enable --tls-only", 302, Some(302), CONTROL_NAME),
    ] {
        world.tailnet.administer(&format!("certificate {command}")).await?;
        wait_status(client_port, Some(plain)).await?;
        wait_status((BALANCER_IP, 81).into(), listener).await?;
        laptop.expect("debug derp-map", cert_name).await?;
        // Clients before 1.82 cannot verify a pinned certificate.
        if cert_name == CONTROL_NAME || is_tailscale_at_least(82) {
            laptop.reach("server").await?;
        }
    }
    wait_served(&world.context, &world.tailnet.cluster, &first).await?;
    world.check_orders(1)
}

/// Waits for this status of plain HTTP; `None` means a closed port.
async fn wait_status(address: SocketAddr, status: Option<u16>) -> Result<()> {
    let look = async || {
        let answer = http::get(address, "/version", LIMIT).await.ok();
        (answer.map(|answer| answer.status) == status).then_some(())
    };
    wait::until(&format!("{address} answers {status:?}"), LIMIT, look).await.map(drop)
}

impl World {
    /// Starts a new cluster, whose health checks pass while Pebble is paused.
    async fn start(
        context: Context,
        settings: Settings<'_>,
        blocks: &'static str,
        dns_lines: &'static str,
    ) -> Result<Self> {
        netns::add_host(CONTROL_NAME, &BALANCER_IP.to_string())?;
        let pebble = pebble::start(&context, settings).await?;
        pebble.signal(Signal::Stop).await?;
        let options = Options { tls: Tls::Acme, blocks, dns_lines, ..Options::default() };
        let tailnet = Tailnet::start_with(&context, options).await?;
        Ok(Self { context, tailnet, pebble })
    }

    /// Starts a client that reaches its peers only through relays.
    async fn join(&mut self, hostname: &str, home: usize) -> Result<Tailscaled> {
        let options = self.tailnet.client_at(hostname, home, Paths::Relayed)?;
        self.tailnet.join_with(Program::Tailscale, &options, "").await
    }

    async fn first_certificate(&self) -> Result<String> {
        self.pebble.signal(Signal::Continue).await?;
        self.next_certificate("").await
    }

    /// Waits until every listener serves another chain than `old`, and returns it.
    async fn next_certificate(&self, old: &str) -> Result<String> {
        let is_new = |chain: &Value| chain.is_string() && *chain != old;
        let status = self.wait_answer("certificate", |status| is_new(&status["chain"])).await?;
        let chain = status["chain"].as_str().unwrap_or_default();
        wait_served(&self.context, &self.tailnet.cluster, chain).await?;
        Ok(chain.to_owned())
    }

    async fn wait_warning(&self, text: &str) -> Result<()> {
        let has_warning = |status: &Value| status["warnings"].to_string().contains(text);
        let status = self.wait_answer("cluster/status", has_warning).await?;
        self.context.step(&status["warnings"].to_string());
        Ok(())
    }

    async fn wait_answer(&self, route: &str, holds: impl Fn(&Value) -> bool) -> Result<Value> {
        let (_, replica) = self.tailnet.cluster.running().last().context("no replica")?;
        let path = format!("/api/v1/{route}");
        let mut last = Value::Null;
        let look = async || {
            sleep(Duration::from_millis(50)).await;
            let answer = http::get_local(&replica.socket(), &path, LIMIT).await.ok()?;
            last = serde_json::from_str(&answer.body).ok()?;
            holds(&last).then_some(())
        };
        let waited = wait::until("the status changes", LIMIT, look).await;
        waited.with_context(|| format!("last answer of {path}: {last}"))?;
        Ok(last)
    }

    fn check_delay(&self) -> Result<()> {
        let delay = self.pebble.times(ISSUED).last().context("no certificate")?.elapsed();
        let what = "time until every listener serves an issued certificate";
        self.context.check_time(what, delay, SERVE_LIMIT)
    }

    fn check_orders(&self, count: usize) -> Result<()> {
        let found = [ORDERED, ISSUED].map(|text| self.pebble.times(text).len());
        ensure!(found == [count; 2], "orders and certificates are {found:?}, not {count}");
        Ok(())
    }
}
