//! Tests of tags that a node requests when it registers (`--advertise-tags`).

use std::time::Duration;

use hydrascale_proto::state::v1 as pb;
use hydrascale_state::testing::op;
use hydrascale_types::UserId;
use serde_json::{Value, json};

use super::super::testing::{TestClient, TestServer};

const POLICY: &str = r#"{"tagOwners": {
    "tag:web": ["ann@"], "tag:prod": ["tag:web"], "tag:db": ["bob@"],
}}"#;

/// Starts a server with a policy and the users ann and bob.
async fn server() -> (TestServer, UserId, UserId) {
    let server = TestServer::start().await;
    let ann = server.create_user("ann").await;
    let bob = server.create_user("bob").await;
    server.cluster.ok(op::set_policy(POLICY)).await;
    (server, ann, bob)
}

fn error(response: &Value) -> &str {
    response["Error"].as_str().unwrap_or_default()
}

fn asking(key: &str, tags: &[&str]) -> Value {
    json!({
        "Auth": { "AuthKey": key },
        "Hostinfo": { "Hostname": "device", "RequestTags": tags },
    })
}

#[tokio::test]
async fn a_device_gets_the_tags_that_its_keys_owner_owns_and_no_others() {
    let (server, ann, bob) = server().await;
    let anns = server.create_key(ann, |key| key.reusable = true).await;
    let bobs = server.create_key(bob, |_| {}).await;
    let tagged = |key: &mut pb::CreatePreAuthKey| key.tags = vec!["tag:web".to_owned()];
    let tagged = server.create_key(ann, tagged).await;
    let cases = [
        (&anns, &["tag:web"][..], Ok(vec!["tag:web"])),
        (&anns, &["tag:web", "tag:prod"], Ok(vec!["tag:prod", "tag:web"])),
        (&anns, &["tag:web", "tag:db", "tag:lost"], Err("tag:db tag:lost")),
        (&bobs, &["tag:prod"], Err("tag:prod")),
        (&tagged, &["tag:prod"], Ok(vec!["tag:prod", "tag:web"])),
    ];
    for (seed, (key, tags, expected)) in (1..).zip(cases) {
        let client = TestClient::new(seed);
        let session = client.dial(&server).await;
        let request = client.register_request(asking(key, tags));
        let response = session.register(&request).await;
        let state = server.cluster.state();
        let node = state.node_by_node_key(&client.node_key);
        match expected {
            Ok(tags) => {
                assert_eq!(response["Login"]["LoginName"], "tagged-devices");
                assert_eq!(node.unwrap().tags, tags);
                assert_eq!(node.unwrap().user_id, None);
            }
            Err(tags) => {
                let text = format!("requested tags [{tags}] are invalid or not permitted");
                assert!(error(&response).starts_with(&text) && node.is_none());
            }
        }
    }
}

#[tokio::test]
async fn a_known_device_that_asks_another_owners_key_for_tags_costs_no_log_entry() {
    let (server, ann, bob) = server().await;
    let anns = server.create_key(ann, |key| key.reusable = true).await;
    let bobs = server.create_key(bob, |_| {}).await;
    let client = TestClient::new(1);
    let session = client.dial(&server).await;
    let request = client.register_request(asking(&anns, &[]));
    assert_eq!(session.register(&request).await["MachineAuthorized"], true);
    let tagged = |key: &mut pb::CreatePreAuthKey| key.tags = vec!["tag:db".to_owned()];
    let tagged = server.create_key(bob, tagged).await;
    let changes = server.changes();
    // A node of the key's owner would need another node key.
    let request = client.register_request(asking(&bobs, &["tag:db"]));
    assert_eq!(session.register(&request).await["NodeKeyExpired"], true);
    let request = client.register_request(asking(&tagged, &["tag:lost"]));
    let text = "requested tags [tag:lost] are invalid or not permitted";
    assert!(error(&session.register(&request).await).starts_with(text));
    assert_eq!(server.changes(), changes);
    // The key that admitted the node changes nothing, whatever tags it requests.
    let request = client.register_request(asking(&anns, &["tag:lost"]));
    assert_eq!(session.register(&request).await["MachineAuthorized"], true);
}

#[tokio::test(start_paused = true)]
async fn a_join_a_refused_login_and_a_change_of_owner_have_audit_records() {
    let (server, ann, bob) = server().await;
    let anns = server.create_key(ann, |_| {}).await;
    let bobs = server.create_key(bob, |_| {}).await;
    let client = TestClient::new(1);
    let session = client.dial(&server).await;
    for (key, tag) in [(&anns, "tag:web"), (&bobs, "tag:prod"), (&bobs, "tag:db")] {
        let request = client.register_request(asking(key, &[tag]));
        session.register(&request).await;
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
    let state = server.cluster.state();
    let records: Vec<_> = state.audit_log().before(u64::MAX).collect();
    let [changed, refused, joined] = &records[..] else {
        panic!("{records:?}");
    };
    assert_eq!(joined.entry.as_ref().unwrap().actor, "pre-auth key 1");
    let entry = refused.entry.as_ref().unwrap();
    assert_eq!(entry.actor, "pre-auth key 2");
    assert_eq!(entry.target, "node 1 (device), pre-auth key 2");
    assert!(entry.refusal().contains("tagOwners"), "{entry:?}");
    let mut changes = changed.changes.iter();
    assert!(changes.any(|change| change.before == "tag:web" && change.after == "tag:db"));
}

#[tokio::test]
async fn without_a_policy_no_user_owns_a_tag() {
    let server = TestServer::start().await;
    let ann = server.create_user("ann").await;
    let key = server.create_key(ann, |_| {}).await;
    let client = TestClient::new(1);
    let session = client.dial(&server).await;
    let request = client.register_request(asking(&key, &["tag:web"]));
    let response = session.register(&request).await;
    let text = "requested tags [tag:web] are invalid or not permitted";
    assert!(error(&response).starts_with(text));
    // The client repeats the request forever, which must not cost log entries.
    let changes = server.changes();
    assert!(error(&session.register(&request).await).starts_with(text));
    assert_eq!(server.changes(), changes);
    // The key is still unused.
    let plain = client.register_request(asking(&key, &[]));
    assert_eq!(session.register(&plain).await["MachineAuthorized"], true);
}
