//! Routes and headers that exist for the console.

use std::collections::BTreeMap;

use hydrascale_api_types::Sentence;
use hydrascale_api_types::inventory::NodeChanges;
use serde_json::json;

use super::permissions::{call, start};
use super::scopes::local_key;
use crate::Access;
use crate::routes::SERVED;
use crate::testing::{TestTailnet, session};

const SENTENCES: &str =
    concat!(env!("CARGO_MANIFEST_DIR"), "/../console/app/audit/endpoint_actions.json");
const AUTH_ID: &str = "hskey-authreq-0123456789abcdef01234567";

#[tokio::test]
async fn only_a_caller_who_can_decide_a_login_sees_its_id() {
    let mut tailnet = start().await;
    tailnet.pending_login(AUTH_ID, "laptop").await;
    for (scope, id) in [("devices:core", json!(AUTH_ID)), ("all:read", json!(null))] {
        let key = format!("Bearer {}", local_key(&tailnet, json!([scope])).await);
        let headers = [("authorization", key.as_str())];
        let sent = tailnet.send(Access::ApiKey, "GET", "/auth", &headers, None);
        let login = &sent.await.1["registrations"][0];
        assert_eq!((&login["hostname"], &login["authId"]), (&json!("laptop"), &id));
    }
    let decision = json!({ "authId": AUTH_ID });
    tailnet.ok("POST", "/auth/reject", decision).await;
    let (_, listed) = tailnet.call("GET", "/auth", None).await;
    assert_eq!(listed["registrations"], json!([]));
}

