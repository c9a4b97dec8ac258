use hydrascale_proto::state::v1::UpdateNode;
use serde_json::json;

use super::*;
use crate::testing::TestTailnet;

/// Updates the list, and compares it with one that is encoded from the start.
fn follow(encoded: &mut Encoded, state: Arc<State>, second: i64) -> Vec<Bytes> {
    let now = Timestamp::from_unix_ms(second * 1000);
    let routes = RouteTable::of(&state);
    let nodes = state.nodes().map(|node| NodeJson::new(&state, node, NodeView::List(&routes), now));
    let nodes = serde_json::to_string(&nodes.collect::<Vec<_>>()).unwrap();
    encoded.update(state, now).unwrap();
    let text = String::from_utf8(encoded.parts().concat()).unwrap();
    assert_eq!(text, format!(r#"{{"nodes":{nodes}}}"#));
    encoded.parts()
}

async fn connect(tailnet: &TestTailnet, id: u64) {
    let known = tailnet.cluster.newest_stream(NodeId(id));
    tailnet.cluster.record_stream(NodeId(id), known, 0).await.unwrap();
}

#[tokio::test]
async fn the_list_is_exact_after_any_step_between_two_states() {
    let mut tailnet = TestTailnet::new().await;
    let mut states = vec![tailnet.cluster.state()];
    tailnet.node("ann", "a", &[]).await;
    tailnet.node("bob", "b", &["tag:b"]).await;
    tailnet.node("cid", "c", &[]).await;
    for node_id in [1, 2] {
        states.push(tailnet.cluster.state());
        connect(&tailnet, node_id).await;
        states.push(tailnet.cluster.state());
        let hostinfo_json = r#"{"RoutableIPs": ["10.0.0.0/8"]}"#.into();
        let update = UpdateNode { node_id, hostinfo_json, replica_id: 1, ..Default::default() };
        tailnet.propose(update).await;
    }
    let routes = json!({"routes": ["10.0.0.0/8"]});
    for (method, path, body) in [
        ("POST", "/node/1/approve_routes", routes.clone()),
        ("POST", "/node/2/approve_routes", routes),
        ("POST", "/user/2/rename/robert", json!({})),
        ("POST", "/preauthkey/expire", json!({"id": 1})),
        ("POST", "/node/3/user", json!({"user": 1})),
        ("POST", "/user/1/rename/anna", json!({})),
        ("DELETE", "/node/1", json!({})),
    ] {
        tailnet.ok(method, path, body).await;
        states.push(tailnet.cluster.state());
    }
    assert!(!RouteTable::of(&tailnet.cluster.state()).primary(NodeId(2)).is_empty());
    let mut encoded = Encoded::default();
    for from in &states {
        for (second, to) in (0..).zip(&states) {
            follow(&mut encoded, Arc::clone(from), second);
            follow(&mut encoded, Arc::clone(to), second);
        }
    }
}

#[tokio::test]
async fn a_change_leaves_other_chunks_and_running_responses_alone() {
    let mut tailnet = TestTailnet::new().await;
    for number in 0..CHUNK_IDS {
        tailnet.node(&format!("user{number}"), "host", &[]).await;
    }
    let mut encoded = Encoded::default();
    let first = follow(&mut encoded, tailnet.cluster.state(), 1);
    connect(&tailnet, CHUNK_IDS).await;
    let running = follow(&mut encoded, tailnet.cluster.state(), 1);
    let copy = running.concat();
    let last = follow(&mut encoded, tailnet.cluster.state(), 2);
    assert_eq!(first[1].as_ptr(), last[1].as_ptr());
    assert!(running.concat() == copy && last.concat() != copy);
}
