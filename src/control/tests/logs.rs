//! Tests of log lines: what an administrator sees at the default level.

use axum::http::StatusCode;
use hydrascale_telemetry::LogLines;
use serde_json::json;

use super::map::reconnected;

#[tokio::test]
async fn a_refused_map_request_is_logged_with_its_session_its_node_and_the_reason() {
    let lines = LogLines::collect();
    let (server, client, session) = reconnected().await;
    let _other = server.sibling().await;
    server.log.set_behind(1);
    let (status, reason) = session.post("/machine/map", &client.map_request(json!({}))).await;
    assert_eq!(status, StatusCode::SERVICE_UNAVAILABLE);
    let text = lines.text();
    let refusal = text
        .lines()
        .find(|line| line.contains("request refused"))
        .expect("the refusal must be logged");
    for part in ["session.id=", "node.id=1", "request=\"map\"", &reason] {
        assert!(refusal.contains(part), "{part} is missing: {refusal}");
    }
}
