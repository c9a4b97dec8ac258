//! Permissions of roles and scopes, and the audit records of requests.

use std::time::Duration;

use hydrascale_api_types::dns::profiles::GET_NODE_DNS;
use hydrascale_proto::state::v1::CreateApiKey;
use hydrascale_state::rights::{Area, Rights};
use hydrascale_state::secret::{SecretKind, SecretText};
use serde_json::{Value, json};

use super::scopes::local_key;
use crate::Access;
use crate::routes::{SERVED, find};
use crate::testing::TestTailnet;

#[tokio::test]
async fn every_route_needs_exactly_its_permission() {
    let tailnet = start().await;
    let member = person(&tailnet, "member").await;
    let auditor = person(&tailnet, "auditor").await;
    for route in SERVED.iter().filter(|route| route.permission.rights() != Rights::NONE) {
        let method = route.method.as_str();
        let prefix = route.prefix;
        let need = route.permission;
        let path = route.path.replace("{tailnet}", "-").replace(['{', '}'], "");
        let request = format!("{method} {prefix}{path}");
        let mut scopes = json!(need.rights().scopes());
        if route.path == GET_NODE_DNS.route.path {
            // It shows the names of peers too, which its description says.
            scopes = json!(["dns:read", "devices:core:read"]);
        } else if route.path.starts_with("/access/") {
            let named = ["policy_file:read", "users:read", "devices:core:read", "services:read"];
            scopes.as_array_mut().unwrap().extend(named.map(Value::from));
        }
        let scoped = local_key(&tailnet, scopes).await;
        assert_eq!(status(&tailnet, &member, &request).await, 403, "{request}");
        let is_refused = status(&tailnet, &auditor, &request).await == 403;
        let is_of_operators = need.rights().within(Rights::write(Area::Secrets)) != Rights::NONE;
        // The rights for an undo depend on its body.
        let needs_write = need.has_effect() && route.action != "audit.undo";
        assert_eq!(is_refused, needs_write || is_of_operators, "{request}");
        // The deletion of a tailnet needs every right in it.
        let scoped = match route.path {
            "/tailnet/{tailnet}" => local_key(&tailnet, json!(["all"])).await,
            _ => scoped,
        };
        let (status, body) = call(&tailnet, &scoped, &request, json!({})).await;
        let exists = !body.to_string().contains("API route");
        assert!(status != 403 && exists, "{request}: {body}");
    }
    assert!(find("GET", Some("/api/v1/unlisted"), "/api/v1/unlisted").is_err());
    assert!(find("PUT", Some("/api/v1/node"), "/api/v1/node").is_err());
}

#[tokio::test]
async fn an_explanation_shows_posture_values_only_to_who_may_read_them() {
    let mut tailnet = TestTailnet::new().await;
    tailnet.node("ann", "laptop", &[]).await;
    tailnet.node("bob", "desk", &[]).await;
    let policy = r#"{"postures": {"posture:new": ["custom:tier == 'new'"]},
        "grants": [{"src": ["ann@"], "dst": ["bob@"], "ip": ["22"], "srcPosture": ["posture:new"]}]}"#;
    tailnet.ok("PUT", "/policy", json!({"policy": policy})).await;
    for (scope, is_shown) in [("policy_file:read", false), ("all:read", true)] {
        let key = local_key(&tailnet, json!([scope])).await;
        let request = "GET /policy/explain?src=laptop&dst=desk:22";
        let text = call(&tailnet, &key, request, json!({})).await.1.to_string();
        assert!(text.contains("fails posture:new"), "{text}");
        assert_eq!(text.contains("not set"), is_shown, "{text}");
    }
}

