//! Nodes that are listed as online, as serving routes, or as running on several devices.

use std::time::Duration;

use hydrascale_state::testing::op;
use hydrascale_types::NodeId;
use serde_json::{Value, json};

use super::super::testing::TestTailnet;

const ROUTER: NodeId = NodeId(1);

/// Creates an offline subnet router that is also an exit node.
async fn with_router() -> TestTailnet {
    let mut tailnet = TestTailnet::new().await;
    tailnet.node("alice", "router", &[]).await;
    let routes = json!(["10.0.0.0/8", "0.0.0.0/0", "::/0"]);
    let update = op::report_hostinfo(ROUTER.0, &json!({"RoutableIPs": routes}).to_string());
    tailnet.propose(update).await;
    let body = json!({"routes": routes});
    tailnet.ok("POST", "/node/1/approve_routes", body).await;
    tailnet
}

async fn connect(tailnet: &TestTailnet, process: u64) {
    let known = tailnet.cluster.newest_stream(ROUTER);
    let recorded = tailnet.cluster.record_stream(ROUTER, known, process);
    recorded.await.unwrap();
}

/// Checks every view of the router.
async fn assert_listed(tailnet: &TestTailnet, online: bool) {
    let get = async |path| tailnet.ok("GET", path, Value::Null).await;
    let listed = &get("/node").await["nodes"][0];
    assert_eq!(listed["online"], online);
    assert_eq!(listed["subnetRoutes"] != json!([]), online);
    assert_eq!(get("/node/1").await["node"]["online"], online);
    assert_eq!(v2(tailnet, "/device/1").await["connectedToControl"], online);
    assert_eq!(v2(tailnet, "/users/1").await["currentlyConnected"], online);
}

async fn v2(tailnet: &TestTailnet, path: &str) -> Value {
    tailnet.ok("GET", &format!("/api/v2{path}"), Value::Null).await
}

#[tokio::test]
async fn an_offline_or_expired_router_is_listed_offline_and_not_serving() {
    let tailnet = with_router().await;
    assert_listed(&tailnet, false).await;
    connect(&tailnet, 1).await;
    assert_listed(&tailnet, true).await;
    tailnet.ok("POST", "/node/1/expire", json!({})).await;
    assert_listed(&tailnet, false).await;
    let expiry = json!({"expiry": tailnet.after(Duration::from_secs(5))});
    tailnet.ok("POST", "/node/1/expire", expiry).await;
    assert_listed(&tailnet, true).await;

    let before = tailnet.cluster.state();
    tailnet.control.advance(Duration::from_secs(5));
    tailnet.propose(op::tick()).await;
    assert_listed(&tailnet, false).await;
    let cached = tailnet.cluster.state().differing_nodes(&before);
    assert!(cached.contains(&ROUTER), "the cached list would stay");
}

#[tokio::test]
async fn a_node_on_several_devices_is_marked() {
    let tailnet = with_router().await;
    connect(&tailnet, 1).await;
    let before = tailnet.cluster.state();
    for process in [2, 1, 2] {
        connect(&tailnet, process).await;
    }
    let list = tailnet.ok("GET", "/node", Value::Null).await;
    assert_eq!(list["nodes"][0]["multipleConnections"], true);
    assert_eq!(v2(&tailnet, "/device/1").await["multipleConnections"], true);
    let cached = tailnet.cluster.state().differing_nodes(&before);
    assert!(cached.contains(&ROUTER), "the cached list would stay");
}
