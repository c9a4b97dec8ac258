//! Tags of nodes: set by an administrator, or requested by a node at its login.

use hydrascale_proto::state::v1::StartLogin;
use hydrascale_state::testing::{login, op};
use serde_json::json;

use super::super::testing::TestTailnet;
use super::permissions::{call, person};

const POLICY: &str = r#"{"tagOwners": {
    "tag:web": ["alice@"], "tag:db": ["bob@"], "tag:none": [],
}}"#;
const AUTH: &str = "hskey-authreq-0123456789abcdef01234567";

/// Creates a tailnet with a policy and a node of alice.
async fn tailnet() -> TestTailnet {
    let mut tailnet = TestTailnet::new().await;
    tailnet.node("alice", "node-a", &[]).await;
    tailnet.propose(op::set_policy(POLICY)).await;
    tailnet
}

#[tokio::test]
async fn an_administrator_sets_any_tag_that_the_policy_defines() {
    let tailnet = tailnet().await;
    let body = json!({"tags": ["tag:none", "tag:db", "tag:db"]});
    let answer = tailnet.ok("POST", "/node/1/tags", body).await;
    assert_eq!(answer["node"]["tags"], json!(["tag:db", "tag:none"]));
    assert_eq!(answer["node"]["user"], json!(null));
    let list = tailnet.ok("GET", "/node", json!(null)).await;
    assert_eq!(list["nodes"][0]["user"]["name"], "tagged-devices");
    let answer = tailnet.ok("POST", "/node/1/tags", json!({"tags": ["tag:web"]})).await;
    assert_eq!(answer["node"]["tags"], json!(["tag:web"]));
}

#[tokio::test]
async fn tags_that_are_not_defined_and_no_tags_are_refused() {
    let tailnet = tailnet().await;
    for (tags, text) in [
        (
            json!(["tag:web", "tag:lost", "web"]),
            "requested tags [tag:lost web] are invalid or not permitted",
        ),
        (json!([]), "cannot remove all tags from node"),
    ] {
        let body = Some(json!({ "tags": tags }));
        let (status, problem) = tailnet.call("POST", "/node/1/tags", body).await;
        assert_eq!(status, 400);
        assert!(problem["detail"].as_str().unwrap().starts_with(text), "{problem}");
    }
    let state = tailnet.cluster.state();
    assert!(state.nodes().all(|node| !node.is_tagged()));
}

#[tokio::test]
async fn a_login_gives_the_tags_that_its_user_owns() {
    let tailnet = tailnet().await;
    tailnet.user("bob").await;
    let hostinfo = json!({"Hostname": "gw", "RequestTags": ["tag:web"]});
    tailnet
        .propose(StartLogin { hostinfo_json: hostinfo.to_string().into(), ..login(AUTH, 50, 51) })
        .await;
    let as_user = |user: &str| json!({"user": user, "authId": AUTH});
    let (status, problem) = tailnet.call("POST", "/auth/register", Some(as_user("bob"))).await;
    assert_eq!(
        (status, &problem["detail"]),
        (
            400,
            &json!(
                "requested tags [tag:web] are invalid or not permitted: tagOwners in the policy \
                 must list the user for each"
            )
        )
    );
    let answer = tailnet.ok("POST", "/auth/register", as_user("alice")).await;
    assert_eq!(answer["node"]["tags"], json!(["tag:web"]));
    assert_eq!(answer["node"]["user"], json!(null));
}

#[tokio::test]
async fn a_session_lists_the_tags_that_it_can_give() {
    let tailnet = TestTailnet::new().await;
    let keys = [person(&tailnet, "it-admin").await, person(&tailnet, "admin").await];
    let policy = json!({"tagOwners": {"tag:db": [], "tag:desk": ["it-admin@"]}});
    tailnet.ok("PUT", "/policy", json!({"policy": policy.to_string()})).await;
    for (key, expected) in keys.iter().zip([json!(["tag:desk"]), json!(null)]) {
        let (_, session) = call(&tailnet, key, "GET /session", json!({})).await;
        assert_eq!(session["assignableTags"], expected);
    }
}
