//! Undo and restore through the API.

use std::time::Duration;

use axum::body::{Body, to_bytes};
use axum::http::Request;
use hydrascale_cluster::AuditEvent;
use hydrascale_config::PolicyMode;
use hydrascale_proto::state::v1::ApproveRoutes;
use hydrascale_state::testing::op;
use serde_json::{Value, json};
use tower::ServiceExt;

use crate::Access;
use crate::testing::{TestTailnet, session};
use crate::tests::permissions::{call, person, start, status};
use crate::tests::scopes::local_key;

/// Its test needs Ann's node.
const POLICY: &str = r#"{"tagOwners": {"tag:ci": []},
    "acls": [{"action": "accept", "src": ["ann@"], "dst": ["tag:ci:22"]}],
    "tests": [{"src": "100.64.0.1", "accept": ["tag:ci:22"]}]}"#;

#[tokio::test]
async fn one_undo_restores_the_nodes_and_the_policy_but_no_stolen_node() {
    let tailnet = tailnet().await;
    let body = run_script(&tailnet).await;
    tailnet.ok("DELETE", "/node/2/stolen", json!({})).await;

    let preview = tailnet.ok("POST", "/dry-run/undo", body.clone()).await;
    assert_eq!(names(&preview["response"]["nodes"]), ["builder", "laptop"]);
    assert!(preview["response"]["permanent"].to_string().contains("phone"), "{preview}");
    assert_eq!(tailnet.cluster.state().node_count(), 0);

    assert_eq!(tailnet.ok("POST", "/undo", body).await, preview["response"]);
    assert_eq!(listed(&tailnet, "/node").await, ["builder", "laptop"]);
    assert_eq!(tailnet.cluster.state().policy().unwrap().text, POLICY);
}

#[tokio::test]
async fn revoking_the_key_of_a_script_first_keeps_its_victims_restorable() {
    let tailnet = tailnet().await;
    let body = run_script(&tailnet).await;
    let path = format!("/credential/api-key:{}/revoke", body["actor"].as_str().unwrap());
    tailnet.ok("POST", &path, json!({"withNodes": true})).await;
    tailnet.ok("POST", "/undo", body).await;
    assert_eq!(listed(&tailnet, "/node").await, ["builder", "laptop", "phone"]);
}

#[tokio::test]
async fn a_policy_whose_tests_would_fail_is_a_conflict() {
    let tailnet = tailnet().await;
    let body = run_script(&tailnet).await;
    tailnet.ok("DELETE", "/node/1/stolen", json!({})).await;
    expect_error(&tailnet, "/undo", body, 409, "no longer valid").await;
    assert_eq!(tailnet.cluster.state().node_count(), 0);
}

#[tokio::test(start_paused = true)]
async fn the_record_of_a_refused_undo_has_its_target_and_its_reason() {
    let tailnet = tailnet().await;
    tailnet.ok("DELETE", "/node/1", json!({})).await;
    tailnet.ok("POST", "/node/3/rename/laptop", json!({})).await;
    expect_error(&tailnet, "/deleted/node/restore", json!({"ids": ["1"]}), 409, "laptop").await;
    tokio::time::sleep(Duration::from_secs(10)).await;
    let page = tailnet.ok("GET", "/audit?result=refused", json!({})).await;
    assert_eq!(page["records"][0]["target"], "node 1 (laptop)");
    assert!(page["records"][0]["reason"].to_string().contains("conflicts"), "{page}");
}

#[tokio::test]
async fn a_policy_from_a_file_is_left_alone() {
    let mut tailnet = tailnet().await;
    let mut body = run_script(&tailnet).await;
    tailnet.policy_mode = PolicyMode::File;
    expect_error(&tailnet, "/undo", body.clone(), 409, "policy.path").await;
    body["skipConflicts"] = json!(true);
    tailnet.ok("POST", "/undo", body).await;
    assert!(listed(&tailnet, "/node").await.contains(&"laptop".to_owned()));
    assert_eq!(tailnet.cluster.state().policy().unwrap().text, "{}");
}

