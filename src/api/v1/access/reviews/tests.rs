use std::time::Duration;

use hydrascale_config::PolicyMode;
use serde_json::{Value, json};

use crate::Access;
use crate::testing::{TestTailnet, session, sign_in};

const POLICY: &str = r#"{
    "groups": {"group:ops": ["ann@", "bob@", "cid@"]}, // on call
    "tagOwners": {"tag:db": []},
    "grants": [{"src": ["group:ops"], "dst": ["tag:db"], "ip": ["tcp:5432"]}],
}"#;

/// Users 1 to 4 are ann, bob, cid and dan. Ann reviews group:ops and the admin bob.
async fn start() -> TestTailnet {
    let mut tailnet = TestTailnet::new().await;
    for name in ["ann", "bob", "cid"] {
        tailnet.user(name).await;
    }
    tailnet.ok("PUT", "/policy", json!({"policy": POLICY})).await;
    tailnet.node("dan", "db", &["tag:db"]).await;
    tailnet.ok("POST", "/user/2/role/admin", json!({})).await;
    let review = json!({"subjects": ["group:ops", "role:admin"], "reviewers": ["1"]});
    let started = tailnet.ok("POST", "/access/review", review).await;
    assert!(started["warnings"][0].as_str().unwrap().contains("add a reviewer"), "{started}");
    tailnet
}

async fn send(
    tailnet: &TestTailnet,
    key: &str,
    method: &str,
    path: &str,
    body: Value,
) -> (u16, Value) {
    let bearer = format!("Bearer {key}");
    let path = format!("/access/review{path}");
    let (head, body) = tailnet
        .send(Access::ApiKey, method, &path, &[("authorization", &bearer)], Some(body))
        .await;
    (head.status().as_u16(), body)
}

/// Lets cid, as a second reviewer, keep ann. Ann keeps cid and removes the other items.
async fn finish(tailnet: &TestTailnet, id: u8, removed: &[u64]) {
    let path = |action: &str| format!("/access/review/{id}{action}");
    tailnet.ok("PATCH", &path(""), json!({"reviewers": ["1", "3"]})).await;
    for (user, items, decision) in
        [(3, &[1][..], "keep"), (1, &[3], "keep"), (1, removed, "remove")]
    {
        let key = sign_in(tailnet, user, 10 + items[0] as u8).await;
        let body = json!({"items": items, "decision": decision});
        let (status, body) = send(tailnet, &key, "POST", &format!("/{id}/decide"), body).await;
        assert_eq!(status, 200, "{body}");
    }
    assert_eq!(tailnet.call("POST", &path("/apply"), None).await.0, 409);
    tailnet.ok("POST", &path("/finish"), json!({})).await;
}

#[tokio::test]
async fn only_an_active_reviewer_sees_and_decides_and_never_about_their_own_access() {
    let tailnet = start().await;
    let (ann, cid) = (session(&tailnet, 1).await, session(&tailnet, 3).await);
    let keep = |number: u64| json!({"items": [number], "decision": "keep"});
    let (_, details) = send(&tailnet, &ann, "GET", "/1", json!({})).await;
    assert_eq!(details["grants"][0]["access"], json!(["connect to tag:db on tcp:5432"]));
    assert_eq!(
        json!([details["items"][0]["canDecide"], details["items"][1]["canDecide"]]),
        json!([false, true])
    );
    assert_eq!(send(&tailnet, &ann, "POST", "/1/decide", keep(1)).await.0, 403);
    assert_eq!(send(&tailnet, &ann, "POST", "/1/apply", json!({})).await.0, 403);
    assert_eq!(send(&tailnet, &cid, "GET", "", json!({})).await.1["reviews"], json!([]));
    assert_eq!(send(&tailnet, &cid, "GET", "/1", json!({})).await.0, 404);
    assert_eq!(send(&tailnet, &cid, "POST", "/1/decide", keep(2)).await.0, 404);
    tailnet.ok("POST", "/user/1/suspend", json!({})).await;
    assert!(send(&tailnet, &ann, "GET", "/1", json!({})).await.0 >= 400);
    assert!(send(&tailnet, &ann, "POST", "/1/decide", keep(2)).await.0 >= 400);
}

