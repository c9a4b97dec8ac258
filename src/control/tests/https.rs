//! Tests of `feature/query` and `set-dns`.

use std::sync::Arc;

use data_encoding::BASE64URL_NOPAD;
use hydrascale_acme::dns_challenge::Publisher;
use hydrascale_state::testing::op;
use serde_json::{Value, json};

use super::super::testing::{TestClient, TestServer, TestSession};

const SET_DNS: &str = "/machine/set-dns";

/// Returns a replica without certificates, and the sessions of the node `device` with it and with a
/// lagging replica that has certificates.
async fn start() -> (TestServer, TestSession, TestSession) {
    let server = TestServer::start().await;
    let key = server.create_key(server.create_user("ann").await, |_| {}).await;
    let client = TestClient::new(1);
    let off = client.dial(&server).await;
    off.register(&client.register_request(json!({ "Auth": { "AuthKey": key } }))).await;
    let lagging = server.lagging_sibling().await;
    let publisher = Publisher::new(lagging.cluster.clone(), "tn.example", None);
    let lagging = lagging.with_options(|options| options.challenges = Some(Arc::new(publisher)));
    (server, off, client.dial(&lagging).await)
}

fn challenge(digest: u8) -> Value {
    json!({
        "NodeKey": TestClient::new(1).node_key,
        "Name": "_acme-challenge.Device.tn.example.",
        "Type": "TXT",
        "Value": BASE64URL_NOPAD.encode(&[digest; 32]),
    })
}

#[tokio::test]
async fn only_serve_with_certificates_is_complete() {
    let (_server, off, on) = start().await;
    for (session, feature, status, text) in [
        (&on, "serve", 200, r#""Complete":true"#),
        (&off, "serve", 200, "--http=80"),
        (&on, "funnel", 200, "Funnel needs an ingress"),
        (&on, "other", 400, "Feature"),
    ] {
        let request = json!({ "Feature": feature, "NodeKey": TestClient::new(1).node_key });
        let answer = session.post("/machine/feature/query", &request).await;
        assert!(answer.0 == status && answer.1.contains(text), "{answer:?}");
    }
}

#[tokio::test]
async fn a_node_sets_only_challenges_for_its_own_name() {
    let (server, off, on) = start().await;
    for (field, value, status) in [
        ("Name", "_acme-challenge.other.tn.example", 403),
        ("Name", "_acme-challenge.tn.example", 403),
        ("Name", "device.tn.example", 403),
        ("Type", "A", 400),
        ("Value", "text", 400),
    ] {
        let mut request = challenge(1);
        request[field] = value.into();
        let answer = on.post(SET_DNS, &request).await;
        assert!(answer.0 == status && answer.1.contains(field), "{answer:?}");
    }
    assert_eq!(off.post(SET_DNS, &challenge(1)).await.0, 403);
    let stranger = TestClient::new(2).dial(&server).await;
    assert_eq!(stranger.post(SET_DNS, &challenge(1)).await.0, 404);
    assert_eq!(server.cluster.state().dns_challenges().count(), 0);
}

#[tokio::test]
async fn a_lagging_replica_refuses_a_node_that_was_renamed_expired_suspended_or_deleted() {
    let node_id = 1;
    let given_name = "other".to_owned();
    let expires_at_ms = Some(1);
    for (op, status) in [
        (op::rename_node(node_id, &given_name), 403),
        (op::set_expiry(node_id, expires_at_ms), 403),
        (op::suspend(1, true), 403),
        (op::delete_node(node_id), 404),
    ] {
        let (server, _, on) = start().await;
        assert_eq!(on.post(SET_DNS, &challenge(1)).await.1, "{}");
        server.cluster.ok(op).await;
        assert_eq!(on.post(SET_DNS, &challenge(2)).await.0, status);
    }
}

#[tokio::test]
async fn many_values_and_many_repetitions_of_one_are_limited() {
    let (_server, _, on) = start().await;
    let mut statuses = Vec::new();
    for digest in (0..9).chain([0; 9]) {
        statuses.push(on.post(SET_DNS, &challenge(digest)).await.0);
    }
    assert_eq!(statuses[7..10], [200, 429, 200]);
    assert!(statuses[10..].iter().any(|status| *status == 429));
}
