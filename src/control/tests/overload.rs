//! Tests of a replica whose new clients wait too long.

use std::future::pending;
use std::time::Duration;

use axum::http::{Method, StatusCode};
use bytes::Bytes;
use hydrascale_maps::map_stream::{FrameSink, MapKind, SinkError, StreamRequest};
use hydrascale_runtime::blocking;
use serde_json::{Value, json};
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::super::limits::QUEUE_DELAY_MAX;
use super::super::metrics::Limit;
use super::super::testing::{CAPVER, TestClient, TestServer, TestSession};
use super::map::{join, report, server_with_key};

#[tokio::test(start_paused = true)]
async fn an_overloaded_replica_refuses_new_clients_and_keeps_its_streams() {
    let (server, key) = server_with_key().await;
    let _alarm = JoinSet::from_iter([server.control.clone().report_overload()]);
    let (client, session) = join(&server, &key, 1).await;
    for seed in 2..140 {
        join(&server, &key, seed).await;
    }
    let map = client.map_request(json!({}));
    let mut established = session.map(&map).await;
    established.next().await.unwrap();
    blocking::simulate(|| Duration::from_secs(1));
    let stalled = stall_full_maps(&server);
    sleep(QUEUE_DELAY_MAX + Duration::from_millis(100)).await;

    let new = TestClient::new(150);
    let registration = new.register_request(json!({ "Auth": { "AuthKey": key } }));
    let status = refusal(&new.dial(&server).await, "register", &registration).await;
    assert_eq!(status, StatusCode::SERVICE_UNAVAILABLE);
    assert!(server.cluster.state().node_by_node_key(&new.node_key).is_none());
    assert_eq!(refusal(&session, "map", &map).await, StatusCode::TOO_MANY_REQUESTS);
    assert_eq!(server.control.metrics().limit_hits(Limit::Overload), 2);
    let reported = session.post("/machine/map", &report(&client, json!({}))).await;
    assert_eq!(reported.0, StatusCode::OK);

    drop(stalled);
    blocking::simulate(|| Duration::ZERO);
    for (seconds, has_warning) in [(3, true), (65, false)] {
        sleep(Duration::from_secs(seconds)).await;
        let warnings = server.cluster.report().warnings.concat();
        assert_eq!(warnings.contains("overload of replica local"), has_warning);
    }
    assert_eq!(server.control.streams().count(), 1);
    session.map(&map).await;
}

/// Returns the status of a response, and checks its `Retry-After`.
async fn refusal(session: &TestSession, route: &str, body: &Value) -> StatusCode {
    let path = format!("/machine/{route}");
    let (response, mut stream) = session.open(Method::POST, &path).await.unwrap();
    stream.send_data(body.to_string().into(), true).unwrap();
    let response = response.await.unwrap();
    let seconds = response.headers()["retry-after"].to_str().unwrap();
    assert!((2..7).contains(&seconds.parse::<u32>().unwrap()));
    response.status()
}

/// Requests two full maps for each node but the first: more than a slow replica builds in time.
fn stall_full_maps(server: &TestServer) -> JoinSet<()> {
    let mut tasks = JoinSet::new();
    for node in server.cluster.state().nodes().skip(1) {
        for kind in [MapKind::Once, MapKind::Stream] {
            let request = StreamRequest {
                node_id: node.id,
                kind,
                zstd: false,
                capver: CAPVER,
                stale: false,
                release: None,
                process: 0,
            };
            let streams = server.control.streams().clone();
            let found = server.cluster.state();
            tasks.spawn(async move {
                streams.serve(request, found, &mut StalledSink).await;
            });
        }
    }
    tasks
}

struct StalledSink;

impl FrameSink for StalledSink {
    async fn send(&mut self, _: Bytes) -> Result<(), SinkError> {
        pending().await
    }

    async fn closed(&mut self) {
        pending().await
    }
}
