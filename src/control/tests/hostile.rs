//! Tests of hostile input: garbage at each layer, bodies that never end, and too many of them.

use std::time::Duration;

use axum::http::{Method, Request, StatusCode};
use bytes::Bytes;
use hydrascale_connections::{ConnectionLimiter, Limits};
use hydrascale_net::clock::block_on_paused;
use proptest::prelude::*;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::{Instant, timeout};

use super::super::fuzz;
use super::super::limits::{self, LARGE_BODIES_MAX, LARGE_BODY_BYTES};
use super::super::metrics::Limit;
use super::super::testing::{TestClient, TestServer, within};
use super::map::registered;

#[tokio::test]
async fn garbage_at_each_layer_closes_only_that_connection() {
    let server = TestServer::start().await;
    let bystander = TestClient::new(1).dial(&server).await;
    let client = TestClient::new(2);
    let mut rest = Vec::new();

    let mut http = server.connect();
    http.write_all(b"\x16\x03\x01 garbage\r\n\r\n").await.unwrap();
    within(http.read_to_end(&mut rest)).await.unwrap();

    let (mut records, _) = client.upgrade(&server).await.unwrap();
    records.write_all(&[0xff; 64]).await.unwrap();
    rest.clear();
    // A close and a reset both end the connection.
    let _ = within(records.read_to_end(&mut rest)).await;

    let (io, noise) = client.upgrade(&server).await.unwrap();
    let mut http2 = within(noise.secure(io)).await.unwrap();
    http2.write_all(b"GET / HTTP/1.1\r\n\r\n this is no preface").await.unwrap();
    http2.flush().await.unwrap();
    rest.clear();
    let _ = within(http2.read_to_end(&mut rest)).await;

    let (status, _) = bystander.exchange(Method::GET, "/machine/whoami", "").await;
    assert_eq!(status, StatusCode::OK);
}

#[tokio::test(start_paused = true)]
async fn a_stranger_above_its_rate_does_not_keep_its_http2_connection() {
    let server = TestServer::start().await;
    let (mut sender, connection) = h2::client::handshake(server.connect_http2()).await.unwrap();
    let _client = tokio::spawn(connection);
    let mut get = async || {
        let request = Request::get("http://test/health").body(()).unwrap();
        sender.send_request(request, true)?.0.await
    };
    let mut refused = 0;
    while let Ok(response) = get().await {
        refused += u32::from(response.status() == StatusCode::TOO_MANY_REQUESTS);
        assert!(refused < 3, "the connection is still open");
    }
}

#[tokio::test(start_paused = true)]
async fn a_body_that_does_not_arrive_is_not_waited_for() {
    let server = TestServer::start().await;
    let session = TestClient::new(1).dial(&server).await;
    let (response, mut body) = session.open(Method::POST, "/machine/register").await.unwrap();
    body.send_data(Bytes::from_static(b"{"), false).unwrap();
    let started = Instant::now();
    assert_eq!(response.await.unwrap().status(), StatusCode::REQUEST_TIMEOUT);
    assert!(started.elapsed() >= limits::BODY_TIMEOUT);
    assert_eq!(server.control.metrics().limit_hits(Limit::BodyTime), 1);
}

