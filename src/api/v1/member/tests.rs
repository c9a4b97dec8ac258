use std::time::Duration;

use hydrascale_proto::state::v1::OverrideSettings;
use hydrascale_types::NodeId;
use serde_json::{Value, json};

use crate::testing::{TestTailnet, session};
use crate::tests::permissions::{call, status};

const POLICY: &str = r#"{"groups": {"group:prod": [], "group:leads": ["bob@"]},
    "postures": {"posture:managed": ["custom:managed == true"]},
    "grants": [{"src": ["ann@"], "dst": ["tag:wiki"], "ip": ["443"]},
        {"src": ["bob@"], "dst": ["ann@"], "ip": ["22"]},
        {"src": ["ann@"], "dst": ["tag:db"], "ip": ["80"], "srcPosture": ["posture:managed"]},
        {"src": ["group:prod"], "dst": ["tag:db"], "ip": ["5432"]}],
    "tagOwners": {"tag:wiki": [], "tag:db": []}}"#;

/// Returns a tailnet with the nodes laptop (of ann), desk (of bob), wiki and db, and the sessions of
/// the users ann, bob and carol.
pub(crate) async fn start() -> (TestTailnet, [String; 3]) {
    let mut tailnet = TestTailnet::new().await;
    tailnet.node("ann", "laptop", &[]).await;
    tailnet.node("bob", "desk", &[]).await;
    tailnet.node("carol", "wiki", &["tag:wiki"]).await;
    tailnet.node("dave", "db", &["tag:db"]).await;
    tailnet.ok("PUT", "/policy", json!({"policy": POLICY})).await;
    let sessions =
        [session(&tailnet, 1).await, session(&tailnet, 2).await, session(&tailnet, 3).await];
    (tailnet, sessions)
}

pub(crate) async fn get(tailnet: &TestTailnet, key: &str, path: &str) -> Value {
    let (status, body) = call(tailnet, key, &format!("GET {path}"), json!({})).await;
    assert_eq!(status, 200, "{path}: {body}");
    body
}

#[tokio::test]
async fn a_member_sees_own_nodes_with_their_problems_and_only_what_they_reach() {
    let (tailnet, [ann, ..]) = start().await;
    let nodes = get(&tailnet, &ann, "/me/node").await["nodes"].take();
    assert_eq!((&nodes[0]["name"], &nodes[1]), (&json!("laptop"), &Value::Null));
    let problem = "It does not meet a security requirement, so some access is blocked. Ask an \
                   administrator for help, and include these details: posture:managed requires \
                   custom:managed == true (currently not set).";
    assert_eq!(nodes[0]["problems"], json!([problem]));
    let found = get(&tailnet, &ann, "/me/reachable").await["destinations"].take();
    assert_eq!((&found[0]["name"], &found[1]), (&json!("wiki"), &Value::Null));
    assert_eq!(status(&tailnet, &ann, "POST /me/node/1/expire").await, 200);
    assert_eq!(get(&tailnet, &ann, "/me/reachable").await["destinations"], json!([]));
}

#[tokio::test]
async fn an_online_node_is_not_last_seen_at_its_future_key_expiry() {
    let (tailnet, [ann, ..]) = start().await;
    let expiry = json!({"expiry": tailnet.after(Duration::from_hours(24))});
    tailnet.ok("POST", "/node/1/expire", expiry).await;
    let known = tailnet.cluster.newest_stream(NodeId(1));
    tailnet.cluster.record_stream(NodeId(1), known, 0).await.unwrap();
    let own = get(&tailnet, &ann, "/me/node").await["nodes"][0].take();
    let listed = tailnet.ok("GET", "/node/1", Value::Null).await["node"].take();
    assert_eq!(own["online"], true);
    assert_eq!(own["lastSeen"], listed["lastSeen"]);
}

#[tokio::test]
async fn a_foreign_node_gets_the_answer_for_an_absent_one() {
    let (tailnet, [ann, ..]) = start().await;
    for request in ["DELETE /me/node/ID", "POST /me/node/ID/expire", "POST /me/node/ID/rename/x"] {
        for id in ["2", "4", "9"] {
            let (status, body) = call(&tailnet, &ann, &request.replace("ID", id), json!({})).await;
            assert_eq!((status, &body["detail"]), (404, &json!(format!("you have no node {id}"))));
        }
    }
    let (status, body) = call(&tailnet, &ann, "POST /me/node/1/rename/db", json!({})).await;
    assert_eq!(
        (status, &body["detail"]),
        (409, &json!("this name is not available: choose another"))
    );
}

#[tokio::test]
async fn an_explanation_does_not_tell_a_hidden_destination_from_an_absent_one() {
    let (tailnet, [ann, ..]) = start().await;
    let mut answers = Vec::new();
    for dst in ["absent", "db", "100.64.0.4", "100.64.0.99", "tag:wiki", "bob@", "svc:absent"] {
        let answer = get(&tailnet, &ann, &format!("/me/explain?src=laptop&dst={dst}:80")).await;
        answers.push(answer.to_string().replace(dst, "X"));
    }
    answers.dedup();
    assert_eq!(answers.len(), 1, "{answers:?}");
    for src in ["desk", "2", "absent"] {
        assert_eq!(
            status(&tailnet, &ann, &format!("GET /me/explain?src={src}&dst=wiki")).await,
            404
        );
    }
}

#[tokio::test]
async fn an_explanation_links_to_a_request_only_if_that_would_open_the_connection() {
    let (tailnet, [ann, bob, _]) = start().await;
    let body = json!({"requesters": ["ann@"], "maxDurationMs": 60_000});
    for group in ["group:leads", "group:prod"] {
        tailnet.ok("PUT", &format!("/access/group/{group}"), body.clone()).await;
    }
    let answer = get(&tailnet, &ann, "/me/explain?src=laptop&dst=db:5432").await;
    let url = answer["requestUrl"].as_str().unwrap();
    assert!(url.ends_with("/console#/access?request=group:prod"), "{url}");
    for (key, query) in [(&ann, "src=laptop&dst=db:22"), (&bob, "src=desk&dst=db:5432")] {
        assert_eq!(get(&tailnet, key, &format!("/me/explain?{query}")).await["group"], Value::Null);
    }
    assert_eq!(
        get(&tailnet, &ann, "/me/explain?src=laptop&dst=wiki:443").await["text"],
        "laptop cannot connect to wiki on port 443. You have access, but your device is offline."
    );
}

#[tokio::test]
async fn a_member_changes_own_nodes_until_the_page_is_turned_off() {
    let (tailnet, [ann, bob, _]) = start().await;
    assert_eq!(status(&tailnet, &ann, "POST /me/node/1/rename/work").await, 200);
    assert_eq!(status(&tailnet, &ann, "DELETE /node/1").await, 403);
    assert_eq!(status(&tailnet, &ann, "DELETE /me/node/1").await, 200);
    let off = OverrideSettings { member_page: Some(false), ..Default::default() };
    tailnet.propose(off).await;
    for request in ["GET /me/node", "DELETE /me/node/2"] {
        assert_eq!(status(&tailnet, &bob, request).await, 403);
    }
}
