use serde_json::json;

use crate::testing::TestTailnet;
use crate::tests::permissions::{call, status};
use crate::v1::member::tests::{get, start};

/// Returns the tailnet of the member's tests, in which ann and bob can ask, and bob approves.
async fn with_group() -> (TestTailnet, [String; 3]) {
    let (tailnet, sessions) = start().await;
    let body = json!({"requesters": ["ann@", "bob"], "approvers": ["group:leads"], "maxDurationMs": 60_000});
    tailnet.ok("PUT", "/access/group/group:prod", body).await;
    (tailnet, sessions)
}

async fn ask(tailnet: &TestTailnet, key: &str, group: &str) -> (u16, serde_json::Value) {
    let body = json!({"group": group, "reason": "incident", "durationMs": 10_000});
    call(tailnet, key, "POST /access/request", body).await
}

#[tokio::test]
async fn an_approved_request_opens_the_rules_of_its_group() {
    let (tailnet, [ann, bob, _]) = with_group().await;
    let explain = "/policy/explain?src=laptop&dst=db:5432";
    let text = tailnet.ok("GET", explain, json!({})).await.to_string();
    assert!(text.contains("you can request group:prod"), "{text}");
    assert_eq!(ask(&tailnet, &ann, "group:prod").await.1["state"], "waiting");
    let (_, approved) = call(&tailnet, &bob, "POST /access/request/1/approve", json!({})).await;
    assert_eq!((&approved["state"], &approved["decidedBy"]), (&json!("active"), &json!("bob")));
    assert!(approved.get("warnings").is_none(), "{approved}");
    let found = get(&tailnet, &ann, "/me/reachable?name=d").await;
    assert_eq!(found["destinations"][0]["name"], "db");
    assert_eq!(status(&tailnet, &ann, "POST /access/request/1/end").await, 200);
    let found = get(&tailnet, &ann, "/me/reachable?name=d").await;
    assert_eq!(found["destinations"], json!([]));
}

#[tokio::test]
async fn the_approver_is_told_if_another_rule_keeps_the_nodes_peers() {
    let (tailnet, [ann, bob, _]) = with_group().await;
    let managed = json!({"attributes": {"custom:managed": true}});
    tailnet.ok("POST", "/node/1/posture", managed).await;
    ask(&tailnet, &ann, "group:prod").await;
    let warning = get(&tailnet, &bob, "/access/request/1").await["warnings"][0].take();
    assert!(warning.as_str().unwrap().contains("can outlast"));
}

#[tokio::test]
async fn a_report_names_the_approver_and_the_possible_requesters() {
    let (tailnet, [ann, bob, _]) = with_group().await;
    ask(&tailnet, &ann, "group:prod").await;
    assert_eq!(status(&tailnet, &bob, "POST /access/request/1/approve").await, 200);
    let report = tailnet.ok("GET", "/access/report?destination=tag:db", json!({})).await;
    let rows = report["rows"].as_array().unwrap().iter();
    assert_eq!(
        Vec::from_iter(rows.map(|row| json!([row["name"], row["access"], row["approvers"]]))),
        [json!(["ann", "temporary", ["bob"]]), json!(["bob", "requestable", ["group:leads"]])]
    );
    assert_eq!(status(&tailnet, &ann, "GET /access/report?user=ann").await, 403);
}

#[tokio::test]
async fn the_approver_sees_what_a_group_opens_but_the_requester_does_not() {
    let (tailnet, [ann, bob, _]) = with_group().await;
    ask(&tailnet, &ann, "group:prod").await;
    let shown = get(&tailnet, &bob, "/access/request/1").await;
    assert_eq!(shown["opens"], json!(["tag:db (hosts db; ports 5432)"]));
    assert!(get(&tailnet, &ann, "/access/request/1").await.get("opens").is_none());
}

#[tokio::test]
async fn only_an_approver_can_approve_a_shorter_time() {
    let (tailnet, [ann, bob, carol]) = with_group().await;
    ask(&tailnet, &ann, "group:prod").await;
    for (key, expected) in [(&carol, 404), (&ann, 403), (&bob, 200)] {
        let body = json!({"durationMs": 9000});
        let answer = call(&tailnet, key, "POST /access/request/1/approve-for", body).await;
        assert_eq!(answer.0, expected, "{}", answer.1);
    }
    assert_eq!(get(&tailnet, &ann, "/access/request/1").await["durationMs"], 9000);
}

#[tokio::test]
async fn nobody_approves_their_own_request() {
    let (tailnet, [_, bob, _]) = with_group().await;
    tailnet.ok("POST", "/user/2/role/admin", json!({})).await;
    ask(&tailnet, &bob, "group:prod").await;
    let body = json!({"scopes": ["policy_file"], "lifetimeMs": 60_000});
    let (_, made) = call(&tailnet, &bob, "POST /apikey/scoped", body).await;
    for key in [&bob, made["apiKey"].as_str().unwrap()] {
        assert_eq!(status(&tailnet, key, "POST /access/request/1/approve").await, 403);
        let grant = json!({"user": 2, "group": "group:prod", "reason": "x", "durationMs": 1000});
        assert_eq!(call(&tailnet, key, "POST /access/grant", grant).await.0, 403);
    }
}

#[tokio::test]
async fn foreign_groups_and_requests_get_the_answers_for_absent_ones() {
    let (tailnet, [ann, _, carol]) = with_group().await;
    ask(&tailnet, &ann, "group:prod").await;
    assert_eq!(get(&tailnet, &carol, "/access/group").await["groups"], json!([]));
    assert_eq!(get(&tailnet, &carol, "/access/request").await["requests"], json!([]));
    let hidden = ask(&tailnet, &carol, "group:prod").await;
    let absent = ask(&tailnet, &carol, "group:none").await;
    assert_eq!(
        (hidden.0, hidden.1.to_string().replace("prod", "none")),
        (404, absent.1.to_string())
    );
    for request in
        ["GET /access/request/ID", "POST /access/request/ID/approve", "POST /access/request/ID/end"]
    {
        for id in ["1", "2"] {
            let (status, body) =
                call(&tailnet, &carol, &request.replace("ID", id), json!({})).await;
            let detail = format!("there is no access request {id}: see `access list`");
            assert_eq!((status, &body["detail"]), (404, &json!(detail)));
        }
    }
}

#[tokio::test]
async fn offboarding_an_approver_lists_his_approvals() {
    for (decision, expected) in [("revoke", "ended"), ("handOver", "active")] {
        let (tailnet, [ann, bob, _]) = with_group().await;
        ask(&tailnet, &ann, "group:prod").await;
        assert_eq!(status(&tailnet, &bob, "POST /access/request/1/approve").await, 200);
        let listed = tailnet.ok("GET", "/user/2/offboard", json!({})).await.to_string();
        assert!(listed.contains("approval of access to group:prod for user 1 (ann)"), "{listed}");
        assert_eq!(tailnet.call("POST", "/user/2/offboard", Some(json!({}))).await.0, 400);
        tailnet.ok("POST", "/user/2/offboard", json!({decision: ["all"]})).await;
        assert_eq!(get(&tailnet, &ann, "/access/request/1").await["state"], expected);
    }
}
