//! The way to the control server: names, ports, the load balancer and the clock.

use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use axum::Router;
use axum::http::StatusCode;
use axum::response::Redirect;
use hydrascale_acme::{AcmeMetrics, Keys, Responder, challenge_routes};
use hydrascale_cluster::Alarm;
use hydrascale_config::{ApiSecret, PublicAddress, ServerUrl};
use hydrascale_findings::FindingCode;
use hydrascale_net::clock::{Clock, now};
use hydrascale_net::http_client::Proxies;
use hydrascale_raft::{Keyring, SealingKeys};
use hydrascale_types::{ReplicaId, ReplicaNames};
use tokio::io::{AsyncReadExt, AsyncWriteExt, copy_bidirectional};
use tokio::net::{TcpListener, TcpSocket, TcpStream};

use super::world::{
    Balancer, Issued, LOOPBACK, Replica, SHORT, assert_names, assert_silent, closed_port, cluster,
    config, from_outside, from_replica, listen, probe, web_server,
};
use crate::balancer::diagnose;
use crate::command::check_url;
use crate::host::Local;
use crate::port_80;
use crate::probe::{Probe, Target};
use crate::report::Severity::{Error, Warning};
use crate::report::{Check, Report};
use crate::server_url::Site;

const EXPECTS_PROXY: &str = "proxy_protocol: {client: [127.0.0.1]}\n";
const FORWARDS: Balancer = Balancer::Rewrites("host:", "x-forwarded-for: 192.0.2.1\r\nhost:");

async fn plain(addr: SocketAddr) -> Report {
    from_outside(&probe(), &format!("http://{addr}")).await
}

fn url(text: &str) -> ServerUrl {
    ServerUrl::parse(text).unwrap()
}

/// Checks a replica behind a balancer, on the replica's host.
async fn behind(balancer: Balancer, expects_proxy: bool, issued: Option<&Issued>) -> Report {
    let dir = tempfile::tempdir().unwrap();
    let mut replica = issued.map(Issued::replica).unwrap_or_default();
    replica.expects_proxy = expects_proxy;
    let addr = replica.start().await;
    let front = balancer.start(vec![addr]).await;
    let (url, tls) = match issued {
        Some(certificate) => {
            (format!("https://hs.test:{}", front.port()), certificate.install(dir.path()))
        }
        None => (format!("http://{front}"), ""),
    };
    let proxy = if expects_proxy { EXPECTS_PROXY } else { "" };
    let config = config(dir.path(), &url, &format!("listen_addr: {addr}\n{tls}{proxy}"));
    from_replica(&issued.map_or_else(probe, Issued::trusting), &config).await
}

#[tokio::test]
async fn the_proxy_protocol_is_named_if_only_one_side_has_it() {
    for issued in [None, Some(&Issued::valid())] {
        assert_silent(&behind(Balancer::SendsProxy, true, issued).await);
        let report = behind(Balancer::SendsProxy, false, issued).await;
        let advice = "add the balancer's address to proxy_protocol.client";
        assert_names(&report, Check::Balancer, Error, &[advice]);
        let report = behind(Balancer::Tcp, true, issued).await;
        let advice = ["requires the PROXY protocol from 127.0.0.1/32", "send-proxy-v2"];
        assert_names(&report, Check::Balancer, Error, &advice);
        let report = behind(Balancer::Tcp, false, issued).await;
        assert_names(&report, Check::Balancer, Warning, &["hides the address"]);
    }
}

#[tokio::test]
async fn a_host_that_reaches_itself_through_nat_gets_no_warning() {
    let dir = tempfile::tempdir().unwrap();
    let addr = Replica::default().start().await;
    let nat = Balancer::Tcp.start(vec![addr]).await;
    let mut config = config(dir.path(), &format!("http://{nat}"), &format!("listen_addr: {addr}"));
    config.derp.public_ipv4 = PublicAddress::Literal(LOOPBACK);
    assert_silent(&from_replica(&probe(), &config).await);
}

#[tokio::test]
async fn a_proxy_that_is_not_trusted_is_named() {
    let front = FORWARDS.start(vec![Replica::default().start().await]).await;
    assert_names(&plain(front).await, Check::Balancer, Warning, &["trusted_proxies"]);
    let trusting = Replica { trusts_proxy: true, ..Replica::default() };
    assert_silent(&plain(FORWARDS.start(vec![trusting.start().await]).await).await);
}

