//! DNS records, certificates, and `tailscale serve`.

use std::fs;

use anyhow::{Context as _, Result, ensure};
use data_encoding::BASE64;
use hydrascale_kit::Context;
use hydrascale_kit::clients::Tailscaled;
use hydrascale_kit::cluster::Options;
use hydrascale_kit::network::address::replica_ip;
use hydrascale_kit::pebble::{self, Settings};
use hydrascale_kit::program::is_tailscale_at_least;
use serde_json::{Value, json};

use crate::tailscaled::knot;
use crate::tailscaled::tailnet::Tailnet;

pub(crate) const BUILTIN: &str = "
  funnel_addresses: [192.0.2.80, '2001:db8::80']
  certificates:
    provider: builtin
    builtin: {listen_addr: '$ADDRESS:53', nameservers: [replicas.test]}";
pub(crate) const RFC_2136: &str = "
  funnel_addresses: [192.0.2.80, '2001:db8::80']
  certificates:
    provider: rfc2136
    rfc2136: {server: '127.0.0.1:53', zone: test, key_name: acme, key_file: ../tsig.secret}";
/// Continues the block `nameservers`.
const SPLIT: &str = "
    split: {corp.test: [127.0.0.2]}
  extra_records: [{name: git.tail.test, type: A, value: 100.64.0.77}]";
const ALIAS: &str = "
  extra_records: [{name: ci.tail.test, type: ALIAS, value: web.tail.test}]";

pub(crate) async fn own_name_servers(context: Context) -> Result<()> {
    let mut tailnet = start(&context, BUILTIN).await?;
    tailnet.kill_leader().await?;
    // The first client joins through the first replica.
    let (last, _) = tailnet.cluster.running().last().context("no replica")?;
    let server = replica_ip(last).to_string();
    let _pebble = pebble::start(&context, Settings::at(&server)).await?;
    let web = tailnet.join("web", "").await?;
    serve_https(&context, &mut tailnet, &web).await?;
    for (query, text) in [
        ("+tcp _acme-challenge.web.tail.test TXT", "ANSWER: 1"),
        ("+edns tail.test NS", "replicas.test"),
        ("web.tail.test CAA", "NOERROR"),
        ("web.tail.test A", "ANSWER: 0; AUTHORITY: 1"),
    ] {
        knot::expect(&server, query, text).await?;
    }
    start_funnel(&mut tailnet, &web, &server).await?;
    rename(&mut tailnet, &web, &server).await
}

pub(crate) async fn dynamic_updates(context: Context) -> Result<()> {
    fs::write(context.scratch().join("tsig.secret"), BASE64.encode(&knot::SECRET))?;
    let mut with_other_key = knot::primary(&context, &[8; 32]).await?;
    let _secondary = knot::secondary(&context).await?;
    let _pebble = pebble::start(&context, Settings::at(knot::SECONDARY)).await?;
    let mut tailnet = start(&context, RFC_2136).await?;
    let web = tailnet.join("web", "").await?;
    let refused = format!("{:?}", web.run("cert web.tail.test").await);
    ensure!(refused.contains("the DNS provider failed"), "{refused}");
    let status = tailnet.administer("cluster status").await?.to_string();
    ensure!(status.contains("BadSig"), "no alarm: {status}");

    with_other_key.kill().await?;
    let _primary = knot::primary(&context, &knot::SECRET).await?;
    serve_https(&context, &mut tailnet, &web).await?;
    let status = tailnet.administer("cluster status").await?.to_string();
    ensure!(!status.contains("DNS pro"), "the alarm stays: {status}");
    start_funnel(&mut tailnet, &web, knot::SECONDARY).await?;
    tailnet.kill_leader().await?;
    rename(&mut tailnet, &web, knot::SECONDARY).await
}