#[tokio::test]
async fn a_key_cannot_create_or_revoke_a_stronger_key() {
    let tailnet = start().await;
    let root = tailnet.api_key(9, None).await;
    let key = create(&tailnet, &root, json!(["api_access_tokens", "dns:read"])).await.unwrap();
    assert_eq!(create(&tailnet, &key, json!(["dns"])).await, Err(403));
    assert_eq!(create(&tailnet, &key, json!(["nodes"])).await, Err(400));
    let child = create(&tailnet, &key, json!([])).await.unwrap();
    assert_eq!(status(&tailnet, &child, "GET /dns/record").await, 200);
    assert_eq!(status(&tailnet, &child, "HEAD /node").await, 403);
    assert_eq!(status(&tailnet, &key, "DELETE /apikey/090909090909").await, 403);
    let expired = call(&tailnet, &key, "POST /apikey/expire", json!({"id": 1})).await;
    assert_eq!(expired.0, 403);
}

#[tokio::test]
async fn a_person_cannot_grant_or_take_more_than_the_own_role() {
    let tailnet = start().await;
    let admin = person(&tailnet, "admin").await;
    let it_admin = person(&tailnet, "it-admin").await;
    tailnet.user("carol").await;
    for (key, request, expected) in [
        (&it_admin, "POST /user/2/role/admin", 403),
        (&it_admin, "POST /user/3/role/network-admin", 403),
        (&it_admin, "POST /user/%31/role/member", 403),
        (&it_admin, "POST /user/1/suspend", 403),
        (&it_admin, "DELETE /user/1", 403),
        (&it_admin, "POST /user/3/role/auditor", 200),
        (&admin, "POST /user/1/role/owner", 403),
        (&admin, "GET /cluster/backup", 403),
        (&admin, "POST /cluster/join-token", 403),
        (&admin, "POST /cluster/sealing-key", 403),
    ] {
        assert_eq!(status(&tailnet, key, request).await, expected, "{request}");
    }
}

#[tokio::test]
async fn a_key_made_by_a_person_follows_role_suspension_and_deletion() {
    let tailnet = start().await;
    let admin = person(&tailnet, "admin").await;
    let key = create(&tailnet, &admin, json!(["all"])).await.unwrap();
    for (method, change, expected) in [
        ("POST", "/user/1/role/member", 403),
        ("POST", "/user/1/role/auditor", 200),
        ("POST", "/user/1/suspend", 403),
        ("DELETE", "/user/1", 401),
    ] {
        tailnet.ok(method, change, json!({})).await;
        assert_eq!(status(&tailnet, &key, "GET /node").await, expected, "{change}");
    }
}

#[tokio::test(start_paused = true)]
async fn changes_and_refusals_are_listed_in_pages_without_secrets() {
    let tailnet = start().await;
    let key = person(&tailnet, "auditor").await;
    status(&tailnet, &key, "GET /node").await;
    tailnet.ok("POST", "/cluster/join-token", json!({})).await;
    status(&tailnet, &key, &format!("DELETE /apikey/{key}")).await;
    tokio::time::sleep(Duration::from_secs(10)).await;
    let list = async |query: &str| {
        let page = tailnet.ok("GET", &format!("/audit?{query}"), json!({})).await;
        let line = |record: &Value| {
            let fields = ["action", "target", "result", "reason"];
            fields.map(|name| record[name].as_str().unwrap()).join("|")
        };
        let lines = page["records"].as_array().unwrap().iter().map(line);
        json!([lines.collect::<Vec<_>>(), page["next"]])
    };
    let refused = "apikey.delete||refused|this request needs the permission api_access_tokens, \
                   but your role is auditor; ask a user with one of these roles: owner, admin, \
                   network-admin, it-admin";
    assert_eq!(list("limit=2").await, json!([[refused, "join_token.create||requested|"], "3"]));
    let older = ["user.set_role|user 1 (auditor), role auditor|done|", "user.create|user 1|done|"];
    assert_eq!(list("limit=2&before=3").await, json!([older, null]));
    assert_eq!(list("actor=auditor").await, json!([[refused], null]));
    assert_eq!(list("since=2030-01-01T00:00:00Z").await, json!([[], null]));
    assert_eq!(tailnet.call("GET", "/audit?limit=0", None).await.0, 400);
}

