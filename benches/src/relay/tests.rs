//! Tests of the load generator against servers that fail.

use std::time::{Duration, Instant};

use hydrascale_kit::derp::frame::{Frames, RECV_PACKET, SERVER_INFO, SERVER_KEY};
use hydrascale_kit::derp::{MAGIC, Transport};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, DuplexStream, duplex};
use tokio::net::TcpListener;

use super::*;

const UPGRADED: &[u8] = b"HTTP/1.1 101 Switching Protocols\r\n\r\n";
const KEEP_ALIVE: u8 = 0x06;

#[tokio::test]
async fn packets_pass_through_the_proxy() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let target = format!("proxy://{}", listener.local_addr().unwrap());
    tokio::spawn(serve_proxy(listener));
    let load = Load {
        target: target.parse().unwrap(),
        nodes: vec![[Node::generate(), Node::generate()]; 2],
        window: 4,
    };
    let mut pairs = load.connect().await.unwrap();
    let throughput = pairs.run(Duration::ZERO).await.unwrap();
    assert_eq!((throughput.packets, throughput.loss), (8, 0.0));
}

#[tokio::test(start_paused = true)]
async fn a_web_server_is_an_error() {
    let error = failure(|mut first, _| async move {
        respond(&mut first, b"HTTP/1.1 404 Not Found\r\n\r\n").await;
    });
    assert_eq!(
        error.await,
        "the server does not speak DERP: /derp returned \"HTTP/1.1 404 Not Found\""
    );
}

#[tokio::test(start_paused = true)]
async fn another_protocol_after_the_upgrade_is_an_error() {
    let error = failure(|mut first, _| async move {
        respond(&mut first, &[UPGRADED, b"SSH-2.0\r\n"].concat()).await;
    });
    assert!(error.await.starts_with("the server does not speak DERP"));
}

#[tokio::test(start_paused = true)]
async fn a_silent_server_is_an_error() {
    let error = failure(|first, _| async move {
        let _open = first;
        std::future::pending().await
    });
    assert_eq!(error.await, "no response from the server within 10s");
}

#[tokio::test(start_paused = true)]
async fn a_refusal_is_an_error() {
    let error = failure(|first, _| async move {
        authenticate(first, &Node::generate()).await;
    });
    assert!(error.await.starts_with("the relay refused the client"));
}

#[tokio::test(start_paused = true)]
async fn a_relay_that_dies_is_an_error() {
    let error = failure(|first, second| async move {
        let (mut sender, key) = admit(first).await;
        let (mut receiver, _) = admit(second).await;
        for _ in 0..10 {
            let payload = sender.receive().await.unwrap().payload;
            let parts = [&key, &payload[32..]];
            receiver.send(RECV_PACKET, &parts).await.unwrap();
        }
    })
    .await;
    assert!(error.starts_with("connection to the relay lost"), "{error}");
}

#[tokio::test(start_paused = true)]
async fn a_relay_that_sends_only_keep_alives_is_an_error() {
    let error = failure(|first, second| async move {
        let _sender = admit(first).await;
        let (mut receiver, _) = admit(second).await;
        while receiver.send(KEEP_ALIVE, &[]).await.is_ok() {
            tokio::time::sleep(Duration::from_secs(1)).await;
        }
    });
    assert_eq!(error.await, "no response from the server within 10s");
}

#[test]
fn loss_above_a_thousandth_is_an_error() {
    let with_loss = |lost| {
        let latencies = vec![Duration::from_millis(1); 999];
        Throughput::of(vec![Tally { latencies, lost }], Duration::from_secs(1))
    };
    assert_eq!(with_loss(1).unwrap().packets, 999);
    assert_eq!(
        with_loss(2).unwrap_err().to_string(),
        "the relay lost 2 of 1001 packets; use a smaller window"
    );
}

/// Returns the error of a pair whose two connections `server` serves.
async fn failure<F>(server: impl FnOnce(DuplexStream, DuplexStream) -> F) -> String
where
    F: Future<Output = ()> + Send + 'static,
{
    let ((sender, first), (receiver, second)) = (duplex(64 * 1024), duplex(64 * 1024));
    tokio::spawn(server(first, second));
    let mut connections = vec![receiver, sender];
    let dial = async || Ok(Box::new(connections.pop().unwrap()) as Box<dyn Transport>);
    let target = "http://192.0.2.1:80".parse().unwrap();
    let run = async {
        let mut pair =
            Pair::connect(target, &[Node::generate(), Node::generate()], 4, dial).await?;
        pair.run(Instant::now() + Duration::from_secs(3600)).await
    };
    format!("{:#}", run.await.unwrap_err())
}

/// Reads the upgrade request and writes `response`.
async fn respond(io: &mut DuplexStream, response: &[u8]) {
    assert_ne!(io.read(&mut [0; 1024]).await.unwrap(), 0);
    io.write_all(response).await.unwrap();
}

/// Runs the handshake up to the client info, and returns the client's key.
async fn authenticate(mut io: DuplexStream, relay: &Node) -> (Frames<DuplexStream>, [u8; 32]) {
    respond(&mut io, UPGRADED).await;
    let mut frames = Frames::new(io);
    let parts = [MAGIC, &relay.key()];
    frames.send(SERVER_KEY, &parts).await.unwrap();
    let info = frames.receive().await.unwrap();
    (frames, *info.payload.first_chunk().unwrap())
}

/// Runs the whole handshake, and returns the client's key.
async fn admit(io: DuplexStream) -> (Frames<DuplexStream>, [u8; 32]) {
    let relay = Node::generate();
    let (mut frames, key) = authenticate(io, &relay).await;
    let info = relay.seal(key, b"{}");
    frames.send(SERVER_INFO, &[&info]).await.unwrap();
    (frames, key)
}