pub(crate) async fn without_provider(context: Context) -> Result<()> {
    let mut tailnet = Tailnet::start(&context).await?;
    let web = tailnet.join("web", "").await?;
    tailnet.kill_leader().await?;
    let laptop = tailnet.join("laptop", "").await?;
    web.expect("serve --bg 8000", "--http=80").await?;
    web.expect("funnel --bg 8000", "Funnel needs").await?;
    web.expect("serve status", "No serve config").await?;
    web.run("serve --bg --http=80 text:hello").await?;
    fetch(&context, &laptop, "http").await
}

pub(crate) async fn records(context: Context) -> Result<()> {
    let _server = knot::secondary(&context).await?;
    let mut tailnet = start(&context, SPLIT).await?;
    let laptop = tailnet.join("laptop", "").await?;
    for address in ["100.64.0.9", "fd7a:115c:a1e0::9"] {
        let add = format!("dns add wiki.tail.test {address}");
        tailnet.administer(&add).await?;
        laptop.resolve("wiki.tail.test", address).await?;
    }
    tailnet.kill_leader().await?;
    let wiki = tailnet.join("wiki", "").await?;
    wiki.expect_status("wiki-1.tail.test").await?;
    wiki.resolve("wiki.tail.test", "100.64.0.9").await?;
    tailnet.administer("dns delete wiki.tail.test").await?;
    laptop.expect("dns query wiki.tail.test", "NameError").await?;
    laptop.resolve("git.tail.test", "100.64.0.77").await?;
    laptop.resolve("docs.corp.test", "192.0.2.7").await?;

    // The proxy of a client looks up records in a table of its own.
    wiki.run("serve --bg --http=80 text:hello").await?;
    let address = wiki.run("ip -4").await?;
    let add = format!("dns add wiki.tail.test {}", address.trim());
    tailnet.administer(&add).await?;
    laptop.resolve("wiki.tail.test", &address).await?;
    laptop.reach("wiki-1").await?;
    let proxy = laptop.proxy_url();
    let line = format!("--proxy {proxy} --header Host:wiki-1 http://wiki.tail.test/");
    pebble::curl(&context, &line).await.map(drop)
}

pub(crate) async fn aliases_and_profiles(context: Context) -> Result<()> {
    let _server = knot::secondary(&context).await?;
    let mut tailnet = start(&context, ALIAS).await?;
    tailnet.set_policy(&policy_with_group(&["alice@"])).await?;
    let laptop = tailnet.join("laptop", "").await?;
    let app = tailnet.join("app", "").await?;
    aliases(&mut tailnet, &laptop, &app).await?;
    profiles(&mut tailnet, &laptop, &app).await
}

fn policy_with_group(members: &[&str]) -> Value {
    json!({
        "groups": {"group:eng": members},
        "tagOwners": {"tag:lab": []},
        "grants": [{"src": ["alice@"], "dst": ["alice@", "svc:shop"], "ip": ["*"]}],
    })
}

/// Leaves `app` with a tag, with which the two nodes do not see each other.
async fn aliases(tailnet: &mut Tailnet, laptop: &Tailscaled, app: &Tailscaled) -> Result<()> {
    let id = app.id().await?;
    let names = ["git.tail.test", "ci.tail.test"];
    let status = tailnet.administer("cluster status").await?.to_string();
    ensure!(status.contains("no node is called web"), "{status}");
    for line in [
        "dns add git.tail.test app",
        &format!("nodes rename -i {id} web"),
        &format!("nodes rename -i {id} store"),
        &format!("nodes set-ip -i {id} 100.64.7.7"),
        "services create svc:shop --ports tcp:80",
        "dns add buy.tail.test svc:shop",
    ] {
        tailnet.administer(line).await?;
    }
    for name in names {
        laptop.resolve(name, "100.64.7.7").await?;
    }
    let records = tailnet.administer("dns list").await?;
    let address = records[2]["addresses"][0]
        .as_str()
        .with_context(|| format!("the service has no address: {records}"))?;
    laptop.resolve("buy.tail.test", address).await?;

    tailnet.administer(&format!("nodes tag -i {id} -t tag:lab")).await?;
    laptop.expect("dns query git.tail.test", "NameError").await?;
    app.expect("dns query buy.tail.test", "NameError").await?;
    app.resolve("git.tail.test", "100.64.7.7").await
}

