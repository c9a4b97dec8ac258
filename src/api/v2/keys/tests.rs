mod federated;
mod imported;
mod own_nodes;

use std::time::Duration;

use axum::Router;
use axum::body::{Body, to_bytes};
use axum::http::Request;
use data_encoding::BASE64;
use serde_json::{Value, json};
use tower::ServiceExt;

use crate::Access;
use crate::testing::TestTailnet;

const KEYS: &str = "/api/v2/tailnet/-/keys";

/// Tailnet in which `tag:own` owns `tag:owned`, with a client that has `tag:own`.
struct OauthCaller {
    tailnet: TestTailnet,
    router: Router,
    /// Path of the client.
    path: String,
    secret: String,
    token: String,
}

impl OauthCaller {
    async fn new(scopes: &[&str]) -> Self {
        let tailnet = TestTailnet::new().await;
        let policy = r#"{"tagOwners": {"tag:own": [], "tag:owned": ["tag:own"], "tag:other": []}}"#;
        tailnet.ok("PUT", "/policy", json!({"policy": policy})).await;
        let made = tailnet.ok("POST", KEYS, client(scopes, "tag:own")).await;
        let mut oauth = Self {
            router: tailnet.router(Access::ApiKey),
            tailnet,
            path: path_of(&made),
            secret: made["key"].as_str().unwrap().to_owned(),
            token: String::new(),
        };
        assert_eq!(oauth.request_token("").await, "200");
        oauth
    }

    /// Replaces the token; returns the status and the error code.
    async fn request_token(&mut self, form: &str) -> String {
        let basic = BASE64.encode(format!("any:{}", self.secret).as_bytes());
        let request = Request::post("/api/v2/oauth/token")
            .header("authorization", format!("Basic {basic}"))
            .header("content-type", "application/x-www-form-urlencoded")
            .body(Body::from(form.to_owned()));
        let response = self.router.clone().oneshot(request.unwrap()).await.unwrap();
        let status = response.status().as_u16();
        let bytes = to_bytes(response.into_body(), 4096).await.unwrap();
        let body: Value = serde_json::from_slice(&bytes).unwrap();
        if let Some(code) = body["error"].as_str() {
            return format!("{status} {code}");
        }
        self.token = body["access_token"].as_str().unwrap().to_owned();
        status.to_string()
    }

    /// Sends a request with the token and checks the status.
    async fn expect(&self, status: u16, method: &str, path: &str, body: Value) -> Value {
        let bearer = format!("Bearer {}", self.token);
        let headers = [("authorization", bearer.as_str())];
        let sent = self.tailnet.send(Access::ApiKey, method, path, &headers, Some(body.clone()));
        let (response, answer) = sent.await;
        assert_eq!(response.status(), status, "{method} {path} {body}: {answer}");
        answer
    }
}

fn client(scopes: &[&str], tag: &str) -> Value {
    json!({"keyType": "client", "scopes": scopes, "tags": [tag]})
}

fn auth_key(tags: &[&str]) -> Value {
    json!({"capabilities": {"devices": {"create": {"tags": tags}}}})
}

fn path_of(key: &Value) -> String {
    format!("{KEYS}/{}", key["id"].as_str().unwrap())
}

#[tokio::test]
async fn a_token_uses_only_its_tags_and_those_that_they_own() {
    let mut oauth = OauthCaller::new(&["auth_keys", "oauth_keys", "devices:core"]).await;
    oauth.tailnet.node("ann", "runner", &["tag:own"]).await;
    for (tag, status) in
        [("tag:own", 200), ("tag:owned", 200), ("tag:other", 403), ("tag:unknown", 400)]
    {
        for (path, body) in [
            (KEYS, auth_key(&["tag:own", tag])),
            (KEYS, client(&["auth_keys"], tag)),
            ("/api/v2/device/1/tags", json!({"tags": [tag]})),
        ] {
            oauth.expect(status, "POST", path, body).await;
        }
    }
    oauth.expect(403, "POST", KEYS, auth_key(&[])).await;
    oauth.expect(401, "POST", "/preauthkey", json!({"user": 1})).await;
}

#[tokio::test]
async fn a_token_cannot_gain_rights_through_a_client() {
    let oauth = OauthCaller::new(&["oauth_keys"]).await;
    for body in [client(&["all"], "tag:own"), client(&["oauth_keys"], "tag:other")] {
        oauth.expect(403, "POST", KEYS, body.clone()).await;
        oauth.expect(403, "PUT", &oauth.path, body).await;
    }
    let stronger = oauth.tailnet.ok("POST", KEYS, client(&["dns"], "tag:own")).await;
    for method in ["PUT", "DELETE"] {
        oauth.expect(403, method, &path_of(&stronger), client(&["oauth_keys"], "tag:own")).await;
    }
}

#[tokio::test]
async fn a_token_cannot_take_over_or_delete_a_client_with_other_tags() {
    let oauth = OauthCaller::new(&["oauth_keys", "auth_keys"]).await;
    let other = client(&["auth_keys"], "tag:other");
    let path = path_of(&oauth.tailnet.ok("POST", KEYS, other).await);
    let own = client(&["auth_keys"], "tag:own");
    oauth.expect(403, "PUT", &path, own).await;
    oauth.expect(403, "DELETE", &path, json!({})).await;
}

