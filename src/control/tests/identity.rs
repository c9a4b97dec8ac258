//! Tests of identity tokens, device attributes and sign-ins to web clients.

use std::time::Duration;

use axum::http::Method;
use hydrascale_proto::state::v1 as pb;
use hydrascale_state::testing::op;
use hydrascale_types::NodeId;
use jsonwebtoken::jwk::JwkSet;
use jsonwebtoken::{Algorithm, DecodingKey, Validation};
use serde_json::{Value, json};

use super::super::limits::IDENTITY_REQUESTS_BURST;
use super::super::testing::{SERVER_URL, TestClient, TestServer, TestSession};

#[tokio::test]
async fn a_token_describes_its_node_and_is_verified_at_a_lagging_replica() {
    let (server, session) = tailnet().await;
    let other = server.lagging_sibling().await;
    let claims = verify(&other, &token(&session).await).await.unwrap();
    let now = server.log.now().unix_ms() / 1000;
    let expected = json!({
        "iss": SERVER_URL, "sub": "device.tail.example", "aud": "cloud", "jti": claims["jti"],
        "iat": now, "nbf": now - 60, "exp": now + 300, "key": TestClient::node_key(1),
        "addresses": ["100.64.0.1", "fd7a:115c:a1e0::1"], "nid": 1, "node": "device",
        "domain": "tail.example", "user": "tail.example:ann", "uid": 1,
    });
    assert_eq!(claims, expected);

    tag(&server, 1).await;
    let tagged = verify(&other, &token(&session).await).await.unwrap();
    assert_eq!(tagged["tags"], json!(["tail.example:tag:ci"]));
    assert_eq!((tagged.get("user"), tagged.get("uid")), (None, None));
    assert_ne!(tagged["jti"], claims["jti"]);
}

#[tokio::test]
async fn a_retired_key_is_published_for_an_hour_unless_it_is_revoked() {
    let (server, session) = tailnet().await;
    for revoke in [false, true] {
        let old = token(&session).await;
        server.cluster.ok(pb::RetireTokenKey { revoke }).await;
        assert_eq!(verify(&server, &old).await.is_none(), revoke);
        server.log.advance(Duration::from_hours(1));
        assert_eq!(verify(&server, &old).await, None);
        assert!(verify(&server, &token(&session).await).await.is_some());
    }
}

#[tokio::test]
async fn a_replica_that_is_cut_off_does_not_publish_its_keys_forever() {
    let (server, session) = tailnet().await;
    let issued = token(&session).await;
    server.log.set_available(false);
    assert_eq!(ask_token(&session, "cloud").await.0, 503);
    assert!(verify(&server, &issued).await.is_some());
    server.log.advance(hydrascale_config::SERVE_WITHOUT_QUORUM + Duration::from_secs(1));
    assert_eq!(server.get("/.well-known/jwks.json").await.0, 503);
}

#[tokio::test]
async fn other_machines_and_suspended_expired_and_deleted_nodes_are_refused() {
    let (server, session) = tailnet().await;
    let statuses = async |session: &TestSession| {
        [
            ask_token(session, "cloud").await.0,
            set(session, json!({"self:a": 1})).await,
            web(session, "init/2/to/1").await.0,
        ]
    };
    let other = TestClient::new(2).dial(&server).await;
    assert_eq!(statuses(&other).await, [404, 404, 403]);
    server.suspend(1, true).await;
    assert_eq!(statuses(&session).await, [403, 403, 403]);
    server.suspend(1, false).await;
    server.cluster.ok(op::set_expiry(1, Some(1))).await;
    assert_eq!(statuses(&session).await, [403, 403, 403]);
    server.cluster.ok(op::delete_node(1)).await;
    assert_eq!(statuses(&session).await, [404, 404, 403]);
}

