//! Warnings in the status of the cluster.

use std::time::Duration;

use hydrascale_proto::state::v1 as pb;
use hydrascale_state::testing::op;
use serde_json::{Value, json};

use super::super::testing::TestTailnet;

#[tokio::test]
async fn a_client_that_is_too_old_for_pinned_relays_is_named() {
    let mut tailnet = TestTailnet::new().await;
    tailnet.node("alice", "laptop", &[]).await;
    let relay = pb::Relay {
        hostname: "relay.example.org".into(),
        cert_name: "sha256-raw:00".into(),
        public_key: vec![1; 32].into(),
        derp_port: 443,
        ..Default::default()
    };
    let node_id = 1;
    let replica_id = 2;
    let incarnation = 1;
    tailnet
        .propose(pb::ReplicaUp {
            replica_id,
            incarnation,
            relay: Some(relay),
            ..Default::default()
        })
        .await;
    tailnet.propose(op::open_stream(node_id, replica_id, incarnation)).await;
    assert!(tailnet.cluster.report().warnings.is_empty());
    tailnet.propose(pb::UpdateNode { node_id, capver: Some(113), ..Default::default() }).await;
    let warnings = tailnet.cluster.report().warnings.concat();
    assert!(warnings.contains("node 1 (laptop)"), "{warnings}");
}

/// Returns the status after the netmaps have followed all changes.
async fn status(tailnet: &TestTailnet) -> Value {
    tailnet.call("GET", "/funnel", None).await;
    tailnet.call("GET", "/cluster/status", None).await.1
}

#[tokio::test]
async fn a_rust_client_in_a_tailnet_without_ipv6_is_named() {
    let mut tailnet = TestTailnet::new().await;
    tailnet.node("alice", "laptop", &[]).await;
    assert_eq!(status(&tailnet).await["warnings"], json!([]));
    let hostinfo = r#"{"Hostname": "laptop", "App": "tailscale-rs (demo)"}"#;
    tailnet.propose(op::report_hostinfo(1, hostinfo)).await;
    let warnings = status(&tailnet).await["warnings"].to_string();
    assert!(warnings.contains("node 1 (laptop) runs"), "{warnings}");
    assert!(warnings.contains("prefixes.v6"), "{warnings}");
}

#[tokio::test]
async fn a_warning_about_a_policy_has_its_position_as_numbers() {
    let tailnet = TestTailnet::new().await;
    let policy = r#"{"grants": [], "nodeAttrs": [{"target": ["*"], "attr": ["mullvad"]}]}"#;
    let checked = tailnet.ok("POST", "/policy/check", json!({"policy": policy})).await;
    let first = &checked["diagnostics"][0];
    assert_eq!([&first["line"], &first["column"]], [1, 57], "{checked}");
}

#[tokio::test]
async fn a_rule_that_matches_nothing_is_listed_apart_from_the_warnings() {
    let tailnet = TestTailnet::new().await;
    let policy = r#"{"grants": [{"src": ["*"], "dst": ["autogroup:tagged"], "ip": ["22"]}]}"#;
    let checked = tailnet.ok("POST", "/policy/check", json!({"policy": policy})).await;
    let message =
        "grants[0] currently matches nothing: it has no destination; autogroup:tagged has no node";
    let rule = json!({"line": 1, "column": 13, "permanent": false, "message": message});
    assert_eq!(checked, json!({"unmatched": [rule]}));
}

#[tokio::test]
async fn a_picture_or_an_attribute_that_clients_cannot_use_gets_a_warning() {
    let mut tailnet = TestTailnet::new().await;
    tailnet.node("alice", "laptop", &[]).await;
    let user = json!({"name": "bob", "pictureUrl": "https://example.com:port/bob.png"});
    let attribute = |value: Value| json!({"attributes": {"disable-ipv4": value}});
    for (path, body, expected) in [
        ("/user", user, "do not get the picture"),
        ("/node/1/attributes", attribute(json!([])), "Rust client"),
        ("/node/1/attributes", attribute(Value::Null), "null"),
    ] {
        let warnings = tailnet.ok("POST", path, body).await["warnings"].to_string();
        assert!(warnings.contains(expected), "{warnings}");
    }
}