#[tokio::test]
async fn a_proxy_that_drops_the_upgrade_is_named() {
    let drops = Balancer::Rewrites("upgrade:", "x-upgrade:");
    let mut report = plain(drops.start(vec![Replica::default().start().await]).await).await;
    report.findings.retain(|finding| finding.severity == Error);
    assert_names(&report, Check::Balancer, Error, &["POST /ts2021", "Upgrade"]);
}

#[tokio::test]
async fn a_replica_that_the_balancer_never_uses_is_named() {
    let (first, log) = cluster(1).await;
    let replica = Replica { expects_proxy: true, ..Replica::default() };
    let mut addrs = vec![replica.clone().join(&first).await];
    for id in [2, 3] {
        let member = log.join(ReplicaId(id)).await.unwrap();
        addrs.push(replica.clone().join(&member).await);
    }
    let with = async |used: &[SocketAddr]| {
        let front = Balancer::SendsProxy.start(used.to_vec()).await;
        let dir = tempfile::tempdir().unwrap();
        let lines = format!("listen_addr: {}\n{EXPECTS_PROXY}", addrs[0]);
        from_replica(&probe(), &config(dir.path(), &format!("http://{front}"), &lines)).await
    };
    assert_silent(&with(&addrs).await);
    let report = with(&addrs[1..]).await;
    assert_names(&report, Check::Balancer, Warning, &["replicas b, c, but never"]);
    // A balancer may choose by the client's address.
    assert_silent(&with(&addrs[2..]).await);
}

#[tokio::test]
async fn a_name_with_the_addresses_of_the_replicas_is_no_balancer() {
    let (first, log) = cluster(1).await;
    let addr = Replica::default().join(&first).await;
    assert_silent(&plain(addr).await);
    let other_ip: IpAddr = "127.0.0.2".parse().unwrap();
    let listener = TcpListener::bind((other_ip, addr.port())).await.unwrap();
    Replica::default().serve(&log.join(ReplicaId(2)).await.unwrap(), listener).await;
    let url = &url(&format!("http://hs.test:{}", addr.port()));
    let site = Site { probe: &probe(), url, local: None };
    let mut report = Report::default();
    Box::pin(site.check_addresses(&[LOOPBACK, other_ip], &mut report)).await;
    let texts = ["no load balancer at 127.0.0.1, 127.0.0.2", "frozen", "haproxy.cfg"];
    assert_names(&report, Check::Balancer, Warning, &texts);
}

#[tokio::test]
async fn a_balancer_on_the_host_of_its_replica_counts_unless_a_dial_plan_bypasses_it() {
    let (first, log) = cluster(1).await;
    let _second = log.join(ReplicaId(2)).await.unwrap();
    let check = async |balancer: Balancer, replica: Replica| {
        plain(balancer.start(vec![replica.join(&first).await]).await).await
    };
    let replica = Replica { expects_proxy: true, ..Replica::default() };
    assert_silent(&check(Balancer::SendsProxy, replica.clone()).await);
    assert_silent(&check(FORWARDS, Replica { trusts_proxy: true, ..Replica::default() }).await);
    let report = check(Balancer::Tcp, Replica::default()).await;
    assert_names(&report, Check::Balancer, Warning, &["hides the address"]);
    let report = check(Balancer::SendsProxy, Replica { has_dial_plan: true, ..replica }).await;
    assert_names(&report, Check::Balancer, Warning, &["remove cluster.dial_plan"]);
}

#[tokio::test]
async fn a_balancer_that_forwards_packets_unchanged_counts() {
    let (first, log) = cluster(1).await;
    let mut replicas = vec![first];
    for id in 2..=5 {
        replicas.push(log.join(ReplicaId(id)).await.unwrap());
    }
    // The kernel distributes the connections among the listeners of one port.
    let mut addr = SocketAddr::new(LOOPBACK, 0);
    for replica in &replicas {
        let socket = TcpSocket::new_v4().unwrap();
        socket.set_reuseport(true).unwrap();
        socket.bind(addr).unwrap();
        addr = socket.local_addr().unwrap();
        Replica::default().serve(replica, socket.listen(16).unwrap()).await;
    }
    assert_silent(&plain(addr).await);
}