#[tokio::test]
async fn the_scope_of_one_kind_of_key_gives_no_access_to_the_other() {
    for (scope, other) in
        [("auth_keys", client(&["auth_keys"], "tag:own")), ("oauth_keys", auth_key(&["tag:own"]))]
    {
        let mut oauth = OauthCaller::new(&[scope, "all:read"]).await;
        oauth.expect(403, "POST", KEYS, other.clone()).await;
        let other = oauth.tailnet.ok("POST", KEYS, other).await;
        oauth.expect(403, "DELETE", &path_of(&other), json!({})).await;
        oauth.request_token(&format!("scope={scope}")).await;
        oauth.expect(404, "GET", &path_of(&other), json!({})).await;
        let listed = oauth.expect(200, "GET", KEYS, json!({})).await;
        let keys = listed["keys"].as_array().unwrap();
        assert!(keys.iter().all(|key| key["keyType"] != other["keyType"]));
    }
}

#[tokio::test]
async fn a_token_loses_what_its_client_loses_and_ends_after_an_hour() {
    let mut oauth = OauthCaller::new(&["auth_keys"]).await;
    for changed in [client(&["auth_keys"], "tag:other"), client(&["auth_keys:read"], "tag:own")] {
        oauth.tailnet.ok("PUT", &oauth.path, changed).await;
        oauth.expect(403, "POST", KEYS, auth_key(&["tag:own"])).await;
    }
    oauth.tailnet.control.advance(Duration::from_secs(3600));
    oauth.expect(401, "GET", KEYS, json!({})).await;
    oauth.request_token("").await;
    oauth.expect(200, "GET", KEYS, json!({})).await;
    oauth.tailnet.ok("DELETE", &oauth.path, json!({})).await;
    oauth.expect(401, "GET", KEYS, json!({})).await;
    assert_eq!(oauth.request_token("").await, "401 invalid_client");
}

#[tokio::test]
async fn token_requests_get_the_errors_of_oauth() {
    let mut oauth = OauthCaller::new(&["auth_keys"]).await;
    let with_options = format!("client_secret=t{}?ephemeral=false", &oauth.secret[1..]);
    let forged = format!("client_secret={:.26}{}", oauth.secret, "0".repeat(64));
    for (form, result) in [
        (with_options.as_str(), "200"),
        ("scope=auth_keys:read&tags=tag:own", "200"),
        (&forged, "401 invalid_client"),
        ("grant_type=password", "400 unsupported_grant_type"),
        ("scope=auth_keys+dns", "400 invalid_scope"),
        ("tags=tag:other", "400 invalid_target"),
        (&"a".repeat(17_000), "400 invalid_request"),
    ] {
        assert_eq!(oauth.request_token(form).await, result, "{form}");
    }
    for _ in 0..1000 {
        if oauth.request_token("").await == "429 temporarily_unavailable" {
            return;
        }
    }
    panic!("the rate of tokens is not limited");
}

#[tokio::test]
async fn a_revoked_key_stays_readable_without_its_secret() {
    let oauth = OauthCaller::new(&["all"]).await;
    let mut key = oauth.expect(200, "POST", KEYS, auth_key(&["tag:other"])).await;
    assert_eq!(key["expirySeconds"], 7_776_000);
    for status in [200, 404] {
        oauth.expect(status, "DELETE", &path_of(&key), json!({})).await;
    }
    key.as_object_mut().unwrap().remove("key").unwrap();
    key["invalid"] = json!(true);
    key["revoked"] = key["created"].clone();
    assert_eq!(oauth.expect(200, "GET", &path_of(&key), json!({})).await, key);
}

#[tokio::test]
async fn invalid_keys_are_refused_with_their_field() {
    let oauth = OauthCaller::new(&["all"]).await;
    for (body, status, text) in [
        (auth_key(&[]), 400, "create.tags"),
        (client(&[], "tag:own"), 400, "body.scopes"),
        (client(&["nodes"], "tag:own"), 400, "body.scopes"),
        (client(&["cluster:secrets"], "tag:own"), 403, "permission"),
        (json!({"keyType": "api"}), 400, "body.keyType"),
        (json!({"keyType": "federated"}), 400, "body.issuer"),
    ] {
        let answer = oauth.expect(status, "POST", KEYS, body).await;
        assert!(answer["message"].as_str().unwrap().contains(text), "{answer}");
    }
}

#[tokio::test]
async fn a_list_with_details_shows_creator_and_last_use_of_a_client() {
    let oauth = OauthCaller::new(&["oauth_keys"]).await;
    for (query, has_details) in [("", false), ("?details=true", true)] {
        let path = format!("{KEYS}{query}");
        let listed = oauth.expect(200, "GET", &path, Value::Null).await;
        for field in ["creator", "lastUsed"] {
            assert_eq!(listed["keys"][0][field].is_string(), has_details, "{listed}");
        }
    }
}

#[tokio::test]
async fn a_token_with_tags_sees_the_risk_of_an_empty_policy() {
    let oauth = OauthCaller::new(&["policy_file", "auth_keys"]).await;
    let closed = json!({"tagOwners": {"tag:own": []}, "grants": []});
    oauth.tailnet.ok("PUT", "/policy", json!({"policy": closed.to_string()})).await;
    let preview = oauth.expect(200, "POST", "/api/v2/dry-run/tailnet/-/acl", json!({})).await;
    assert_eq!(preview["effects"]["risks"][0]["code"], "open_tailnet", "{preview}");
}