#[tokio::test]
async fn a_preview_names_who_loses_access_and_changes_nothing() {
    let mut tailnet = TestTailnet::new().await;
    tailnet.node("alice", "laptop", &[]).await;
    tailnet.node("bob", "phone", &[]).await;
    let draft = json!({ "policy": r#"{"acls": []}"# });
    let preview = tailnet.ok("POST", "/policy/preview", draft).await;
    assert_eq!(preview["gained"]["entries"], json!([]));
    assert_eq!(preview["lost"]["hosts"][0]["nodes"], json!(["1", "2"]));
    let (_, access) = tailnet.call("GET", "/policy/access", None).await;
    assert_eq!(access, preview["lost"]);

    let invalid = Some(json!({ "policy": "{" }));
    let (status, error) = tailnet.call("POST", "/policy/preview", invalid).await;
    assert_eq!(status, 400);
    assert_eq!(error["errors"][0]["location"], "body.policy");
}

#[tokio::test(start_paused = true)]
async fn a_replica_without_a_leader_makes_its_caller_reconnect() {
    let tailnet = TestTailnet::new().await;
    tailnet.control.set_available(false);
    let sent = tailnet.send(Access::LocalTrust, "GET", "/user", &[], None);
    let (response, _) = sent.await;
    assert_eq!(response.status(), 503);
    assert_eq!(response.headers()["connection"], "close");
}

#[tokio::test]
async fn a_caller_with_the_inventory_gets_only_the_chunk_that_changed() {
    let mut tailnet = TestTailnet::new().await;
    for number in 1..=16 {
        tailnet.node(&format!("user{number}"), "host", &[]).await;
    }
    let first = tailnet.ok("POST", "/inventory", json!({})).await;
    let digests = [0, 1].map(|index| &first["added"][index]["digest"]);
    let changes = async || tailnet.ok("POST", "/inventory", json!({ "known": digests })).await;
    assert_eq!(changes().await, json!({ "added": [], "removed": [] }));

    tailnet.ok("POST", "/node/16/rename/db", json!({})).await;
    let renamed: NodeChanges = serde_json::from_value(changes().await).unwrap();
    assert_eq!(json!(renamed.removed), json!([digests[1]]));
    let nodes = renamed.added.iter().flat_map(|chunk| &chunk.nodes);
    let names: Vec<_> = nodes.map(|node| &node.node.given_name).collect();
    assert_eq!(names, ["db"]);

    tailnet.ok("DELETE", "/node/16", json!({})).await;
    assert_eq!(changes().await, json!({ "added": [], "removed": [digests[1]] }));

    tailnet.ok("POST", "/user/1/rename/ann", json!({})).await;
    assert_eq!(changes().await["added"][0]["nodes"][0]["node"]["user"]["name"], "ann");
}

#[tokio::test]
async fn keys_keep_their_description_and_show_their_creator_on_request() {
    let tailnet = TestTailnet::new().await;
    for (path, list) in [("/apikey", "apiKeys"), ("/preauthkey", "preAuthKeys")] {
        let body = |text| json!({ "description": text, "aclTags": ["tag:ci"] });
        let (status, error) = tailnet.call("POST", path, Some(body("a\nb"))).await;
        assert_eq!(status, 400);
        assert_eq!(error["errors"][0]["location"], "body.description");
        tailnet.ok("POST", path, body("builds")).await;
        for (query, creator) in [("", json!(null)), ("?details=true", json!("local socket"))] {
            let (_, listed) = tailnet.call("GET", &format!("{path}{query}"), None).await;
            let key = listed[list].as_array().unwrap().last().unwrap();
            assert_eq!(key["description"], "builds");
            assert_eq!(key["creator"], creator);
        }
    }
}

#[tokio::test]
async fn the_history_of_the_policy_has_the_reason_for_each_version() {
    let tailnet = TestTailnet::new().await;
    let first = json!({ "policy": "{}", "comment": "ticket 12" });
    tailnet.ok("PUT", "/policy", first).await;
    tailnet.ok("PUT", "/policy", json!({ "policy": "{ }" })).await;
    tailnet.ok("POST", "/policy/rollback", json!({ "version": 1 })).await;
    let (_, history) = tailnet.call("GET", "/policy/history", None).await;
    let comments = [0, 1, 2].map(|index| history["versions"][index]["comment"].as_str());
    assert_eq!(comments, [Some("Return to version 1"), None, Some("ticket 12")]);
}

#[tokio::test]
async fn a_session_tells_its_limit_and_the_roles_that_it_can_give() {
    let tailnet = start().await;
    for (scopes, limit, roles) in [
        (json!(["devices:core", "tag:ci"]), json!(["tag:ci"]), json!([])),
        (json!(["users"]), json!(null), json!(["member"])),
    ] {
        let key = format!("Bearer {}", local_key(&tailnet, scopes).await);
        let headers = [("authorization", key.as_str())];
        let sent = tailnet.send(Access::ApiKey, "GET", "/session", &headers, None);
        let (_, session) = sent.await;
        assert_eq!(session["limitedTo"], limit);
        assert_eq!(session["grantableRoles"], roles);
    }
}

#[tokio::test]
async fn a_name_in_the_policy_is_locked_for_a_caller_who_cannot_change_the_policy() {
    let tailnet = start().await;
    tailnet.ok("POST", "/user", json!({ "name": "zoe" })).await;
    let policy = json!({ "policy": r#"{"groups": {"group:ops": ["zoe@"]}}"# });
    tailnet.ok("PUT", "/policy", policy).await;
    for (scope, is_locked) in [("users", json!(true)), ("all", json!(null))] {
        let key = format!("Bearer {}", local_key(&tailnet, json!([scope])).await);
        let headers = [("authorization", key.as_str())];
        let sent = tailnet.send(Access::ApiKey, "GET", "/user?name=zoe", &headers, None);
        assert_eq!(sent.await.1["users"][0]["nameIsLocked"], is_locked);
    }
}

#[tokio::test]
async fn the_inventory_is_compressed_only_for_a_caller_that_accepts_it() {
    let tailnet = TestTailnet::new().await;
    for (accepted, is_compressed) in
        [("gzip, br, zstd", true), ("gzip", false), ("zstd;q=0", false)]
    {
        let headers = [("accept-encoding", accepted)];
        let (response, json) =
            tailnet.send(Access::LocalTrust, "POST", "/inventory", &headers, Some(json!({}))).await;
        assert_eq!(
            response.headers().contains_key("content-encoding"),
            is_compressed,
            "{accepted}"
        );
        assert_eq!(json["added"].is_array(), !is_compressed, "{accepted}");
    }
}

#[test]
fn the_console_has_a_sentence_for_each_action_with_an_effect() {
    let mut sentences = BTreeMap::new();
    for route in SERVED.iter() {
        if let Some(Sentence { past, phrase }) = route.sentence {
            let other = sentences.insert(route.action, format!("{past}|{phrase}"));
            assert_eq!(other, None, "{} already has a sentence", route.action);
        }
    }
    for route in SERVED.iter().filter(|route| route.permission.has_effect()) {
        assert!(sentences.contains_key(route.action), "add `.sentence(..)` to {}", route.action);
    }
    let json = serde_json::to_string_pretty(&sentences).unwrap() + "\n";
    if std::env::var_os("UPDATE_GOLDENS").is_some() {
        std::fs::write(SENTENCES, &json).unwrap();
    }
    assert_eq!(json, std::fs::read_to_string(SENTENCES).unwrap(), "run with UPDATE_GOLDENS=1");
}

#[tokio::test]
async fn nodes_are_found_by_name_address_and_unapproved_routes() {
    let mut tailnet = TestTailnet::new().await;
    tailnet.node("ann", "laptop", &[]).await;
    tailnet.node("bob", "router", &[]).await;
    let hostinfo = r#"{"Hostname": "router", "RoutableIPs": ["10.1.0.0/16"]}"#;
    tailnet.propose(hydrascale_state::testing::op::report_hostinfo(2, hostinfo)).await;
    for (query, count) in
        [("name=router", 1), ("name=100.64.0.2", 1), ("name=rout", 0), ("unapprovedRoutes=1", 1)]
    {
        let listing = tailnet.ok("GET", &format!("/node?{query}"), json!({})).await["nodes"].take();
        let nodes = listing.as_array().unwrap();
        assert!(nodes.len() == count && nodes.iter().all(|node| node["id"] == "2"), "{query}");
    }
}

#[tokio::test]
async fn counts_ignore_the_filter_but_not_the_limits_of_a_key() {
    let mut tailnet = TestTailnet::new().await;
    tailnet.node("ann", "laptop", &[]).await;
    tailnet.node("bob", "phone", &[]).await;
    for (scopes, total) in [(json!([]), 2), (json!(["devices:core:read", "user:1"]), 1)] {
        let key = local_key(&tailnet, scopes).await;
        for query in ["counts=true", "counts=true&routes=true"] {
            let list = call(&tailnet, &key, &format!("GET /node?{query}"), json!({})).await.1;
            assert_eq!(list["counts"]["total"], total, "{query}");
        }
        let list = call(&tailnet, &key, "GET /node?routes=true", json!({})).await.1;
        assert_eq!(list, json!({"nodes": []}));
    }
}

#[tokio::test]
async fn api_keys_are_found_by_their_user() {
    let tailnet = TestTailnet::new().await;
    for (id, name) in [(1, "ann"), (2, "bob")] {
        tailnet.user(name).await;
        session(&tailnet, id).await;
    }
    local_key(&tailnet, json!([])).await;
    let keys = tailnet.ok("GET", "/apikey?user=2", json!({})).await["apiKeys"].take();
    assert_eq!(Vec::from_iter(keys.as_array().unwrap().iter().map(|key| &key["userId"])), ["2"]);
}
