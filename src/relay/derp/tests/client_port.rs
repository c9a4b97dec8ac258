//! Tests of a relay behind a client port without TLS, as it is behind a proxy.

use std::sync::Arc;

use hydrascale_connections::{ConnectionLimiter, Limits, Usage, paced};
use hydrascale_net::acceptor::Acceptor;
use hydrascale_net::socket::Socket;
use hyper::server::conn::http1;
use hyper_util::rt::TokioIo;
use hyper_util::service::TowerToHyperService;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

use super::*;
use crate::derp::DenyReason;

const CLIENT_INFO: &[u8] = br#"{"version":2}"#;

/// Returns a connection to a client port with the relay's routes and this limiter.
async fn connect(relay: &TestRelay, port: &Acceptor) -> TcpStream {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let client = TcpStream::connect(listener.local_addr().unwrap()).await;
    let (tcp, _) = listener.accept().await.unwrap();
    // A public source is paced until its connection is transferred.
    let mut connection = port.admit("192.0.2.1:1".parse().unwrap()).unwrap();
    connection.remote.set_ip([127, 0, 0, 1].into());
    let socket;
    (socket, connection.socket) = Socket::new(tcp);
    let io = TokioIo::new(paced(socket, Arc::clone(&connection.permit)));
    let routes = relay.handle.routes().layer(axum::Extension(connection));
    let serving = http1::Builder::new().serve_connection(io, TowerToHyperService::new(routes));
    tokio::spawn(serving.with_upgrades());
    client.unwrap()
}

async fn ask(io: &mut TcpStream, request: &str) -> String {
    let request = format!("{request} HTTP/1.1\r\nHost: r\r\n\r\n");
    io.write_all(request.as_bytes()).await.unwrap();
    let mut head = Vec::new();
    while !head.ends_with(b"\r\n\r\n") {
        head.push(io.read_u8().await.unwrap());
    }
    String::from_utf8(head).unwrap()
}

#[tokio::test]
async fn clients_of_the_client_port_and_of_the_separate_port_exchange_packets() {
    let relay = TestRelay::start(|_| Verdict::Allow);
    let port = Acceptor::default();
    let mut separate = relay.client(1).await;
    let plain = TestClient::upgrade_over(&relay, 2, connect(&relay, &port).await).await;
    let browser = TestClient::websocket_over(&relay, 3, connect(&relay, &port).await).await;
    for client in &mut [plain, browser] {
        client.send_client_info(CLIENT_INFO).await;
        client.expect_server_info().await;
        for len in [1, 1400, 65_536] {
            let packet = vec![0xab; len];
            client.send(separate.key, &packet).await;
            assert_eq!(separate.packet_from(client.key).await, packet);
            separate.send(client.key, &packet).await;
            assert_eq!(client.packet_from(separate.key).await, packet);
        }
        assert_eq!(port.limiter.usage(), Usage::default());
    }
}

#[tokio::test]
async fn probes_are_answered_and_their_connection_can_be_upgraded_afterwards() {
    let relay = TestRelay::start(|_| Verdict::Deny(DenyReason::UnknownNode));
    let mut io = connect(&relay, &Acceptor::default()).await;
    for (request, status) in [
        ("GET /derp/latency-check", "200"),
        ("HEAD /derp/probe", "200"),
        ("GET /generate_204", "204"),
        ("HEAD /derp", "426"),
    ] {
        let head = ask(&mut io, request).await;
        assert!(head.starts_with(&format!("HTTP/1.1 {status} ")), "{head}");
    }
    let mut stranger = TestClient::upgrade_over(&relay, 1, io).await;
    stranger.send_client_info(CLIENT_INFO).await;
    stranger.expect_end().await;
}

#[tokio::test]
async fn the_limits_of_the_relay_hold_on_the_client_port() {
    let limits = Limits { connections: 1, anonymous: 1 };
    let relay = TestRelay::start_with(
        |_| Verdict::Allow,
        |config| config.acceptor.limiter = ConnectionLimiter::new("relay", limits),
    );
    let _only = relay.client(1).await;
    let port = Acceptor::default();
    let mut io = connect(&relay, &port).await;
    let request = b"GET /derp HTTP/1.1\r\nUpgrade: DERP\r\nConnection: Upgrade\r\n\r\n";
    io.write_all(request).await.unwrap();
    let mut answer = Vec::new();
    io.read_to_end(&mut answer).await.unwrap();
    assert!(answer.ends_with(b"\r\n\r\n"), "the relay has sent its key");
    assert_eq!(relay.handle.metrics().connections_refused.get(), 1);
    assert_eq!(port.limiter.usage(), Usage::default());
}