#[tokio::test]
async fn a_name_that_was_given_away_stops_a_restore_unless_it_is_skipped() {
    let tailnet = tailnet().await;
    tailnet.ok("DELETE", "/node/1", json!({})).await;
    tailnet.ok("DELETE", "/node/2", json!({})).await;
    tailnet.ok("POST", "/node/3/rename/laptop", json!({})).await;
    let path = "/deleted/node/restore";
    expect_error(&tailnet, path, json!({"ids": ["1", "2"]}), 409, "laptop").await;
    assert_eq!(listed(&tailnet, "/deleted/node").await, ["laptop", "phone"]);

    let response =
        tailnet.ok("POST", path, json!({"ids": ["1", "2"], "skipConflicts": true})).await;
    assert_eq!(names(&response["nodes"]), ["phone"]);
    assert_eq!(response["conflicts"].as_array().unwrap().len(), 1);
    assert_eq!(listed(&tailnet, "/deleted/node").await, ["laptop"]);
}

#[tokio::test]
async fn a_deleted_user_returns_and_then_the_users_node() {
    let tailnet = tailnet().await;
    tailnet.ok("DELETE", "/node/2", json!({})).await;
    tailnet.ok("DELETE", "/user/2", json!({})).await;
    assert_eq!(names(&tailnet.ok("GET", "/deleted/user", json!({})).await["users"]), ["bob"]);
    tailnet.ok("POST", "/deleted/user/restore", json!({"ids": ["2"]})).await;
    let response = tailnet.ok("POST", "/deleted/node/restore", json!({"ids": ["2"]})).await;
    let phone = json!({
        "id": "2", "name": "phone", "user": "bob", "tags": [],
        "ipAddresses": ["100.64.0.2"], "approvedRoutes": [], "expired": false,
    });
    assert_eq!(response["nodes"], json!([phone]));
}

#[tokio::test]
async fn the_changes_of_a_person_are_those_of_their_keys_since_the_time() {
    let tailnet = tailnet().await;
    let key = person(&tailnet, "admin").await;
    assert_eq!(status(&tailnet, &key, "DELETE /node/1").await, 200);
    tailnet.control.advance(Duration::from_mins(1));
    let body = json!({"actor": "admin", "since": tailnet.control.now()});
    assert_eq!(status(&tailnet, &key, "DELETE /node/2").await, 200);
    tailnet.ok("DELETE", "/node/3", json!({})).await;
    // The repetition must not undo the undo.
    for _ in 0..2 {
        assert_eq!(call(&tailnet, &key, "POST /undo", body.clone()).await.0, 200);
        assert_eq!(listed(&tailnet, "/node").await, ["phone"]);
    }
}

#[tokio::test]
async fn a_thief_cannot_hide_a_change_by_undoing_earlier_work_of_the_same_key() {
    let tailnet = tailnet().await;
    let key = person(&tailnet, "admin").await;
    assert_eq!(status(&tailnet, &key, "DELETE /node/2").await, 200);
    tailnet.control.advance(Duration::from_mins(1));
    let body = json!({"actor": "admin", "since": tailnet.control.now()});
    let (code, _) = call(&tailnet, &key, "POST /deleted/node/restore", json!({"ids": ["2"]})).await;
    assert_eq!(code, 200);
    tailnet.ok("POST", "/undo", body).await;
    assert_eq!(listed(&tailnet, "/node").await, ["builder", "laptop"]);
}