async fn profiles(tailnet: &mut Tailnet, laptop: &Tailscaled, app: &Tailscaled) -> Result<()> {
    let server = knot::SECONDARY;
    for profile in [
        format!("group:eng --split corp.test={server} --search-domains eng.test"),
        format!("tag:lab --nameservers {server}"),
    ] {
        tailnet.administer(&format!("dns profiles set {profile}")).await?;
    }
    for client in [laptop, app] {
        client.resolve("docs.corp.test", "192.0.2.7").await?;
    }
    laptop.expect("dns status", "eng.test").await?;
    let status = app.run("dns status").await?;
    ensure!(!status.contains("eng.test"), "{status}");

    // A client that has the new search domain has also got the policy before it.
    tailnet.set_policy(&policy_with_group(&[])).await?;
    tailnet.administer("dns set search-domains all.test").await?;
    let status = laptop.expect("dns status", "all.test").await?;
    ensure!(!status.contains("eng.test") && !status.contains("corp.test"), "{status}");
    Ok(())
}

async fn start(context: &Context, dns_lines: &'static str) -> Result<Tailnet> {
    let options = Options { dns_lines, ..Options::default() };
    Tailnet::start_with(context, options).await
}

/// Gets a certificate at the first attempt, and fetches a page with it through a new peer.
async fn serve_https(context: &Context, tailnet: &mut Tailnet, web: &Tailscaled) -> Result<()> {
    web.run("cert web.tail.test").await?;
    web.run("serve --bg text:hello").await?;
    fetch(context, &tailnet.join("laptop", "").await?, "https").await
}

async fn fetch(context: &Context, peer: &Tailscaled, scheme: &str) -> Result<()> {
    peer.reach("web").await?;
    let line = format!("--proxy {} {scheme}://web.tail.test/", peer.proxy_url());
    let page = pebble::curl(context, &line).await?;
    ensure!(page == "hello", "the page is {page:?}");
    Ok(())
}

/// Turns Funnel on for the node, after which `server` must have the addresses of its name.
async fn start_funnel(tailnet: &mut Tailnet, web: &Tailscaled, server: &str) -> Result<()> {
    let policy = json!({
        "tagOwners": {"tag:ingress": []},
        "nodeAttrs": [
            {"target": ["tag:ingress"], "attr": ["funnel-ingress"]},
            {"target": ["autogroup:member"], "attr": ["funnel"]},
        ],
    });
    tailnet.set_policy(&policy).await?;
    web.expect_status("funnel-ports").await?;
    web.run("funnel --bg text:hello").await?;
    knot::expect(server, "web.tail.test A", "192.0.2.80").await?;
    knot::expect(server, "web.tail.test AAAA", "2001:db8::80").await?;
    knot::expect(server, "laptop.tail.test A", "ANSWER: 0").await
}

/// Renames the node and gets a certificate for its new name, a wildcard if the client supports it.
/// The challenge of the old name must disappear from `server`, and so must its address: the policy
/// no longer allows Funnel.
async fn rename(tailnet: &mut Tailnet, web: &Tailscaled, server: &str) -> Result<()> {
    let policy = json!({"nodeAttrs": [{"target": ["*"], "attr": ["dns-subdomain-resolve"]}]});
    tailnet.set_policy(&policy).await?;
    knot::expect(server, "web.tail.test A", "ANSWER: 0").await?;
    let line = format!("nodes rename -i {} shop", web.id().await?);
    tailnet.administer(&line).await?;
    web.expect_status("\"shop.tail.test\"").await?;
    let (command, values) = if is_tailscale_at_least(102) {
        ("cert *.shop.tail.test", "ANSWER: 2")
    } else {
        ("cert shop.tail.test", "ANSWER: 1")
    };
    web.run(command).await?;
    knot::expect(server, "_acme-challenge.shop.tail.test TXT", values).await?;
    knot::expect(server, "_acme-challenge.web.tail.test TXT", "ANSWER: 0").await
}