#[tokio::test]
async fn a_closed_port_and_a_frozen_server_are_named() {
    let (_socket, closed) = closed_port();
    assert_names(&plain(closed).await, Check::ServerUrl, Error, &["firewall"]);
    let (_listener, frozen) = listen().await;
    let probe = Probe { timeout: SHORT, ..probe() };
    for scheme in ["http", "https"] {
        let report = from_outside(&probe, &format!("{scheme}://{frozen}")).await;
        assert_names(&report, Check::ServerUrl, Error, &["does not answer", "frozen"]);
    }
}

#[tokio::test]
async fn a_wrong_scheme_and_another_web_server_are_named() {
    let addr = Replica::default().start().await;
    assert_silent(&plain(addr).await);
    let report = from_outside(&probe(), &format!("https://{addr}")).await;
    assert_names(&report, Check::ServerUrl, Error, &["does not answer with TLS"]);
    let report = plain(Issued::valid().replica().start().await).await;
    assert_names(&report, Check::ServerUrl, Error, &["use https://"]);
    let login = Router::new().fallback(async || Redirect::to("https://sso.test/"));
    let report = plain(web_server(login).await).await;
    assert_names(&report, Check::ServerUrl, Error, &["303", "https://sso.test/"]);
    let hostile = Router::new().fallback(async || (StatusCode::BAD_GATEWAY, "a\x1b[2Jb"));
    let report = plain(web_server(hostile).await).await;
    assert_names(&report, Check::Balancer, Error, &["502", "a [2Jb"]);
}

#[tokio::test]
async fn plain_http_is_named_only_under_a_public_name() {
    let port = Replica::default().start().await.port();
    assert_silent(&from_outside(&probe(), &format!("http://hs.internal:{port}")).await);
    let report = from_outside(&probe(), &format!("http://hs.example.org:{port}")).await;
    assert_names(&report, Check::ServerUrl, Warning, &["has no TLS"]);
}

#[tokio::test]
async fn a_replica_that_is_not_ready_is_named_with_its_reason() {
    let (cluster, log) = cluster(1).await;
    let addr = Replica::default().join(&cluster).await;
    log.set_behind(1_000_000);
    assert_names(&plain(addr).await, Check::ServerUrl, Warning, &["entries behind"]);
}

#[tokio::test]
async fn a_name_without_an_address_is_named() {
    // A resolver refuses a label of this length without a request.
    let unknown = url(&format!("https://{}.invalid", "a".repeat(64)));
    let report = Box::pin(check_url(&probe(), &unknown, None)).await;
    assert_names(&report, Check::Names, Error, &["cannot be resolved", "DNS record"]);
    let addr = Replica::default().start().await;
    assert_silent(&Box::pin(check_url(&probe(), &url(&format!("http://{addr}")), None)).await);
}

#[tokio::test]
async fn a_name_that_leads_to_another_tailnet_is_named() {
    let own = Replica::default().start().await;
    let other_ip: IpAddr = "127.0.0.2".parse().unwrap();
    let listener = TcpListener::bind((other_ip, own.port())).await.unwrap();
    Replica::default().serve(&cluster(2).await.0, listener).await;
    let probe = &probe();
    let url = &url(&format!("http://hs.test:{}", own.port()));
    let site = Site { probe, url, local: None };
    let mut report = Report::default();
    Box::pin(site.check_addresses(&[LOOPBACK, other_ip], &mut report)).await;
    assert_names(&report, Check::Names, Error, &["at 127.0.0.2 has a different key"]);

    let other = Replica::default().join(&cluster(2).await.0).await;
    let dir = tempfile::tempdir().unwrap();
    let config = config(dir.path(), &format!("http://{other}"), &format!("listen_addr: {own}"));
    let report = from_replica(probe, &config).await;
    assert_names(&report, Check::Names, Error, &["a different key from this replica"]);
}

#[tokio::test]
async fn a_clock_that_differs_from_the_servers_is_named() {
    let addr = Replica::default().start().await;
    let probe = Probe {
        clock: Clock::new(|| now().saturating_add(Duration::from_secs(3 * 3600))),
        ..probe()
    };
    let report = from_outside(&probe, &format!("http://{addr}")).await;
    assert_names(&report, Check::Clock, Warning, &["3 h behind"]);
}