#[tokio::test]
async fn the_changes_of_a_deleted_oauth_client_are_those_of_all_its_tokens() {
    let tailnet = tailnet().await;
    let keys = "/api/v2/tailnet/-/keys";
    let client = tailnet.ok("POST", keys, json!({"keyType": "client", "scopes": ["all"]})).await;
    let body = json!({"actor": client["id"], "since": tailnet.control.now()});
    for request in ["DELETE /api/v2/device/1", "DELETE /api/v2/device/3"] {
        let token = access_token(&tailnet, &client).await;
        assert_eq!(status(&tailnet, &token, request).await, 200);
    }
    tailnet.ok("DELETE", "/node/2", json!({})).await;
    tailnet.ok("DELETE", &format!("{keys}/{}", client["id"].as_str().unwrap()), json!({})).await;
    tailnet.ok("POST", "/undo", body).await;
    assert_eq!(listed(&tailnet, "/node").await, ["builder", "laptop"]);
}

#[tokio::test]
async fn an_undo_and_its_preview_need_the_right_to_make_the_change() {
    let tailnet = tailnet().await;
    tailnet.ok("DELETE", "/node/2", json!({})).await;
    let body = json!({"record": last_record(&tailnet).await, "skipConflicts": true});
    for (role, expected) in [("auditor", 403), ("network-admin", 403), ("it-admin", 200)] {
        let key = person(&tailnet, role).await;
        for request in ["POST /dry-run/undo", "POST /undo"] {
            let (code, response) = call(&tailnet, &key, request, body.clone()).await;
            assert_eq!(code, expected, "{role}, {request}: {response}");
        }
    }
}

#[tokio::test]
async fn the_preview_for_an_actor_lists_the_changes_that_the_caller_may_not_undo() {
    let tailnet = tailnet().await;
    let since = tailnet.control.now();
    let other = person(&tailnet, "it-admin").await;
    assert_eq!(status(&tailnet, &other, "DELETE /node/2").await, 200);
    let key = person(&tailnet, "network-admin").await;
    let body = json!({"actor": "it-admin", "since": since, "skipConflicts": true});
    let (code, preview) = call(&tailnet, &key, "POST /dry-run/undo", body.clone()).await;
    assert!(code == 200 && preview["response"]["conflicts"][0].is_object(), "{preview}");
    assert_eq!(call(&tailnet, &key, "POST /undo", body).await.0, 403);
}

#[tokio::test]
async fn a_limited_key_finds_only_its_own_deleted_nodes() {
    let tailnet = tailnet().await;
    tailnet.ok("DELETE", "/node/1", json!({})).await;
    tailnet.ok("DELETE", "/node/2", json!({})).await;
    let key = local_key(&tailnet, json!(["devices:core", "user:2"])).await;
    let (_, list) = call(&tailnet, &key, "GET /deleted/node", json!({})).await;
    assert_eq!(names(&list["nodes"]), ["phone"]);
    let (code, _) = call(&tailnet, &key, "POST /deleted/node/restore", json!({"ids": ["1"]})).await;
    assert_eq!(code, 404);
    assert_eq!(status(&tailnet, &key, "DELETE /node/1/stolen").await, 404);
    assert_eq!(status(&tailnet, &key, "DELETE /node/2/stolen").await, 200);
    assert_eq!(listed(&tailnet, "/deleted/node").await, ["laptop"]);
}

#[tokio::test]
async fn a_member_removes_a_lost_device_that_a_script_has_already_deleted() {
    let tailnet = tailnet().await;
    let key = session(&tailnet, 2).await;
    let body = run_script(&tailnet).await;
    let (_, own) = call(&tailnet, &key, "GET /me/node", json!({})).await;
    assert_eq!(names(&own["deleted"]), ["phone"]);
    assert_eq!(status(&tailnet, &key, "DELETE /me/node/1").await, 404);
    assert_eq!(status(&tailnet, &key, "DELETE /me/node/2").await, 200);

    let (_, own) = call(&tailnet, &key, "GET /me/node", json!({})).await;
    assert_eq!(own["deleted"], Value::Null);
    tailnet.ok("POST", "/undo", body).await;
    assert_eq!(listed(&tailnet, "/node").await, ["builder", "laptop"]);
}