#[tokio::test]
async fn long_bodies_are_few_and_short_ones_pass_them_by() {
    let server = TestServer::start().await;
    let mut held = Vec::new();
    let mut sessions = Vec::new();
    while held.len() < LARGE_BODIES_MAX {
        let session = TestClient::new(1).dial(&server).await;
        for _ in 0..limits::ANONYMOUS_REQUESTS_MAX {
            let (response, mut body) =
                session.open(Method::POST, "/machine/register").await.unwrap();
            body.send_data(Bytes::from(vec![b' '; LARGE_BODY_BYTES + 1]), false).unwrap();
            held.push((response, body));
        }
        sessions.push(session);
    }
    within(async {
        while server.control.anonymous_large_bodies().available_permits() > 0 {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    })
    .await;
    let session = TestClient::new(2).dial(&server).await;
    let long = vec![b' '; LARGE_BODY_BYTES + 1];
    let (status, _) = session.exchange(Method::POST, "/machine/register", long).await;
    assert_eq!(status, StatusCode::SERVICE_UNAVAILABLE);
    assert_eq!(server.control.metrics().limit_hits(Limit::LargeBodies), 1);
    let (status, _) = session.exchange(Method::POST, "/machine/register", "short").await;
    assert_eq!(status, StatusCode::BAD_REQUEST);
}

#[tokio::test]
async fn a_registration_does_not_keep_thousands_of_tags_in_memory() {
    let server = TestServer::start().await;
    let client = TestClient::new(1);
    let edit = serde_json::json!({"Hostinfo": {"RequestTags": vec![""; 5000]}});
    let session = client.dial(&server).await;
    let request = client.register_request(edit);
    let (status, _) = session.post("/machine/register", &request).await;
    assert_eq!(status, StatusCode::PAYLOAD_TOO_LARGE);
}

#[tokio::test]
async fn an_error_does_not_repeat_a_long_request() {
    let server = TestServer::start().await;
    let session = TestClient::new(1).dial(&server).await;
    let body = format!(r#"{{"Version":"{}"}}"#, "a".repeat(60_000));
    let (status, text) = session.exchange(Method::POST, "/machine/register", body).await;
    assert!(status == StatusCode::BAD_REQUEST && text.len() <= 512);
}

#[tokio::test]
async fn long_bodies_of_strangers_do_not_block_those_of_a_node() {
    let (server, _, session) = registered().await;
    let strangers = server.control.anonymous_large_bodies();
    strangers.forget_permits(LARGE_BODIES_MAX);
    let long = vec![b' '; LARGE_BODY_BYTES + 1];
    let (status, _) = session.exchange(Method::POST, "/machine/map", long).await;
    assert_eq!(status, StatusCode::BAD_REQUEST);
}

#[tokio::test]
async fn a_stranger_has_few_open_requests_and_a_node_many() {
    let (server, _, node) = registered().await;
    let stranger = TestClient::new(9).dial(&server).await;
    for (session, is_served) in [(stranger, false), (node, true)] {
        let mut held = Vec::new();
        for _ in 0..limits::ANONYMOUS_REQUESTS_MAX {
            held.push(session.open(Method::POST, "/machine/map").await.unwrap());
        }
        let (response, _body) = session.open(Method::GET, "/machine/whoami").await.unwrap();
        assert_eq!(within(response).await.is_ok(), is_served);
    }
}

#[tokio::test(start_paused = true)]
async fn a_full_replica_evicts_the_session_of_a_stranger_and_not_that_of_a_node() {
    let (mut server, client, _) = registered().await;
    let limits = Limits { connections: 2, anonymous: 2 };
    server.acceptor.limiter = ConnectionLimiter::new("test", limits);
    let node = client.dial(&server).await;
    node.exchange(Method::GET, "/machine/whoami", "").await;
    let stranger = TestClient::new(9).dial(&server).await;
    let (waiting, _body) = stranger.open(Method::POST, "/machine/map").await.unwrap();
    tokio::time::sleep(Duration::from_secs(6)).await;
    let _new = server.connect();
    assert!(within(waiting).await.is_err());
    let (status, _) = node.exchange(Method::GET, "/machine/whoami", "").await;
    assert_eq!(status, StatusCode::OK);
}

#[tokio::test(start_paused = true)]
async fn a_stranger_above_its_rate_loses_its_session_and_gets_429() {
    let server = TestServer::start().await;
    let session = TestClient::new(1).dial(&server).await;
    let mut http = server.connect();
    let mut answered = 0;
    while let Ok((response, _)) = session.open(Method::GET, "/machine/whoami").await
        && response.await.is_ok()
    {
        answered += 1;
        assert!(answered < 530);
    }
    let requests = "GET /health HTTP/1.1\r\n\r\n".repeat(10);
    http.write_all(requests.as_bytes()).await.unwrap();
    let mut response = String::new();
    within(http.read_to_string(&mut response)).await.unwrap();
    assert!(response.contains("HTTP/1.1 429"), "{response}");
    assert_eq!(server.control.metrics().limit_hits(Limit::SourceRate), 2);
}

/// Waits cost no time with a paused clock: every wait for bytes times out eventually.
const LAST: Duration = Duration::from_secs(3600);

const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
const SETTINGS: &[u8] = &[0, 0, 0, 4, 0, 0, 0, 0, 0];

/// Returns frames with a correct length, so that the later ones are parsed as well.
fn arb_frames() -> impl Strategy<Value = Vec<u8>> {
    let payload = prop::collection::vec(any::<u8>(), 0..64);
    let frame =
        (0_u8..12, any::<u8>(), 0_u32..8, payload).prop_map(|(kind, flags, id, payload)| {
            let len = u8::try_from(payload.len()).unwrap();
            let mut frame = vec![0, 0, len, kind, flags];
            frame.extend_from_slice(&id.to_be_bytes());
            frame.extend(payload);
            frame
        });
    prop::collection::vec(frame, 0..12).prop_map(|frames| frames.concat())
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn no_http2_frames_panic_or_block_a_session(frames in arb_frames()) {
        fuzz::session(&[PREFACE, SETTINGS, &frames].concat());
    }

    #[test]
    fn no_bytes_panic_or_block_a_session(bytes in prop::collection::vec(any::<u8>(), 0..200)) {
        fuzz::session(&bytes);
    }

    #[test]
    fn no_bytes_panic_or_block_the_client_port(
        start in prop::sample::select(vec!["", "GET ", "POST /ts2021 HTTP/1.1\r\n"]),
        bytes in prop::collection::vec(any::<u8>(), 0..200),
    ) {
        block_on_paused(async {
            let server = TestServer::start().await;
            let mut connection = server.connect();
            connection.write_all(start.as_bytes()).await.unwrap();
            // The server may already have closed the connection.
            let _ = connection.write_all(&bytes).await;
            let mut answer = Vec::new();
            let read = timeout(LAST, connection.read_to_end(&mut answer)).await;
            prop_assert!(read.is_ok(), "the connection did not end");
            Ok(())
        })?;
    }
}
