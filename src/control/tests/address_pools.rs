//! Tests of `ipPool` for nodes that register with an auth key.

use std::time::Duration;

use hydrascale_state::testing::op;
use serde_json::json;

use super::super::testing::{TestClient, TestServer};

const POLICY: &str = r#"{
    "tagOwners": {"tag:web": ["ann@"], "tag:db": ["ann@"]},
    "nodeAttrs": [
        {"target": ["ann@"], "ipPool": ["100.81.0.1/32"]},
        {"target": ["tag:web"], "ipPool": ["100.82.0.1/32"]},
        {"target": ["tag:db"], "ipPool": ["100.64.0.1/32"]},
    ],
}"#;

async fn set_policy(server: &TestServer) {
    server.cluster.ok(op::set_policy(POLICY)).await;
}

/// Returns the address of a new node, or the error.
async fn join(server: &TestServer, seed: u8, key: &str, tags: &[&str]) -> String {
    let client = TestClient::new(seed);
    let request = json!({"Auth": {"AuthKey": key}, "Hostinfo": {"RequestTags": tags}});
    let session = client.dial(server).await;
    let response = session.register(&client.register_request(request)).await;
    match server.cluster.state().node_by_node_key(&client.node_key) {
        Some(node) => node.ipv4.unwrap().to_string(),
        None => response["Error"].as_str().unwrap().to_owned(),
    }
}

#[tokio::test]
async fn the_owner_that_the_node_will_have_selects_the_pool() {
    let server = TestServer::start().await;
    let (ann, bob) = (server.create_user("ann").await, server.create_user("bob").await);
    set_policy(&server).await;
    let anns = server.create_key(ann, |key| key.reusable = true).await;
    let tagged = server.create_key(ann, |key| key.tags = vec!["tag:db".into()]).await;
    let bobs = server.create_key(bob, |_| {}).await;
    assert_eq!(join(&server, 1, &bobs, &[]).await, "100.64.0.2");
    assert_eq!(join(&server, 2, &anns, &[]).await, "100.81.0.1");
    assert_eq!(join(&server, 3, &anns, &["tag:web"]).await, "100.82.0.1");
    assert_eq!(join(&server, 4, &tagged, &[]).await, "100.64.0.1");
}

#[tokio::test(start_paused = true)]
async fn a_full_pool_is_named_to_the_client_and_in_the_audit_log_and_costs_no_change() {
    let server = TestServer::start().await;
    let ann = server.create_user("ann").await;
    set_policy(&server).await;
    let key = server.create_key(ann, |key| key.reusable = true).await;
    join(&server, 1, &key, &[]).await;
    let changes = server.changes();
    let error = join(&server, 2, &key, &[]).await;
    assert!(error.contains("ipPool 100.81.0.1/32 is full"), "{error}");
    tokio::time::sleep(Duration::from_secs(61)).await;
    assert_eq!(server.changes(), changes);
    let state = server.cluster.state();
    let record = state.audit_log().before(u64::MAX).next().unwrap();
    assert_eq!(record.entry.as_ref().unwrap().refusal, Some(error));
}

#[tokio::test]
async fn a_replica_that_lacks_the_newest_policy_uses_its_pools() {
    let server = TestServer::start().await;
    let ann = server.create_user("ann").await;
    let key = server.create_key(ann, |_| {}).await;
    let lagging = server.lagging_sibling().await;
    set_policy(&server).await;
    assert_eq!(lagging.cluster.state().current_policy_version(), 0);
    assert_eq!(join(&lagging, 1, &key, &[]).await, "100.81.0.1");
}
