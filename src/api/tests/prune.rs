//! The preview and the deletion of absent nodes.

use std::time::Duration;

use hydrascale_cluster::testing::op;
use hydrascale_proto::state::v1::{DeletePreAuthKey, ObserveNodes, RevokeNodeApproval};
use serde_json::{Value, json};

use super::permissions::{call, start};
use super::scopes::local_key;
use crate::testing::TestTailnet;

/// Node 1 is connected. The others have been absent for `hours`; node 3 has `tag:ci`.
async fn tailnet(hours: u32) -> TestTailnet {
    let mut tailnet = start().await;
    for (user, tags) in [("ann", &[][..]), ("bob", &[]), ("cy", &["tag:ci"]), ("dan", &[])] {
        tailnet.node(user, user, tags).await;
    }
    tailnet.propose(op::open_stream(1, 1, 1)).await;
    for _ in 0..hours {
        tailnet.propose(ObserveNodes {}).await;
        tailnet.control.advance(Duration::from_hours(1));
    }
    tailnet
}

fn ids(preview: &Value) -> Value {
    let nodes = preview["nodes"].as_array().unwrap();
    nodes.iter().map(|node| node["id"].clone()).collect()
}

#[tokio::test]
async fn only_nodes_of_the_preview_that_are_still_absent_are_deleted() {
    let tailnet = tailnet(24).await;
    for (filter, expected) in
        [("", json!(["2", "3", "4"])), ("&user=bob", json!(["2"])), ("&tag=tag:ci", json!(["3"]))]
    {
        let path = format!("/node/prune?notSeen=1d{filter}");
        assert_eq!(ids(&tailnet.ok("GET", &path, json!({})).await), expected);
    }
    tailnet.propose(op::open_stream(3, 1, 1)).await;
    let body = json!({"notSeen": "1d", "nodeIds": ["1", "2", "3"]});
    let answer = tailnet.ok("POST", "/node/prune", body).await;
    assert_eq!(answer, json!({"deleted": ["2"]}));
    assert_eq!(tailnet.cluster.state().node_count(), 3);
    let page = tailnet.ok("GET", "/audit?action=node.delete", json!({})).await.to_string();
    assert!(page.contains("node 2 (bob)") && page.contains("local"), "{page}");
}

#[tokio::test]
async fn the_preview_counts_the_nodes_that_only_look_absent() {
    let tailnet = tailnet(1).await;
    tailnet.control.advance(Duration::from_hours(100 * 24));
    let preview = tailnet.ok("GET", "/node/prune?notSeen=90d", json!({}));
    assert_eq!(preview.await, json!({"nodes": [], "unconfirmed": 3}));
    let path = "/node/prune?notSeen=90d&trustLastSeen=true";
    let preview = tailnet.ok("GET", path, json!({})).await;
    assert_eq!(ids(&preview), json!(["2", "3", "4"]));
}

#[tokio::test]
async fn a_limited_key_prunes_only_what_it_may_delete() {
    let tailnet = tailnet(24).await;
    tailnet.propose(RevokeNodeApproval { node_id: 4 }).await;
    let key = local_key(&tailnet, json!(["devices:core", "user:2", "user:4"])).await;
    let (_, preview) = call(&tailnet, &key, "GET /node/prune?notSeen=1d", json!({})).await;
    assert_eq!(ids(&preview), json!(["2"]));
    let body = json!({"notSeen": "1d", "nodeIds": ["2", "3", "4"]});
    let answer = call(&tailnet, &key, "POST /node/prune", body).await;
    assert_eq!(answer, (200, json!({"deleted": ["2"]})));
}

#[tokio::test]
async fn a_short_time_no_nodes_and_too_many_nodes_are_refused() {
    let tailnet = tailnet(0).await;
    let many = Vec::from_iter(1..=101);
    for (body, text) in [
        (json!({"notSeen": "90m", "nodeIds": [2]}), "at least 1d"),
        (json!({"notSeen": "90d"}), "nodeIds is empty"),
        (json!({"notSeen": "90d", "nodeIds": many}), "at most 100"),
    ] {
        let (status, error) = tailnet.call("POST", "/node/prune", Some(body)).await;
        assert!(status == 400 && error.to_string().contains(text), "{error}");
    }
}

#[tokio::test]
async fn revoked_expired_and_used_keys_are_not_kept_for_ever() {
    let mut tailnet = TestTailnet::new().await;
    for lifetime_ms in [60_000, 5_000, 60_000] {
        let key = json!({"aclTags": ["tag:a"], "lifetimeMs": lifetime_ms});
        tailnet.ok("POST", "/preauthkey", key).await;
    }
    let revoked = "/api/v2/tailnet/-/keys/1";
    tailnet.ok("DELETE", revoked, json!({})).await;
    tailnet.node("ann", "laptop", &[]).await;
    let state = tailnet.cluster.state();
    let after = |seconds| Some(tailnet.after(Duration::from_secs(seconds)));
    let due = |revoked, expired| state.pre_auth_keys_to_delete(revoked, expired);
    assert_eq!(due(after(0), after(0)), [0; 0]);
    assert_eq!(due(after(1), None), [1]);
    assert_eq!(due(None, after(1)), [4]);
    assert_eq!(due(after(6), after(6)), [1, 2, 4]);
    for key_id in [1, 2, 4] {
        tailnet.propose(DeletePreAuthKey { key_id }).await;
    }
    let state = tailnet.cluster.state();
    assert_eq!((state.pre_auth_keys().count(), state.node_count()), (1, 1));
}
