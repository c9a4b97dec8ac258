//! Side effects that a dry run marks as risks, and the routine changes beside them.

use std::time::Duration;

use hydrascale_proto::state::v1::{RegisterNode, SyncUser};
use hydrascale_state::testing::op;
use serde_json::{Value, json};

use super::permissions::{call, person};
use super::scopes::local_key;
use crate::testing::TestTailnet;

const POLICY: &str = r#"{"groups": {"group:eng": ["carol@"]}, "tagOwners": {"tag:db": [], "tag:web": []},
    "grants": [{"src": ["group:eng", "ann@"], "dst": ["tag:db"], "ip": ["5432"]}]}"#;

/// Returns a tailnet with the laptop of ann, a database, and the user carol of a provider.
async fn start() -> TestTailnet {
    let mut tailnet = TestTailnet::new().await;
    tailnet.node("ann", "laptop", &[]).await;
    tailnet.node("bob", "db", &["tag:db"]).await;
    let carol = SyncUser {
        provider_id: "https://id/carol".to_owned(),
        name: "carol".to_owned(),
        ..SyncUser::default()
    };
    tailnet.propose(carol).await;
    tailnet.ok("PUT", "/policy", json!({ "policy": POLICY })).await;
    tailnet
}

/// Returns the dry run of a request by a key with all rights.
async fn dry_run(tailnet: &TestTailnet, request: &str, body: Value) -> Value {
    dry_run_as(tailnet, &local_key(tailnet, json!([])).await, request, body).await
}

async fn dry_run_as(tailnet: &TestTailnet, key: &str, request: &str, body: Value) -> Value {
    let request = match request.contains("/v2/") {
        true => request.replace("/v2/", "/v2/dry-run/"),
        false => request.replacen(' ', " /dry-run", 1),
    };
    let (status, preview) = call(tailnet, key, &request, body).await;
    assert_eq!(status, 200, "{request}: {preview}");
    preview
}

/// Returns the text of the risk with this code.
fn risk<'a>(preview: &'a Value, code: &str) -> Option<&'a str> {
    let mut risks = preview["effects"]["risks"].as_array()?.iter();
    risks.find(|risk| risk["code"] == code)?["text"].as_str()
}

#[tokio::test]
async fn a_person_who_loses_access_to_a_change_of_something_else_is_named() {
    let tailnet = start().await;
    for (request, body, expected) in [
        ("POST /user", json!({"name": "carol"}), Some("carol")),
        ("POST /user/2/rename/carol", json!({}), Some("carol")),
        ("POST /node/2/tags", json!({"tags": ["tag:web"]}), Some("ann")),
        ("POST /user", json!({"name": "dave"}), None),
        ("POST /user/1/suspend", json!({}), None),
        ("POST /node/1/expire", json!({}), None),
    ] {
        let preview = dry_run(&tailnet, request, body).await;
        let name = risk(&preview, "bystander").and_then(|text| text.split(' ').next());
        assert_eq!(name, expected, "{request}: {preview}");
    }
}

#[tokio::test]
async fn readmitting_an_expired_node_and_removing_an_expiry_are_risky() {
    let tailnet = start().await;
    let [soon, later] = [1, 2].map(|days| tailnet.after(Duration::from_hours(24 * days)));
    for (expiry, request, body, expected) in [
        (0, "expire", json!({"disableExpiry": true}), [true, true]),
        (0, "expire", json!({"expiry": later}), [true, false]),
        (soon.unix_ms(), "expire", json!({"disableExpiry": true}), [false, true]),
        (soon.unix_ms(), "tags", json!({"tags": ["tag:web"]}), [false, true]),
        (soon.unix_ms(), "expire", json!({"expiry": later}), [false, false]),
    ] {
        tailnet.propose(op::set_expiry(1, Some(expiry))).await;
        let preview = dry_run(&tailnet, &format!("POST /node/1/{request}"), body).await;
        let found = ["readmitted", "expiry_removed"].map(|code| risk(&preview, code).is_some());
        assert_eq!(found, expected, "{request}: {preview}");
    }
}

#[tokio::test]
async fn a_deletion_that_the_request_does_not_name_is_risky() {
    let tailnet = start().await;
    for request in
        ["DELETE /node/1", "DELETE /node/1/stolen", "DELETE /api/v2/device/1", "DELETE /user/3"]
    {
        let preview = dry_run(&tailnet, request, json!({})).await;
        assert_eq!(risk(&preview, "unnamed_deletion"), None, "{request}");
    }

    let machine_key = tailnet.cluster.state().nodes().next().unwrap().machine_key;
    tailnet.ok("DELETE", "/node/1", json!({})).await;
    let again = RegisterNode {
        machine_key: machine_key.as_bytes().to_vec().into(),
        hostinfo_json: r#"{"Hostname": "returned"}"#.into(),
        ..tailnet.registration(1, &[]).await
    };
    tailnet.propose(again).await;
    let preview = dry_run(&tailnet, "DELETE /node/1/stolen", json!({})).await;
    assert!(risk(&preview, "unnamed_deletion").unwrap().contains("returned"), "{preview}");
}

#[tokio::test]
async fn removing_the_last_owner_or_the_callers_access_is_risky() {
    let tailnet = TestTailnet::new().await;
    let owner = person(&tailnet, "owner").await;
    let admin = person(&tailnet, "admin").await;
    for (key, request, expected) in [
        (&owner, "POST /user/1/role/member", [true, true]),
        (&owner, "POST /user/1/suspend", [true, true]),
        (&owner, "POST /user/2/suspend", [false, false]),
        (&admin, "POST /user/2/role/auditor", [false, true]),
        (&admin, "DELETE /apikey/020202020202", [false, true]),
    ] {
        let preview = dry_run_as(&tailnet, key, request, json!({})).await;
        let found = ["last_owner", "own_access"].map(|code| risk(&preview, code).is_some());
        assert_eq!(found, expected, "{request}: {preview}");
    }
}

#[tokio::test]
async fn name_servers_switch_only_while_they_override_the_local_ones() {
    let tailnet = start().await;
    for overrides in [false, true] {
        let configuration = json!({
            "nameservers": [{"address": "1.1.1.1"}], "preferences": {"overrideLocalDNS": overrides},
        });
        tailnet.ok("POST", "/api/v2/tailnet/-/dns/configuration", configuration).await;
        let request = "POST /api/v2/tailnet/-/dns/nameservers";
        let preview = dry_run(&tailnet, request, json!({"dns": ["8.8.8.8"]})).await;
        assert_eq!(risk(&preview, "dns").is_some(), overrides, "{preview}");
        assert_eq!(preview["notes"].to_string().contains("keep their local"), !overrides);
    }
}
