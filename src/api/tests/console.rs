//! Routes and headers that exist for the console.

use serde_json::json;

use super::permissions::start;
use super::scopes::local_key;
use crate::Access;
use crate::testing::TestTailnet;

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
        assert_eq!(
            (&login["hostname"], &login["authId"]),
            (&json!("laptop"), &id)
        );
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
