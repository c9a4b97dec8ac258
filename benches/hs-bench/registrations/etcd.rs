//! Puts of distinct keys into etcd, through its gRPC API (`etcdserverpb.KV`).

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use bytes::{BufMut as _, Bytes};
use h2::client::SendRequest;
use hydrascale_benches::closed_loop;
use hydrascale_kit::http::post;
use prost::Message as _;
use serde_json::Value;
use tokio::net::TcpStream;
use tokio::task::JoinSet;

use super::{Load, Measured, measure};
use crate::bench::Bench;
use crate::etcd::Etcd;

/// Size of the command that registers a simulated node: two keys, the Hostinfo and the proof of the
/// pre-auth key.
const VALUE: [u8; 240] = [7; 240];
/// Request of etcd's JSON API that counts all keys.
const COUNT_ALL: &str = r#"{"key":"AA==","range_end":"AA==","count_only":true}"#;
const COUNT_LIMIT: Duration = Duration::from_secs(10);

#[derive(prost::Message)]
struct PutRequest {
    #[prost(bytes = "bytes", tag = "1")]
    key: Bytes,
    #[prost(bytes = "bytes", tag = "2")]
    value: Bytes,
}

/// Measures the puts on a new cluster. They use the members in turn, as the registrations do.
pub(super) async fn put(bench: &Bench, load: Load) -> Result<Measured> {
    let etcd = bench.etcd().await?;
    let mut tasks = JoinSet::new();
    let mut connections = Vec::new();
    for member in 0..etcd.size() {
        etcd.wait_ready(member).await?;
    }
    for client in 0..load.clients.next_multiple_of(etcd.size()) {
        connections.push(connect(etcd.address(client % etcd.size()), &mut tasks).await?);
    }
    let turns = connections.iter().cycle().take(load.writes).enumerate();
    let puts = turns.map(|(number, connection)| put_one(connection.clone(), number));
    let measured = measure(bench, &etcd.pids(), closed_loop(load.clients, puts)).await?;
    for member in 0..etcd.size() {
        check_count(&etcd, member, load.writes).await?;
    }
    Ok(measured)
}

async fn connect(member: SocketAddr, tasks: &mut JoinSet<()>) -> Result<SendRequest<Bytes>> {
    let socket = TcpStream::connect(member).await?;
    socket.set_nodelay(true)?;
    let (requests, connection) = h2::client::handshake(socket).await?;
    // The requests report a failure of the connection.
    tasks.spawn(async { drop(connection.await) });
    Ok(requests)
}

async fn put_one(connection: SendRequest<Bytes>, number: usize) -> Result<()> {
    let message =
        PutRequest { key: format!("node-{number:08}").into(), value: Bytes::from_static(&VALUE) };
    // A gRPC frame: not compressed, length, message.
    let mut frame = vec![0];
    frame.put_u32(u32::try_from(message.encoded_len())?);
    message.encode(&mut frame)?;
    let request = http::Request::post("http://etcd/etcdserverpb.KV/Put")
        .header("content-type", "application/grpc")
        .header("te", "trailers")
        .body(())?;
    let (answer, mut send) = connection.ready().await?.send_request(request, false)?;
    send.send_data(frame.into(), true)?;

    let (head, mut body) = answer.await?.into_parts();
    while let Some(piece) = body.data().await {
        body.flow_control().release_capacity(piece?.len())?;
    }
    // A response without a message has its status in the head.
    let status = body.trailers().await?.unwrap_or(head.headers);
    let is_ok = status.get("grpc-status").is_some_and(|code| code == "0");
    ensure!(is_ok, "etcd refused a put: {status:?}");
    Ok(())
}

async fn check_count(etcd: &Etcd, member: usize, acknowledged: usize) -> Result<()> {
    let to = etcd.endpoint(member);
    let answer = post(&to, "/v3/kv/range", COUNT_ALL, COUNT_LIMIT).await?;
    let answer: Value = serde_json::from_str(&answer.body)?;
    let count: usize =
        answer["count"].as_str().with_context(|| format!("no count in {answer}"))?.parse()?;
    ensure!(
        count == acknowledged,
        "etcd member {member} has {count} keys, but {acknowledged} were acknowledged"
    );
    Ok(())
}
