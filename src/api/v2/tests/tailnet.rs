//! The policy file, DNS and settings.

use std::time::Duration;

use serde_json::{Value, json};

use super::requests::Api;

#[tokio::test]
async fn the_default_policy_has_an_etag_and_an_empty_body_restores_it() {
    let api = Api::new().await;
    let (_, headers, default) = api.send("GET acl", &[]).await;
    let etag = headers["etag"].to_str().unwrap();
    for (text, condition, expected) in [
        ("{/* first */}", etag, 200),
        ("{}", etag, 412),
        ("{}", "\"ts-default\"", 412),
        ("", "*", 200),
        ("{}", "\"ts-default\"", 200),
    ] {
        let line = format!("POST acl {text}");
        let (status, _, body) = api.send(&line, &[("if-match", condition)]).await;
        assert_eq!(status, expected, "{text} {condition}");
        assert!(status != 200 || body == if text.is_empty() { &default } else { text });
    }
    assert_eq!(api.ok("GET acl?details=1").await["acl"], "e30=");
}

#[tokio::test]
async fn the_etag_is_the_hash_that_gitops_pusher_computes_for_a_policy_with_spaces() {
    const HASH: &str = "\"fd329e43c93ffd6c6ed4c46ded8cbbb41d6fefd5efcf2150a3688abf7619baf3\"";
    let api = Api::new().await;
    let text = "{\n    \"acls\": [],\n    \"tagOwners\": {}\n}";
    let set = format!("POST acl {text}");
    for line in [&set, "GET acl", "GET acl?details=1"] {
        assert_eq!(api.send(line, &[]).await.1["etag"], HASH, "{line}");
    }
    let history = api.0.ok("GET", "/policy/history", json!({})).await;
    for etag in [HASH, history["versions"][0]["etag"].as_str().unwrap()] {
        let (status, _, stored) = api.send(&set, &[("if-match", etag)]).await;
        assert_eq!((status, stored.as_str()), (200, text));
    }
}

#[tokio::test]
async fn a_policy_in_any_format_is_read_as_json_and_can_be_tested() {
    let api = Api::new().await;
    for text in [
        r#"{"acls": [{"action": "accept", "src": ["alice@"], "dst": ["*:22"]},]} // SSH"#,
        "acls: [{action: accept, src: [alice], dst: ['*:22']}]",
    ] {
        let stored = api.ok(&format!("POST acl {text}")).await;
        assert_eq!(stored["acls"][0]["dst"], json!(["*:22"]));
        assert_eq!(api.ok(&format!("POST acl {stored}")).await, stored);
        for (port, passes) in [(22, true), (80, false)] {
            let tests = json!([{"src": "alice@", "accept": [format!("100.64.0.2:{port}")]}]);
            let result = api.ok(&format!("POST acl/validate {tests}")).await;
            assert_eq!(result["message"].is_null(), passes, "{result}");
        }
    }
}

#[tokio::test]
async fn a_warning_has_its_place_when_a_policy_is_validated_set_and_read() {
    let api = Api::new().await;
    let policy = r#"{"grants":[],"nodeAttrs":[{"target":["*"],"attr":["funel"]}]}"#;
    let expected = json!([r#"line 1, column 51: "funel" has no effect: write "funnel""#]);
    for line in [
        format!("POST acl/validate {policy}"),
        format!("POST acl?details=true {policy}"),
        "GET acl?details=true".to_owned(),
    ] {
        let response = api.ok(&line).await;
        assert_eq!(response["warnings"], expected, "{line}");
        assert!(response["message"].is_null(), "{line}");
    }
}

#[tokio::test]
async fn a_forgotten_body_does_not_delete_the_dns_settings() {
    let api = Api::new().await;
    for line in ["POST dns/configuration", "PUT dns/split-dns"] {
        assert_eq!(api.send(line, &[]).await.0, 400, "{line}");
        api.ok(&format!("{line} {{}}")).await;
    }
}

#[tokio::test]
async fn concurrent_patches_of_split_dns_are_merged_and_bounded() {
    let api = Api::new().await;
    let patch = |domain| format!(r#"PATCH dns/split-dns {{"{domain}": ["::1"]}}"#);
    let [one, other] = ["a.test", "B.test."].map(patch);
    tokio::join!(api.ok(&one), api.ok(&other));
    let many: Value = (0..5000).map(|n| (format!("{n}.test"), ["::1"])).collect();
    let line = format!("PATCH dns/split-dns {many}");
    assert_eq!(api.send(&line, &[]).await.0, 400);
    let expected = json!({"a.test": ["::1"], "B.test.": ["::1"]});
    assert_eq!(api.ok("GET dns/split-dns").await, expected);
}

#[tokio::test]
async fn dns_settings_are_read_back_as_written() {
    let api = Api::new().await;
    let servers = ["2001:DB8:0::1", "192.0.2.1", "192.0.2.1"];
    for (method, path, body) in [
        ("POST", "nameservers", json!({ "dns": servers })),
        ("POST", "searchpaths", json!({"searchPaths": ["Z.test.", "a.test", "a.test"]})),
        ("PUT", "split-dns", json!({ "Corp.Test.": servers })),
        ("PATCH", "split-dns", json!({ ".corp.TEST": servers })),
    ] {
        api.ok(&format!("{method} dns/{path} {body}")).await;
        assert_eq!(api.ok(&format!("GET dns/{path}")).await, body);
    }
    let deleted = api.ok(r#"PATCH dns/split-dns {"corp.test": null}"#).await;
    assert_eq!(deleted, json!({}));
}

#[tokio::test]
async fn overrides_are_reported_until_they_are_deleted() {
    let mut api = Api::new().await;
    let mut settings = api.ok("GET settings").await;
    settings["devicesKeyDurationDays"] = json!(1);
    assert_eq!(api.ok(&format!("PATCH settings {settings}")).await, settings);
    api.0.node("carol", "phone", &[]).await;
    let tomorrow = json!(api.0.after(Duration::from_secs(86_400)));
    assert_eq!(api.ok("GET /device/3").await["expires"], tomorrow);
    api.ok(r#"POST dns/nameservers {"dns":null}"#).await;
    let status = api.0.ok("GET", "/cluster/status", json!({})).await;
    assert_eq!(status["overriddenKeys"], json!(["dns.nameservers.global", "node.expiry"]));
    assert_eq!(status["warnings"], json!([]));
    api.ok("DELETE settings").await;
    api.ok("DELETE dns/configuration").await;
    assert!(api.0.cluster.state().overridden_keys().is_empty());
}

#[tokio::test]
async fn a_reset_includes_device_approval_and_leaves_waiting_nodes_waiting() {
    let mut api = Api::new().await;
    let original = api.ok("GET settings").await;
    let all =
        r#"{"devicesApprovalOn":true,"devicesAutoUpdatesOn":true,"devicesKeyDurationDays":1}"#;
    api.ok(&format!("PATCH settings {all}")).await;
    api.0.node("carol", "phone", &[]).await;
    assert_eq!(api.ok("DELETE settings").await, original);
    assert_eq!(api.ok("GET /device/3").await["authorized"], false);
}