#[tokio::test]
async fn removals_are_applied_show_in_the_history_and_can_be_undone() {
    let tailnet = start().await;
    finish(&tailnet, 1, &[2, 4]).await;
    tailnet.control.advance(Duration::from_mins(1));
    let since = tailnet.control.now();
    let applied = tailnet.ok("POST", "/access/review/1/apply", json!({})).await;
    assert_eq!((applied["done"].as_array().unwrap().len(), &applied["open"]), (2, &json!([])));
    let text = || tailnet.cluster.state().policy().unwrap().text.clone();
    assert_eq!(text(), POLICY.replace(r#""bob@", "#, ""));
    let details = tailnet.ok("GET", "/access/review/1", json!({})).await;
    assert_eq!(details["review"]["openRemovalCount"], 0);

    let history = tailnet.ok("GET", "/access/history?destination=tag:db&user=bob", json!({})).await;
    let row = &history["rows"][0];
    assert_eq!(
        (&row["end"], &row["ended"]["author"]),
        (&json!(since), &json!("local socket")),
        "{history}"
    );
    let comment = tailnet.cluster.state().policy().unwrap().comment.clone();
    assert_eq!(comment, "Access review 1 (group:ops, role:admin)");

    let records = tailnet.ok("GET", "/audit?action=review.apply&result=done", json!({})).await;
    for record in records["records"].as_array().unwrap() {
        tailnet.ok("POST", "/undo", json!({"record": record["id"]})).await;
    }
    assert_eq!(text(), POLICY);
    assert_eq!(
        tailnet.ok("GET", "/access/review/1", json!({})).await["review"]["openRemovalCount"],
        2
    );
}

#[tokio::test]
async fn a_name_in_a_policy_file_stays_an_open_item() {
    let mut tailnet = start().await;
    finish(&tailnet, 1, &[2, 4]).await;
    tailnet.policy_mode = PolicyMode::File;
    let applied = tailnet.ok("POST", "/access/review/1/apply", json!({})).await;
    assert_eq!(applied["done"], json!(["change the role of bob to member"]));
    assert_eq!(applied["open"], json!(["remove bob from group:ops in line 2 of the policy file"]));
}

#[tokio::test]
async fn temporary_access_is_revoked_after_a_change_of_the_policy() {
    let tailnet = start().await;
    tailnet.ok("PUT", "/access/group/group:ops", json!({"maxDurationMs": 60_000})).await;
    let grant =
        json!({"user": "4", "group": "group:ops", "reason": "incident", "durationMs": 60_000});
    tailnet.ok("POST", "/access/grant", grant).await;
    tailnet
        .ok("POST", "/access/review", json!({"subjects": ["group:ops"], "reviewers": ["1"]}))
        .await;
    finish(&tailnet, 2, &[2, 4]).await;
    tailnet.ok("POST", "/access/review/2/apply", json!({})).await;
    assert_eq!(tailnet.ok("GET", "/access/request/1", json!({})).await["state"], "ended");
    let page = tailnet.ok("GET", "/audit?action=review.apply&result=done", json!({})).await;
    let target = "review 2 (group:ops), revoke the temporary access of dan to group:ops";
    assert_eq!(page["records"][0]["target"], target);
}

#[tokio::test]
async fn keeping_and_removing_the_same_membership_is_pointed_out() {
    let tailnet = start().await;
    let review = json!({"subjects": ["group:ops", "tag:db"], "reviewers": ["4"]});
    tailnet.ok("POST", "/access/review", review).await;
    let dan = session(&tailnet, 4).await;
    send(&tailnet, &dan, "POST", "/2/decide", json!({"items": [2], "decision": "remove"})).await;
    let (_, review) =
        send(&tailnet, &dan, "POST", "/2/decide", json!({"items": [4, 5], "decision": "keep"}))
            .await;
    let warning = "item 5 keeps bob in group:ops, but the removal of item 2 ends that too";
    assert_eq!(review["warnings"], json!([warning]));
}

#[tokio::test]
async fn a_tag_without_an_active_node_is_pointed_out() {
    let tailnet = start().await;
    tailnet.ok("DELETE", "/node/1", json!({})).await;
    let review = json!({"subjects": ["tag:db"], "reviewers": ["4"]});
    let started = tailnet.ok("POST", "/access/review", review).await;
    assert!(started["warnings"][0].as_str().unwrap().starts_with("tag:db has no items"));
}
