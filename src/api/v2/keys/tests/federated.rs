//! Federated identities and the token exchange.

use std::sync::Arc;

use hydrascale_identity::federation::Issuers;
use hydrascale_identity::federation::testing::TestIssuer;
use hydrascale_proto::state::v1::AuditEntry;

use super::*;
use crate::ApiState;

/// Tailnet with an identity that can create auth keys with `tag:own`.
struct Federation {
    oauth: OauthCaller,
    issuer: Arc<TestIssuer>,
    identity: Value,
}

impl Federation {
    async fn new() -> Self {
        let mut oauth = OauthCaller::new(&["dns"]).await;
        let issuer = TestIssuer::new();
        oauth.router = crate::router(ApiState {
            issuers: Arc::new(Issuers::new(issuer.clone())),
            ..oauth.tailnet.api_state(Access::ApiKey)
        });
        let body = identity(&["auth_keys"], "tag:own");
        Self { identity: oauth.tailnet.ok("POST", KEYS, body).await, oauth, issuer }
    }

    fn id(&self) -> &str {
        self.identity["id"].as_str().unwrap()
    }

    fn id_token(&self, changes: &[(&str, Value)]) -> String {
        let mut claims = json!({
            "iss": TestIssuer::URL, "aud": self.identity["audience"], "sub": "job:1", "ref": "main",
            "exp": self.oauth.tailnet.control.now().unix_ms() / 1000 + 300,
        });
        for (name, value) in changes {
            claims[name] = value.clone();
        }
        self.issuer.sign(&claims)
    }

    /// Sends the request of the official client.
    async fn exchange(&self, id: &str, jwt: &str) -> (u16, Value) {
        let form = format!("client_id={id}&code=&grant_type=authorization_code&jwt={jwt}");
        let request = Request::post("/api/v2/oauth/token-exchange")
            .header("authorization", "Basic Og==")
            .header("content-type", "application/x-www-form-urlencoded")
            .body(Body::from(form));
        let response = self.oauth.router.clone().oneshot(request.unwrap());
        let (head, body) = response.await.unwrap().into_parts();
        let bytes = to_bytes(body, 4096).await.unwrap();
        (head.status.as_u16(), serde_json::from_slice(&bytes).unwrap())
    }

    async fn sign_in(&mut self) {
        let (status, body) = self.exchange(self.id(), &self.id_token(&[])).await;
        assert_eq!(status, 200, "{body}");
        self.oauth.token = body["access_token"].as_str().unwrap().to_owned();
    }

    fn records(&self) -> Vec<AuditEntry> {
        let state = self.oauth.tailnet.cluster.state();
        let records = state.audit_log().before(u64::MAX);
        let entries = records.filter_map(|record| record.entry.clone());
        entries.filter(|entry| entry.action == "workload.sign_in").collect()
    }
}

fn identity(scopes: &[&str], tag: &str) -> Value {
    json!({
        "keyType": "federated", "scopes": scopes, "tags": [tag], "issuer": TestIssuer::URL,
        "audience": "", "subject": "job:*", "customClaimRules": {"ref": "main"},
    })
}

#[tokio::test]
async fn an_id_token_gives_the_scopes_and_tags_of_its_identity_until_the_rules_change() {
    let mut federation = Federation::new().await;
    assert_eq!(federation.identity["key"], Value::Null);
    assert_eq!(federation.identity["audience"], format!("hydrascale/{}", federation.id()));
    federation.sign_in().await;
    let record = &federation.records()[0];
    assert_eq!(record.actor, format!("federated identity {}", federation.id()));
    assert_eq!(record.target, "job:1");
    let oauth = &federation.oauth;
    let path = path_of(&federation.identity);
    for (status, tag) in [(200, "tag:own"), (403, "tag:other")] {
        oauth.expect(status, "POST", KEYS, auth_key(&[tag])).await;
    }
    oauth.expect(404, "GET", &path, json!({})).await;

    let mut body = identity(&["auth_keys"], "tag:own");
    for (status, subject) in [(200, "job:*"), (401, "job:2")] {
        body["subject"] = json!(subject);
        let changed = oauth.tailnet.ok("PUT", &path, body.clone()).await;
        assert_eq!(changed["audience"], federation.identity["audience"]);
        oauth.expect(status, "GET", KEYS, json!({})).await;
        assert_eq!(federation.exchange(federation.id(), &federation.id_token(&[])).await.0, status);
    }
}

