//! HAProxy closes the connections of a replica only if the replica does not answer, and another one
//! does.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use futures::future::select_all;
use hydrascale_kit::cluster::{Options, Tls};
use hydrascale_kit::network::address::balancer_address;
use hydrascale_kit::process::Signal;
use hydrascale_kit::tailnet::Tailnet;
use hydrascale_kit::{Context, http};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::time::timeout;

use crate::frozen::observe::{STEP_LIMIT, until};

/// Replica whose connections are observed.
const OBSERVED: usize = 2;
/// Time for which a connection must stay open: enough for HAProxy to declare a replica down whose
/// checks fail at once.
const HOLD: Duration = Duration::from_secs(2);
/// Time limit until HAProxy closes the connections of a frozen replica.
const CLOSE_LIMIT: Duration = Duration::from_secs(10);
/// Number of connections of which one would reach a replica that is still in use.
const PROBES: usize = 30;

pub(crate) async fn not_ready(context: Context) -> Result<()> {
    let mut tailnet = Tailnet::start_with(&context, Options::PRODUCTION).await?;
    let mut early = connect_to_observed(&tailnet).await?;

    let name = tailnet.cluster.replica(OBSERVED)?.name().to_owned();
    tailnet.administer(&format!("cluster drain {name}")).await?;
    let balancer = &tailnet.balancer;
    balancer.wait_not_ready(OBSERVED, STEP_LIMIT).await?;
    for _ in 0..PROBES {
        let answer = http::get(balancer_address(), "/health/ready", STEP_LIMIT).await?;
        let is_drained = answer.body.contains("drained");
        ensure!(!is_drained, "the drained replica got a new connection");
    }
    check_stays_open(&mut early).await?;
    ask_version(&mut early).await?;

    context.step("no replica is ready: a new connection goes to the one that answers");
    for other in 0..OBSERVED {
        tailnet.cluster.kill(other).await?;
        tailnet.balancer.wait_not_ready(other, STEP_LIMIT).await?;
    }
    let mut late = TcpStream::connect(balancer_address()).await?;
    ask_version(&mut late).await?;
    check_stays_open(&mut late).await?;
    ask_version(&mut early).await?;

    tailnet.cluster.up(0).await?;
    let replica = tailnet.cluster.replica(OBSERVED)?;
    replica.signal(Signal::Stop).await?;
    let begin = Instant::now();
    let closed = async { tokio::join!(early.read_u8(), late.read_u8()) };
    let ends = timeout(CLOSE_LIMIT, closed)
        .await
        .context("a connection of the frozen replica stays open")?;
    ensure!(ends.0.is_err() && ends.1.is_err(), "unexpected data");
    let figure = format!("{:.1?}", begin.elapsed());
    context.measured("connections of a frozen replica are closed after", figure);

    replica.signal(Signal::Continue).await?;
    let answers = async || {
        let answer = http::get(balancer_address(), "/version", STEP_LIMIT).await;
        answer.is_ok()
    };
    until("the replica gets connections again", answers).await?;
    Ok(())
}

/// A pause of all replicas stands for a CPU spike, in which no check completes its TLS handshake.
pub(crate) async fn shared_pause(context: Context) -> Result<()> {
    let options = Options { tls: Tls::Replicas, ..Options::default() };
    let tailnet = Tailnet::start_with(&context, options).await?;
    let mut wires = Vec::new();
    for _ in 0..PROBES {
        wires.push(TcpStream::connect(balancer_address()).await?);
    }
    for replica in tailnet.cluster.replicas() {
        replica.signal(Signal::Stop).await?;
    }
    let reads = wires.iter_mut().map(|wire| Box::pin(wire.read_u8()));
    let is_open = timeout(CLOSE_LIMIT, select_all(reads)).await.is_err();
    ensure!(is_open, "a connection was closed although no replica answers");
    for replica in tailnet.cluster.replicas() {
        replica.signal(Signal::Continue).await?;
    }
    tailnet.balancer.wait_checked().await
}

/// A request that is running at SIGTERM stands for the sessions, which the replica closes at random
/// moments.
pub(crate) async fn stopping(context: Context) -> Result<()> {
    let tailnet = Tailnet::start_with(&context, Options::PRODUCTION).await?;
    let key = tailnet.cluster.create_api_key().await?;
    let mut wire = connect_to_observed(&tailnet).await?;
    let body = r#"{"name": "bob"}"#;
    let head = format!(
        "POST /api/v1/user HTTP/1.1\r\nHost: balancer\r\nAuthorization: Bearer {key}\r\n\
         Expect: 100-continue\r\nContent-Length: {}\r\n\r\n",
        body.len()
    );
    exchange(&mut wire, &head, "100").await?;

    let replica = tailnet.cluster.replica(OBSERVED)?;
    replica.signal(Signal::Term).await?;
    let balancer = &tailnet.balancer;
    balancer.wait_not_ready(OBSERVED, STEP_LIMIT).await?;
    check_stays_open(&mut wire).await?;
    exchange(&mut wire, body, "200").await
}

/// Opens a connection through the balancer to replica [`OBSERVED`].
async fn connect_to_observed(tailnet: &Tailnet) -> Result<TcpStream> {
    tailnet.balancer.route_to(|replica| replica == OBSERVED).await?;
    let mut wire = TcpStream::connect(balancer_address()).await?;
    ask_version(&mut wire).await?;
    tailnet.balancer.route_to(|_| true).await?;
    Ok(wire)
}

async fn check_stays_open(wire: &mut TcpStream) -> Result<()> {
    let read = timeout(HOLD, wire.read_u8()).await;
    ensure!(read.is_err(), "the connection was closed: {read:?}");
    Ok(())
}

async fn ask_version(wire: &mut TcpStream) -> Result<()> {
    let request = "HEAD /version HTTP/1.1\r\nHost: balancer\r\n\r\n";
    exchange(wire, request, "200").await
}

/// Sends `text` and reads the head of a response, which must have this status.
async fn exchange(wire: &mut TcpStream, text: &str, status: &str) -> Result<()> {
    wire.write_all(text.as_bytes()).await?;
    let mut head = String::new();
    while !head.ends_with("\r\n\r\n") {
        let byte = wire.read_u8().await.context("the connection was closed")?;
        head.push(byte.into());
    }
    let is_expected = head.split(' ').nth(1) == Some(status);
    ensure!(is_expected, "expected status {status}: {head}");
    Ok(())
}