/// Checks `http` as port 80 of a running replica with these lines in its configuration.
async fn with_port_80(http: SocketAddr, timeout: Duration, lines: &str) -> Report {
    let dir = tempfile::tempdir().unwrap();
    let config = &config(dir.path(), "https://hs.test", lines);
    let replica = url(&format!("http://{}", Replica::default().start().await));
    let diagnosis = diagnose(&probe(), Target::of(&replica, LOOPBACK)).await;
    let local = Local {
        config,
        diagnosis: diagnosis.unwrap().ok(),
        chain: Vec::new(),
        names: ReplicaNames::default(),
    };
    let probe = &Probe { http_port: http.port(), timeout, ..probe() };
    let url = &config.server_url;
    let diagnosis = local.diagnosis.as_ref();
    let local = Some(&local);
    port_80::check(Site { probe, url, local }, LOOPBACK, diagnosis).await
}

/// Serves the challenges of a cluster whose Noise key consists of the byte `key`.
async fn challenges_of(key: u8) -> SocketAddr {
    let keys =
        Keys { cluster: cluster(key).await.0, keyring: Keyring::new(SealingKeys::default()) };
    web_server(challenge_routes(Responder::new(keys, AcmeMetrics::default()))).await
}

#[tokio::test]
async fn port_80_is_named_if_it_delays_clients_or_does_not_answer_challenges() {
    const ACME: &str = "tls_letsencrypt_hostname: hs.test";
    let long = probe().timeout;
    let (_listener, silent) = listen().await;
    let (_socket, closed) = closed_port();
    let redirect = Router::new().fallback(async || Redirect::to("https://hs.test/"));
    let redirect = web_server(redirect).await;
    let challenges = challenges_of(1).await;
    let other = web_server(Router::new()).await;
    for (addr, lines) in [(closed, ""), (other, ""), (redirect, ""), (challenges, ACME)] {
        assert_silent(&with_port_80(addr, long, lines).await);
    }
    let report = with_port_80(silent, SHORT, "").await;
    assert_names(&report, Check::Port80, Warning, &["500 ms", "reject"]);
    for addr in [closed, other, redirect, challenges_of(2).await] {
        let report = with_port_80(addr, long, ACME).await;
        assert_names(&report, Check::Port80, Error, &["HTTP-01", "HYDRASCALE_ACME=1"]);
    }
}

#[tokio::test]
async fn the_api_key_is_sent_only_to_an_address_that_it_is_configured_for() {
    let (cluster, _log) = cluster(1).await;
    cluster.raise_alarm("webhook", &Alarm::new(FindingCode::WebhookFailing, "fails")).await;
    let status = serde_json::to_string(&cluster.report()).unwrap();
    let addr = web_server(Router::new().fallback(async move || status)).await;
    let dir = tempfile::tempdir().unwrap();
    let mut client = config(dir.path(), "https://hs.test", "").client;
    client.api_key = Some(ApiSecret::new("key".to_owned()));
    let text = format!("http://{addr}");
    for (address, has_status) in [(text.as_str(), true), ("https://hs.test", false)] {
        client.addresses = vec![address.to_owned()];
        let report = Box::pin(check_url(&probe(), &url(&text), Some(client.clone()))).await;
        assert_eq!(report.to_string().contains("webhook: fails"), has_status);
        assert_eq!(report.not_checked.contains_key(&Check::Cluster), !has_status);
    }
}

#[tokio::test]
async fn a_server_that_only_the_outbound_proxy_reaches_is_no_error() {
    let report = through_proxy("200 OK").await;
    assert_silent(&report);
    assert!(format!("{report:?}").contains("needs a direct connection"), "{report}");
    let refused = through_proxy("403 Forbidden").await;
    assert_names(&refused, Check::ServerUrl, Error, &["proxy", "403"]);
}

/// Checks a replica behind a proxy that answers `CONNECT` with this status.
async fn through_proxy(status: &'static str) -> Report {
    let replica = Replica::default().start().await;
    let (listener, proxy) = listen().await;
    tokio::spawn(async move {
        let (mut client, _) = listener.accept().await.unwrap();
        let mut head = Vec::new();
        while !head.ends_with(b"\r\n\r\n") {
            head.push(client.read_u8().await.unwrap());
        }
        client.write_all(format!("HTTP/1.1 {status}\r\n\r\n").as_bytes()).await.unwrap();
        let mut server = TcpStream::connect(replica).await.unwrap();
        copy_bidirectional(&mut client, &mut server).await
    });
    let proxies = Proxies::read(|name| (name == "HTTP_PROXY").then(|| proxy.to_string()));
    // A label of this length fails without a DNS query.
    let unresolvable = url(&format!("http://{}.invalid", "a".repeat(64)));
    let site = Site { probe: &Probe { proxies, ..probe() }, url: &unresolvable, local: None };
    Box::pin(site.check()).await
}