#[tokio::test(start_paused = true)]
async fn all_refusals_look_the_same_and_the_audit_log_has_their_causes() {
    let federation = Federation::new().await;
    let client_id = federation.oauth.path.rsplit('/').next().unwrap();
    let unknown = federation.exchange(client_id, &federation.id_token(&[])).await;
    assert_eq!(unknown.0, 401);
    let cases = [
        ("iss", json!("https://other.example"), "wrong issuer"),
        ("aud", json!("other"), "wrong audience"),
        ("sub", json!("other"), "wrong subject"),
        ("ref", json!("other"), "wrong claim ref"),
        ("exp", json!(1), "wrong time"),
    ];
    for (name, value, _) in cases.iter().chain(&cases) {
        let token = federation.id_token(&[(name, value.clone())]);
        assert_eq!(federation.exchange(federation.id(), &token).await, unknown);
    }
    tokio::time::sleep(Duration::from_secs(61)).await;
    for (_, _, cause) in cases {
        let mut records = federation.records();
        records.retain(|record| record.refusal().starts_with(cause));
        assert_eq!(records.iter().map(|record| record.count).sum::<u64>(), 2, "{cause}");
        assert!(records[0].actor.is_empty() && records[0].target.ends_with(federation.id()));
    }
    let state = federation.oauth.tailnet.cluster.state();
    assert!(state.oauth_tokens().all(|token| token.client_id != federation.id()));
}

#[tokio::test]
async fn a_flood_of_invalid_tokens_is_limited_and_locks_out_no_workload() {
    let mut federation = Federation::new().await;
    let forged = federation.id_token(&[]) + "A";
    while federation.exchange(federation.id(), &forged).await.0 != 429 {}
    federation.sign_in().await;
}

#[tokio::test]
async fn a_token_cannot_gain_rights_through_an_identity() {
    let oauth = OauthCaller::new(&["federated_keys"]).await;
    let own = identity(&["federated_keys"], "tag:owned");
    let path = path_of(&oauth.expect(200, "POST", KEYS, own.clone()).await);
    let mut without_tags = own.clone();
    without_tags["tags"] = json!([]);
    for body in [
        identity(&["all"], "tag:own"),
        identity(&["auth_keys"], "tag:own"),
        identity(&["federated_keys"], "tag:other"),
        without_tags,
    ] {
        oauth.expect(403, "POST", KEYS, body.clone()).await;
        oauth.expect(403, "PUT", &path, body).await;
    }
    let as_client = client(&["federated_keys"], "tag:own");
    oauth.expect(403, "POST", KEYS, as_client.clone()).await;
    oauth.expect(400, "PUT", &path, as_client).await;
    oauth.expect(404, "DELETE", &oauth.path, json!({})).await;

    let stronger = identity(&["dns"], "tag:own");
    let stronger = path_of(&oauth.tailnet.ok("POST", KEYS, stronger).await);
    for method in ["PUT", "DELETE"] {
        oauth.expect(403, method, &stronger, own.clone()).await;
    }
    oauth.expect(200, "DELETE", &path, json!({})).await;
}

#[tokio::test]
async fn the_scope_for_oauth_clients_changes_no_identity() {
    let oauth = OauthCaller::new(&["oauth_keys", "federated_keys:read"]).await;
    let body = identity(&["oauth_keys"], "tag:own");
    oauth.expect(403, "POST", KEYS, body.clone()).await;
    let path = path_of(&oauth.tailnet.ok("POST", KEYS, body.clone()).await);
    for (status, method) in [(200, "GET"), (403, "PUT"), (403, "DELETE")] {
        oauth.expect(status, method, &path, body.clone()).await;
    }
}

#[tokio::test]
async fn invalid_rules_are_refused() {
    let oauth = OauthCaller::new(&["all"]).await;
    for (field, value, text) in [
        ("issuer", json!("ci.example"), "body.issuer"),
        ("issuer", json!("http://ci.example"), "allowed_networks"),
        ("issuer", json!("https://10.0.0.1"), "allowed_networks"),
        ("issuer", json!("https://ci.example/a?b"), "body.issuer"),
        ("issuer", json!("https://a:b@ci.example"), "body.issuer"),
        ("subject", json!(""), "body.subject"),
        ("customClaimRules", json!({"aud": "*"}), "claim rule"),
        ("keyType", json!("client"), "body.keyType"),
    ] {
        let mut body = identity(&["dns"], "tag:own");
        body[field] = value;
        let answer = oauth.expect(400, "POST", KEYS, body).await;
        assert!(answer.to_string().contains(text), "{answer}");
    }
}