#[tokio::test]
async fn a_members_removal_and_a_suspension_are_permanent() {
    let tailnet = tailnet().await;
    let key = session(&tailnet, 2).await;
    assert_eq!(status(&tailnet, &key, "DELETE /me/node/2").await, 200);
    expect_error(
        &tailnet,
        "/deleted/node/restore",
        json!({"ids": ["2"]}),
        404,
        "no deleted node 2",
    )
    .await;
    tailnet.ok("POST", "/user/1/suspend", json!({})).await;
    let body = json!({"record": last_record(&tailnet).await});
    expect_error(&tailnet, "/undo", body, 409, "restore the user yourself").await;
}

#[tokio::test]
async fn an_incomplete_or_unknown_selection_is_refused() {
    let tailnet = tailnet().await;
    let since = tailnet.control.now();
    for (body, code, text) in [
        (json!({"actor": "ann"}), 400, "actor and since"),
        (json!({"record": "999"}), 404, "no audit record 999"),
        (json!({"actor": "", "since": since}), 404, "neither a user"),
        (json!({"actor": "local", "since": since}), 404, "neither a user"),
    ] {
        expect_error(&tailnet, "/undo", body, code, text).await;
    }
}

#[tokio::test]
async fn an_actor_includes_the_keys_that_it_created_even_if_they_are_deleted() {
    let tailnet = tailnet().await;
    let key = local_key(&tailnet, json!(["all"])).await;
    let body = json!({"actor": key, "since": tailnet.control.now()});
    let request = json!({"scopes": ["devices:core"], "expiration": "2030-01-01T00:00:00Z"});
    let (_, created) = call(&tailnet, &key, "POST /apikey", request).await;
    let child = created["apiKey"].as_str().unwrap();
    assert_eq!(status(&tailnet, child, "DELETE /node/2").await, 200);
    tailnet.ok("DELETE", &format!("/apikey/{}", child.split('-').nth(2).unwrap()), json!({})).await;
    assert_eq!(names(&tailnet.ok("POST", "/undo", body).await["nodes"]), ["phone"]);
}

#[tokio::test]
async fn an_undo_does_not_let_in_a_node_that_the_actor_added_and_lists_what_stays() {
    let tailnet = tailnet().await;
    let key = local_key(&tailnet, json!(["all"])).await;
    let undo = json!({"actor": key, "since": tailnet.control.now()});
    assert_eq!(call(&tailnet, &key, "PUT /policy", json!({"policy": "{}"})).await.0, 200);
    for (number, name) in [(1, "sleeper"), (2, "spy")] {
        let id = format!("hskey-authreq-{number:024}");
        tailnet.ok("POST", "/debug/node", json!({"user": "ann", "key": id, "name": name})).await;
        let login = json!({"user": "ann", "authId": id});
        assert_eq!(call(&tailnet, &key, "POST /auth/register", login).await.0, 200);
    }
    for request in ["POST /node/4/rename/printer", "DELETE /node/4", "DELETE /node/2"] {
        assert_eq!(status(&tailnet, &key, request).await, 200);
    }
    let response = tailnet.ok("POST", "/undo", undo).await;
    assert_eq!(names(&response["nodes"]), ["phone"]);
    for text in ["stays deleted", "keeps its access", "logins since", "does not revert a login"] {
        assert!(response["permanent"].to_string().contains(text), "{response}");
    }
}

#[tokio::test]
async fn a_refused_restore_names_its_node() {
    let tailnet = tailnet().await;
    tailnet.ok("DELETE", "/node/2", json!({})).await;
    let key = local_key(&tailnet, json!(["devices:core", "user:2"])).await;
    let (code, error) =
        call(&tailnet, &key, "POST /deleted/node/restore", json!({"ids": ["2"]})).await;
    assert!(code == 403 && error.to_string().contains("node 2 (phone)"), "{error}");
}

