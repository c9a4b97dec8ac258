//! One person under the names that the audit log has for them.

use hydrascale_cluster::AuditEvent;
use hydrascale_proto::state::v1::{SyncUser, UserRole};
use hydrascale_state::testing::op;
use serde_json::{Value, json};

use super::permissions::{call, person};
use crate::testing::{TestTailnet, sign_in};

/// Returns a tailnet in which ann has signed in twice, and has renamed one node in each session.
/// Another administrator has renamed a third node.
async fn start() -> TestTailnet {
    let mut tailnet = TestTailnet::new().await;
    let ann = SyncUser {
        provider_id: "https://id/7".to_owned(),
        name: "ann".to_owned(),
        email: "ann@example.org".to_owned(),
        display_name: "Ann Lee".to_owned(),
        role: Some(UserRole::Admin.into()),
        ..SyncUser::default()
    };
    tailnet.propose(ann).await;
    let other = person(&tailnet, "admin").await;
    tailnet.propose(op::rename_user(2, "joanna")).await;
    for name in ["one", "two", "three"] {
        tailnet.node(name, name, &[]).await;
    }
    let event = AuditEvent {
        actor: "Ann@example.org".to_owned(),
        source: None,
        action: "sso.sign_in".to_owned(),
        target: String::new(),
    };
    tailnet.cluster.propose_audited(op::create_user("unrelated"), event).await.unwrap();
    let keys = [sign_in(&tailnet, 1, 11).await, sign_in(&tailnet, 1, 12).await, other];
    for (id, key) in (1..).zip(keys) {
        let request = format!("POST /node/{id}/rename/renamed-{id}");
        assert_eq!(call(&tailnet, &key, &request, json!({})).await.0, 200);
    }
    tailnet
}

const NAMES: [&str; 8] = [
    "ann",
    "ANN@",
    "ann@example.org",
    "Ann@Example.org",
    "1",
    "user:1",
    "user 1",
    "API key 0b0b0b0b0b0b of user 1 (ann@example.org)",
];

fn texts<'a>(list: &'a Value, field: &str) -> Vec<&'a str> {
    list.as_array().unwrap().iter().map(|item| item[field].as_str().unwrap()).collect()
}

#[tokio::test]
async fn each_name_of_a_person_lists_all_of_their_records_and_no_others() {
    let tailnet = start().await;
    for name in NAMES.into_iter().chain(["ann lee", "Ann Lee %3Cann@example.org%3E"]) {
        let path = format!("/audit?actor={}", name.replace(' ', "+"));
        let page = tailnet.call("GET", &path, None).await.1;
        let actions = texts(&page["records"], "action");
        assert_eq!(actions, ["node.rename", "node.rename", "sso.sign_in"], "{name}");
    }
    for (part, count) in [
        ("0b0b0b0b0b0b", 1),
        ("api-key:0b0b0b0b0b0b", 1),
        ("hskey-api-0b0b0b0b0b0b-***", 1),
        ("of+user", 3),
    ] {
        let page = tailnet.call("GET", &format!("/audit?actor={part}"), None).await.1;
        assert_eq!(texts(&page["records"], "id").len(), count, "{part}");
    }
}

#[tokio::test]
async fn each_name_of_a_person_undoes_all_of_their_sign_ins() {
    let original = start().await;
    let whole = NAMES.map(|name| (name, ["one", "two", "renamed-3"]));
    for (actor, expected) in
        whole.into_iter().chain([("0b0b0b0b0b0b", ["one", "renamed-2", "renamed-3"])])
    {
        let tailnet = original.fork();
        tailnet.ok("POST", "/undo", json!({"actor": actor, "since": "2000-01-01T00:00:00Z"})).await;
        let nodes = tailnet.call("GET", "/node", None).await.1;
        assert_eq!(texts(&nodes["nodes"], "givenName"), expected, "{actor}");
    }
}

#[tokio::test]
async fn the_actors_of_the_whole_log_are_listed_once_each() {
    let tailnet = start().await;
    for number in 0..120 {
        tailnet.user(&format!("user{number}")).await;
    }
    for (search, expected) in [
        ("n", &["ann", "joanna"][..]),
        ("socket", &["local socket"]),
        ("EXAMPLE.org", &["ann"]),
        ("nobody", &[]),
    ] {
        let list = tailnet.call("GET", &format!("/audit/actor?search={search}"), None).await.1;
        assert_eq!(texts(&list["actors"], "actor"), expected, "{search}");
    }
}
