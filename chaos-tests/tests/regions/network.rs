//! Tests of the network with sites. Times have only lower bounds, which hold on a loaded machine too.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use hydrascale_kit::clients::Tailscaled;
use hydrascale_kit::cluster::{Options, Tls};
use hydrascale_kit::network::sites::{A, B, C, Host, Link, Network, via};
use hydrascale_kit::program::Program;
use hydrascale_kit::regions::{Regions, Setup};
use hydrascale_kit::{Context, Scenario, scenarios};
use serde_json::json;
use tokio::io::{self, AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::time::timeout;

const LIMIT: Duration = Duration::from_secs(180);

pub(super) fn ci() -> Vec<Scenario> {
    scenarios![LIMIT, &[];
        "the test network delays, throttles, drops and cuts" => links,
    ]
}

pub(super) fn release() -> Vec<Scenario> {
    scenarios![LIMIT, &[Program::Server, Program::Tailscale, Program::Haproxy];
        "clients use the replica of their site without a balancer" => without_balancer,
        "clients use the replica of their site through its balancer" => with_balancers,
    ]
}

async fn links(context: Context) -> Result<()> {
    let network = Network::continents(&context)?;
    let host = network.add_server(C)?;
    let server = start_sink(&host)?;
    for (site, ms) in [(A, 160), (B, 240), (C, 10)] {
        let round_trip = upload(via(site, server), 1).await? / 2;
        context.measured(&format!("round trip of {ms} ms"), format!("{round_trip:.1?}"));
        ensure!(round_trip >= Duration::from_millis(ms));
    }

    let _open = TcpStream::connect(server).await?;
    network.set_link(A, C, Link { mbit: Some(10), ..Link::default() });
    let took = upload(via(A, server), 1_250_000).await?;
    context.measured("10 Mbit at 10 Mbit/s", format!("{took:.2?}"));
    ensure!(took >= Duration::from_secs(1));
    ensure!(network.traffic(A, C).bytes > 1_250_000 && network.traffic(C, A).bytes < 125_000);
    ensure!(network.received(host.ip()).bytes > 1_250_000);
    let sockets = String::from_utf8(host.command("ss").arg("-tin").output().await?.stdout)?;
    ensure!(sockets.contains("cubic"), "{sockets}");

    network.set_link(B, C, Link { loss: 0.03, ..Link::default() });
    upload(via(B, server), 700_000).await?;
    ensure!(network.traffic(B, C).dropped > 0);

    let is_cut = async |site| {
        timeout(Duration::from_millis(300), upload(via(site, server), 1)).await.is_err()
    };
    network.cut_site(C);
    ensure!(is_cut(A).await);
    upload(via(C, server), 1).await?;
    network.cut_host(host.ip());
    ensure!(is_cut(C).await);
    upload(server, 1).await?;
    network.heal();
    upload(via(A, server), 1).await?;

    drop(network);
    let second = Network::start(&context)?;
    upload(via(A, start_sink(&second.add_server(C)?)?), 1).await.map(drop)
}

/// Starts a server that reads each connection to its end, and answers with the number of bytes.
fn start_sink(host: &Host) -> Result<SocketAddr> {
    let listener = host.listen(host.ip(), 0)?;
    let address = listener.local_addr()?;
    tokio::spawn(async move {
        while let Ok((mut stream, _)) = listener.accept().await {
            tokio::spawn(async move {
                let bytes = io::copy(&mut stream, &mut io::sink()).await?;
                stream.write_u64(bytes).await
            });
        }
    });
    Ok(address)
}

/// Sends data to a sink. Returns the time that this took, which is at least two round trips.
async fn upload(server: SocketAddr, bytes: usize) -> Result<Duration> {
    let begin = Instant::now();
    let mut stream = TcpStream::connect(server).await?;
    stream.write_all(&vec![0; bytes]).await?;
    stream.shutdown().await?;
    ensure!(stream.read_u64().await? == bytes as u64);
    Ok(begin.elapsed())
}

async fn without_balancer(context: Context) -> Result<()> {
    let options = Options { tls: Tls::Replicas, ..Regions::OPTIONS };
    check_sites(&context, Setup { options, ..Setup::default() }).await
}

async fn with_balancers(context: Context) -> Result<()> {
    check_sites(&context, Setup { balancers: true, ..Setup::default() }).await
}

async fn check_sites(context: &Context, setup: Setup) -> Result<()> {
    let regions = Regions::start_with(context, setup).await?;
    let relayed = regions.client(C, "at-c")?.relay_only()?;
    let (at_a, at_b, at_c) = tokio::try_join!(
        regions.join(A, "at-a", ""),
        regions.join(B, "at-b", ""),
        Tailscaled::join(&relayed)
    )?;
    at_a.reach_directly("at-b").await?;
    at_c.route("at-a").reach().await?;
    for (site, client) in [(A, at_a), (B, at_b), (C, at_c)] {
        let replica = regions.cluster.replica(site)?;
        let name = replica.name();
        let home = client.status().await?["Self"]["Relay"].take();
        ensure!(home == name, "the client at site {name} uses relay {home}");
        let streams = replica.metric("hydrascale_map_streams").await?;
        ensure!(streams == 1.0, "replica {name} has {streams} map streams");
        regions.rest(site).await?.ok("POST", "/user", json!({"name": client.hostname()})).await?;
    }
    Ok(())
}