#[tokio::test]
async fn malformed_requests_name_their_field() {
    let (_server, session) = tailnet().await;
    for audience in ["", &"a".repeat(1025)] {
        let expected = (400, "Audience: must have 1 to 1024 bytes".to_owned());
        assert_eq!(ask_token(&session, audience).await, expected);
    }
    for path in ["", "init/2/to/x", "init/2/to/1/", "wait/2/to/1/x"] {
        let (status, text) = web(&session, path).await;
        assert!(status == 400 && text.starts_with("path: "), "{path}");
    }
}

#[tokio::test]
async fn only_allowed_changes_of_device_attributes_are_written() {
    let (server, session) = tailnet().await;
    let assigned = pb::Attribute {
        kind: pb::AttributeKind::Assigned.into(),
        name: "self:fixed".into(),
        json: "1".into(),
        expires_at_ms: None,
    };
    let op = pb::SetNodeAttributes { node_id: 1, updates: vec![assigned] };
    server.cluster.ok(op).await;
    let stored = || {
        let state = server.cluster.state();
        state.node(NodeId(1)).unwrap().attributes.posture("self:A")
    };
    assert_eq!(set(&session, json!({"self:A": 1.5})).await, 200);
    let index = server.cluster.applied_index();
    for (update, status) in [
        (json!({"self:A": 1.5}), 200),
        (json!(null), 200),
        (json!({"self:A": 2, "self:fixed": null}), 403),
        (json!({"node:os": "macos"}), 403),
        (json!({"admin:tier": 1}), 403),
        (json!({"self:A": {}}), 400),
        (json!({"self:A": "a".repeat(9000)}), 400),
    ] {
        assert_eq!(set(&session, update.clone()).await, status, "{update}");
    }
    assert_eq!(server.cluster.applied_index(), index);
    assert_eq!(stored(), Some(json!(1.5)));
    assert_eq!(set(&session, json!({"self:A": null})).await, 200);
    assert_eq!(stored(), None);
}

#[tokio::test]
async fn a_node_cannot_give_itself_a_custom_attribute() {
    let (server, session) = tailnet().await;
    let update = json!({"custom:tier": "prod", "self:tier": "prod"});
    assert_eq!(set(&session, update).await, 403);
    let state = server.cluster.state();
    assert!(state.node(NodeId(1)).unwrap().attributes.is_empty());
}

#[tokio::test]
async fn new_sessions_do_not_renew_the_rate_limit_of_a_node() {
    let (server, _) = tailnet().await;
    for _ in 0..10 {
        let session = TestClient::new(1).dial(&server).await;
        for _ in 0..IDENTITY_REQUESTS_BURST / 2 {
            if set(&session, json!({})).await == 429 {
                return;
            }
        }
    }
    panic!("no request was refused");
}