#[tokio::test]
async fn a_record_shows_the_access_that_was_given() {
    let mut tailnet = start().await;
    tailnet.node("alice", "laptop", &[]).await;
    for (path, body, end) in [
        ("/node/1/expire", json!({"disableExpiry": true}), "(laptop), expiry never"),
        ("/node/1/user", json!({"user": 1}), ", to user 1"),
        ("/node/1/approve_routes", json!({"routes": ["10.0.0.0/8"]}), ", routes [10.0.0.0/8]"),
        ("/preauthkey", json!({"user": 1, "preapproved": true}), ", user 1, preapproved"),
        ("/apikey", json!({"scopes": ["dns"]}), ", scopes [dns]"),
    ] {
        tailnet.ok("POST", path, body).await;
        let page = tailnet.ok("GET", "/audit", json!({})).await;
        let target = page["records"][0]["target"].as_str().unwrap();
        assert!(target.ends_with(end), "{target}");
    }
}

#[tokio::test]
async fn missing_scopes_do_not_give_a_scoped_key_all_rights() {
    let tailnet = start().await;
    for body in [json!({"scope": ["dns"]}), json!({"scopes": []})] {
        assert_eq!(tailnet.call("POST", "/apikey/scoped", Some(body)).await.0, 400);
    }
}

#[tokio::test]
async fn a_whole_key_as_prefix_is_revoked_and_not_repeated() {
    let tailnet = start().await;
    let key = tailnet.api_key(9, None).await;
    for expected in [200, 404] {
        let (status, body) = tailnet.call("DELETE", &format!("/apikey/{key}"), None).await;
        assert_eq!(status, expected);
        assert!(!body.to_string().contains("-0909"), "{body}");
    }
}

#[tokio::test]
async fn a_limited_key_does_not_learn_which_node_has_a_name() {
    let mut tailnet = start().await;
    tailnet.node("alice", "laptop", &[]).await;
    tailnet.node("bob", "desk", &[]).await;
    for (scopes, expected) in [
        (json!(["devices:core", "user:1"]), "in use by another node;"),
        (json!(["devices:core"]), "in use by node 2 (desk);"),
    ] {
        let key = local_key(&tailnet, scopes).await;
        let (status, body) = call(&tailnet, &key, "POST /node/1/rename/desk", json!({})).await;
        assert!(status == 400 && body.to_string().contains(expected), "{body}");
    }
}

pub(crate) async fn start() -> TestTailnet {
    TestTailnet::new().await
}

/// Creates a user with this role and name, and returns a key of the user.
pub(crate) async fn person(tailnet: &TestTailnet, role: &str) -> String {
    let created = tailnet.ok("POST", "/user", json!({ "name": role })).await;
    let id: u8 = created["user"]["id"].as_str().unwrap().parse().unwrap();
    tailnet.ok("POST", &format!("/user/{id}/role/{role}"), json!({})).await;
    let secret = SecretText::from_random(SecretKind::ApiKey, [id; 6], &[id; 32]);
    let hash = secret.hash(tailnet.cluster.state().secret_pepper().unwrap());
    let key = CreateApiKey {
        prefix: secret.prefix().to_owned(),
        secret_hash: hash.to_vec().into(),
        user_id: Some(id.into()),
        ..Default::default()
    };
    tailnet.propose(key).await;
    secret.expose().to_string()
}

pub(super) async fn create(tailnet: &TestTailnet, key: &str, scopes: Value) -> Result<String, u16> {
    let body = json!({"scopes": scopes, "expiration": "2030-01-01T00:00:00Z"});
    let (status, body) = call(tailnet, key, "POST /apikey", body).await;
    body["apiKey"].as_str().map(str::to_owned).ok_or(status)
}

pub(crate) async fn status(tailnet: &TestTailnet, key: &str, request: &str) -> u16 {
    call(tailnet, key, request, json!({})).await.0
}

pub(crate) async fn call(
    tailnet: &TestTailnet,
    key: &str,
    request: &str,
    body: Value,
) -> (u16, Value) {
    let (method, path) = request.split_once(' ').unwrap();
    let bearer = format!("Bearer {key}");
    let headers = [("authorization", bearer.as_str())];
    let sent = tailnet.send(Access::ApiKey, method, path, &headers, Some(body));
    let (response, body) = sent.await;
    (response.status().as_u16(), body)
}