#[tokio::test]
async fn an_automatic_route_points_to_its_policy_and_is_not_listed_as_returning() {
    let tailnet = tailnet().await;
    let report = op::report_hostinfo(2, r#"{"Hostname":"phone","RoutableIPs":["10.0.0.0/24"]}"#);
    tailnet.cluster.propose(report).await.unwrap();
    let policy = r#"{"autoApprovers": {"routes": {"10.0.0.0/8": ["bob@"]}}}"#;
    tailnet.ok("PUT", "/policy", json!({ "policy": policy })).await;
    let record = last_record(&tailnet).await;
    let policy_version = tailnet.cluster.state().current_policy_version();
    let approval = ApproveRoutes {
        node_id: 2,
        routes: vec!["10.0.0.0/24".to_owned()],
        policy_version,
        user_id: Some(2),
        revertible: true,
        ..ApproveRoutes::default()
    };
    let event = AuditEvent {
        actor: "policy".to_owned(),
        source: None,
        action: "node.approve_routes".to_owned(),
        target: format!("node 2 (phone), policy version {policy_version}"),
    };
    tailnet.cluster.propose_audited(approval.into(), event).await.unwrap();
    let body = json!({"record": last_record(&tailnet).await});
    let advice = format!("undo record {}", record.as_str().unwrap());
    expect_error(&tailnet, "/undo", body, 409, &advice).await;

    tailnet.ok("DELETE", "/node/2", json!({})).await;
    tailnet.ok("POST", "/undo", json!({ "record": record })).await;
    let response = tailnet.ok("POST", "/deleted/node/restore", json!({"ids": ["2"]})).await;
    assert_eq!(response["nodes"][0]["approvedRoutes"], json!([]));
}

async fn tailnet() -> TestTailnet {
    let mut tailnet = start().await;
    tailnet.node("ann", "laptop", &[]).await;
    tailnet.node("bob", "phone", &[]).await;
    tailnet.node("cy", "builder", &["tag:ci"]).await;
    tailnet.ok("PUT", "/policy", json!({ "policy": POLICY })).await;
    tailnet
}

/// Deletes all nodes and opens the policy with a new key. Returns the request that undoes this.
async fn run_script(tailnet: &TestTailnet) -> Value {
    let key = local_key(tailnet, json!(["all"])).await;
    let undo = json!({"actor": key.split('-').nth(2), "since": tailnet.control.now()});
    for id in 1..=3 {
        assert_eq!(status(tailnet, &key, &format!("DELETE /node/{id}")).await, 200);
    }
    assert_eq!(call(tailnet, &key, "PUT /policy", json!({"policy": "{}"})).await.0, 200);
    undo
}

async fn access_token(tailnet: &TestTailnet, client: &Value) -> String {
    let request = Request::post("/api/v2/oauth/token")
        .header("content-type", "application/x-www-form-urlencoded")
        .body(Body::from(format!("client_secret={}", client["key"].as_str().unwrap())));
    let response = tailnet.router(Access::ApiKey).oneshot(request.unwrap()).await.unwrap();
    let bytes = to_bytes(response.into_body(), 4096).await.unwrap();
    let body: Value = serde_json::from_slice(&bytes).unwrap();
    body["access_token"].as_str().unwrap().to_owned()
}

async fn expect_error(tailnet: &TestTailnet, path: &str, body: Value, code: u16, text: &str) {
    let (received, error) = tailnet.call("POST", path, Some(body)).await;
    assert!(received == code && error.to_string().contains(text), "{received} {error}");
}

async fn last_record(tailnet: &TestTailnet) -> Value {
    tailnet.ok("GET", "/audit?result=done&limit=1", json!({})).await["records"][0]["id"].take()
}

async fn listed(tailnet: &TestTailnet, path: &str) -> Vec<String> {
    names(&tailnet.ok("GET", path, json!({})).await["nodes"])
}

fn names(list: &Value) -> Vec<String> {
    let mut names: Vec<_> = list
        .as_array()
        .unwrap()
        .iter()
        .map(|item| item["name"].as_str().unwrap().to_owned())
        .collect();
    names.sort();
    names
}