#[tokio::test]
async fn each_sign_in_needs_its_own_decision_on_any_replica() {
    let (server, session) = tailnet().await;
    let other = server.sibling().await;
    let waiting = TestClient::new(1).dial(&other).await;
    for (approved, status, text) in
        [(true, 200, r#"{"Complete":true}"#), (false, 403, "this sign-in was rejected")]
    {
        let id = member(web(&session, "init/2/to/1").await, "ID");
        let page = other.get(&format!("/auth/{id}")).await.2;
        assert!(String::from_utf8_lossy(&page).contains("From</dt><dd>device-1</dd>"));
        let path = format!("wait/2/to/1/{id}");
        let (answer, ()) = tokio::join!(web(&waiting, &path), decide(&server, &id, approved));
        assert_eq!(answer, (status, text.to_owned()));
        assert_eq!(web(&waiting, &format!("wait/1/to/1/{id}")).await.0, 404);
    }
}

#[tokio::test]
async fn an_approved_ssh_login_completes_no_sign_in() {
    let (server, session) = tailnet().await;
    let id = format!("hskey-authreq-{:024x}", 1);
    let check = pb::StartSshCheck {
        auth_id: id.clone(),
        src_node_id: 2,
        dst_node_id: 1,
        local_user: "guest".into(),
    };
    server.cluster.ok(check).await;
    decide(&server, &id, true).await;
    assert_eq!(web(&session, &format!("wait/2/to/1/{id}")).await.0, 404);
}

#[tokio::test]
async fn foreign_tagged_and_hidden_sources_are_refused_like_unknown_ones() {
    let (server, session) = tailnet().await;
    let unknown = web(&session, "init/9/to/1").await;
    assert_eq!(unknown.0, 403);
    assert_eq!(web(&session, "init/3/to/1").await, unknown);
    tag(&server, 1).await;
    assert_eq!(web(&session, "init/3/to/1").await.0, 200);
    tag(&server, 2).await;
    assert_eq!(web(&session, "init/2/to/1").await, unknown);
    server.cluster.ok(op::set_policy(r#"{"acls": []}"#)).await;
    assert_eq!(web(&session, "init/3/to/1").await, unknown);
}

#[tokio::test]
async fn pending_sign_ins_are_limited() {
    let (_server, session) = tailnet().await;
    for _ in 0..8 {
        assert_eq!(web(&session, "init/1/to/1").await.0, 200);
    }
    assert_eq!(web(&session, "init/1/to/1").await.0, 429);
}

/// Starts a replica with ann's nodes 1 and 2 and bob's node 3; returns it with a session of node 1.
async fn tailnet() -> (TestServer, TestSession) {
    let server = TestServer::start().await;
    let ann = server.create_user("ann").await;
    for (seed, user) in [(1, ann), (2, ann), (3, server.create_user("bob").await)] {
        let key = server.create_key(user, |_| {}).await;
        let client = TestClient::new(seed);
        let request = client.register_request(json!({ "Auth": { "AuthKey": key } }));
        client.dial(&server).await.register(&request).await;
    }
    let session = TestClient::new(1).dial(&server).await;
    (server, session)
}

async fn tag(server: &TestServer, node_id: u64) {
    let tags = vec!["tag:ci".into()];
    server.cluster.ok(pb::SetNodeTags { node_id, tags, keep: None }).await;
}

async fn decide(server: &TestServer, auth_id: &str, approved: bool) {
    let auth_id = auth_id.to_owned();
    let op = pb::DecideSshCheck { auth_id, approved };
    server.cluster.ok(op).await;
}

async fn ask_token(session: &TestSession, audience: &str) -> (u16, String) {
    let request = json!({"NodeKey": TestClient::node_key(1), "Audience": audience});
    let (status, body) = session.post("/machine/id-token", &request).await;
    (status.as_u16(), body)
}

async fn token(session: &TestSession) -> String {
    member(ask_token(session, "cloud").await, "id_token")
}

/// Returns the claims of a token; `None` if the replica does not publish its key.
async fn verify(server: &TestServer, token: &str) -> Option<Value> {
    let keys = server.get("/.well-known/jwks.json").await.2;
    let keys: JwkSet = serde_json::from_slice(&keys).unwrap();
    let id = jsonwebtoken::decode_header(token).unwrap().kid.unwrap();
    let key = DecodingKey::from_jwk(keys.find(&id)?).unwrap();
    let mut rules = Validation::new(Algorithm::RS256);
    rules.set_audience(&["cloud"]);
    // The replica has the clock of the test.
    (rules.validate_exp, rules.validate_nbf) = (false, false);
    Some(jsonwebtoken::decode(token, &key, &rules).unwrap().claims)
}

async fn set(session: &TestSession, update: Value) -> u16 {
    let request = json!({"NodeKey": TestClient::node_key(1), "Update": update}).to_string();
    let answer = session.exchange(Method::PATCH, "/machine/set-device-attr", request);
    answer.await.0.as_u16()
}

async fn web(session: &TestSession, path: &str) -> (u16, String) {
    let path = format!("/machine/webclient/{path}");
    let (status, body) = session.exchange(Method::POST, &path, "").await;
    (status.as_u16(), body)
}

fn member((status, body): (u16, String), name: &str) -> String {
    assert_eq!(status, 200, "{body}");
    let body: Value = serde_json::from_str(&body).unwrap();
    body[name].as_str().unwrap().to_owned()
}