#[tokio::test]
async fn a_node_whose_funnel_does_not_work_is_listed_with_the_reason() {
    let mut tailnet = TestTailnet::new().await;
    tailnet.node("alice", "web", &[]).await;
    let hostinfo = r#"{"Hostname": "web", "IngressEnabled": true}"#;
    tailnet.propose(op::report_hostinfo(1, hostinfo)).await;
    let allowed = r#"{"nodeAttrs": [{"target": ["*"], "attr": ["funnel"]}]}"#;
    for (policy, list, reason) in
        [("{}", "notices", "does not allow Funnel"), (allowed, "warnings", "has no ingress")]
    {
        tailnet.propose(op::set_policy(policy)).await;
        let (_, funnel) = tailnet.call("GET", "/funnel", None).await;
        assert_eq!(funnel["problems"][0]["nodeId"], "1");
        assert!(funnel.to_string().contains(reason), "{funnel}");
        let lines = status(&tailnet).await[list].to_string();
        assert!(lines.contains("web (1)") && lines.contains(reason), "{lines}");
    }
}

#[tokio::test]
async fn ordinary_administration_leaves_no_finding() {
    let mut tailnet = TestTailnet::new().await;
    tailnet.node("alice", "web", &[]).await;
    tailnet.node("bob", "laptop", &[]).await;
    let policy = r#"{"groups": {"group:eng": ["alice@"]}, "tagOwners": {"tag:web": []}}"#;
    let alias = json!({"name": "git.example", "type": "ALIAS", "value": "web"});
    for (method, path, body) in [
        ("PUT", "/policy", json!({"policy": policy})),
        ("POST", "/api/v2/tailnet/-/dns/nameservers", json!({"dns": ["192.0.2.53"]})),
        ("PATCH", "/api/v2/tailnet/-/settings", json!({"devicesKeyDurationDays": 30})),
        ("PATCH", "/api/v2/tailnet/-/settings", json!({"devicesApprovalOn": true})),
        ("PUT", "/dns/profile/group:eng", json!({"searchPaths": ["eng.example"]})),
        ("POST", "/dns/record", alias),
        ("POST", "/node/1/rename/forge", json!({})),
        ("POST", "/node/2/tags", json!({"tags": ["tag:web"]})),
        ("POST", "/node/2/expire", json!({})),
        ("DELETE", "/node/2", json!({})),
        ("DELETE", "/user/2", json!({})),
        ("POST", "/tailnet", json!({"name": "acme"})),
    ] {
        tailnet.ok(method, path, body).await;
        assert_eq!(status(&tailnet).await["findings"], json!([]), "after {method} {path}");
    }
}

#[tokio::test]
async fn a_stored_grant_that_netmaps_leave_out_is_named() {
    let mut tailnet = TestTailnet::new().await;
    tailnet.node("alice", "laptop", &[]).await;
    let app = json!({"example.com/big": ["x".repeat(100_000)]});
    let policy = json!({"grants": [{"src": ["*"], "dst": vec!["alice@"; 1000], "app": app}]});
    tailnet.propose(op::set_policy(&policy.to_string())).await;
    let deadline = tokio::time::Instant::now() + Duration::from_secs(60);
    while !status(&tailnet).await["findings"].to_string().contains("policy_rules_omitted") {
        assert!(tokio::time::Instant::now() < deadline, "the status has no warning");
        tokio::task::yield_now().await;
    }
    for response in [status(&tailnet).await, tailnet.call("GET", "/policy", None).await.1] {
        let warnings = response["warnings"].to_string();
        assert!(warnings.contains("the netmap of node 1 leaves out grants[0]"), "{warnings}");
    }
}
