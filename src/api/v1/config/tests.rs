//! Documents applied to tailnets.

use axum::Router;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use serde_json::{Value, json};
use tokio::net::TcpListener;

use crate::state::Access;
use crate::testing::TestTailnet;

const POLICY: &str =
    r#"{"groups": {"group:prod": [], "group:leads": []}, "tagOwners": {"tag:web": []}}"#;

async fn tailnet() -> TestTailnet {
    let mut tailnet = TestTailnet::new().await;
    tailnet.allow_loopback();
    tailnet.user("ann").await;
    tailnet
}

/// Starts a server that passes the tests of a log stream and of Fleet.
async fn receiver() -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    tokio::spawn(axum::serve(listener, Router::new().fallback(r#"{"hosts": []}"#)).into_future());
    url
}

/// Fills a tailnet through the endpoints of the single resources.
async fn generate(tailnet: &TestTailnet, rng: &mut StdRng, url: &str) {
    tailnet.ok("PUT", "/policy", json!({ "policy": POLICY })).await;
    for _ in 0..rng.random_range(0..25) {
        let (n, on) = (rng.random_range(1..4_u32), rng.random_bool(0.5));
        let tags = if on { vec!["tag:web"] } else { Vec::new() };
        let v2 = |path: &str| format!("/api/v2/tailnet/-/{path}");
        let (method, path, body) = match rng.random_range(0..12) {
            0 => ("PATCH", "/settings".to_owned(), json!({"device_approval": on})),
            1 => ("PATCH", "/settings".to_owned(), json!({"node.expiry": format!("{}h", n * 36)})),
            2 => (
                "POST",
                "/dns/record".to_owned(),
                json!({"name": format!("R{n}.example.org"), "value": format!("10.0.0.{}", rng.random::<u8>())}),
            ),
            3 => ("POST", v2("dns/nameservers"), json!({"dns": [format!("192.0.2.{n}")]})),
            4 => ("PATCH", v2("dns/split-dns"), json!({format!("d{n}.example"): ["192.0.2.9"]})),
            5 => (
                "PUT",
                "/dns/profile/tag:web".to_owned(),
                json!({"searchPaths": [format!("s{n}.example")]}),
            ),
            6 => (
                "PUT",
                v2(&format!("services/svc:s{n}")),
                json!({"ports": [format!("tcp:{n}")], "tags": tags, "comment": "yes: no"}),
            ),
            7 => (
                "PUT",
                "/access/group/group:prod".to_owned(),
                json!({"requesters": ["ann", "autogroup:admin"], "approvers": ["group:leads"], "maxDurationMs": n * 60_000}),
            ),
            8 => (
                "POST",
                v2("webhooks"),
                json!({"endpointUrl": format!("{url}/hook{n}"), "subscriptions": [if on { "nodeCreated" } else { "userCreated" }]}),
            ),
            9 => (
                "POST",
                "/log-stream".to_owned(),
                json!({"name": format!("s{}", rng.random::<u8>()), "destination": {"format": "json", "url": url, "secret": "hush"}}),
            ),
            10 => (
                "PUT",
                "/posture/inventory/fleet".to_owned(),
                json!({"url": url, "secret": "hush", "interval": format!("{n}h")}),
            ),
            _ => (
                "POST",
                v2("keys"),
                json!({"keyType": "federated", "scopes": ["dns"], "issuer": "https://ci.example", "subject": format!("job{n}")}),
            ),
        };
        tailnet.ok(method, &path, body).await;
    }
}

async fn print(tailnet: &TestTailnet) -> Value {
    tailnet.ok("GET", "/config", Value::Null).await
}

async fn apply(tailnet: &TestTailnet, config: &Value, prune: bool) -> Value {
    tailnet
        .ok("POST", "/config", json!({"config": config, "prune": prune, "file": "tailnet.yaml"}))
        .await
}

/// Returns a printed document with the secrets that a file would refer to.
async fn with_secrets(tailnet: &TestTailnet, printed: &Value) -> Value {
    let mut config = printed["config"].clone();
    let webhooks = tailnet.ok("GET", "/api/v2/tailnet/-/webhooks", Value::Null).await;
    for path in printed["secrets"].as_array().unwrap() {
        let keys = Vec::from_iter(path.as_array().unwrap().iter().filter_map(Value::as_str));
        let urls = webhooks["webhooks"]
            .as_array()
            .into_iter()
            .flatten()
            .filter_map(|one| one["endpointUrl"].as_str());
        let url =
            urls.into_iter().find(|url| keys[1].starts_with(&super::read::webhook_label(url)));
        *keys.iter().fold(&mut config, |value, key| &mut value[*key]) =
            url.unwrap_or("hush").into();
    }
    config
}

#[tokio::test]
async fn a_printed_tailnet_is_reproduced_in_an_empty_one_and_a_second_apply_changes_nothing() {
    let url = receiver().await;
    for seed in 0..24 {
        let (original, copy) = (tailnet().await, tailnet().await);
        generate(&original, &mut StdRng::seed_from_u64(seed), &url).await;
        let printed = print(&original).await;
        assert!(
            !printed.to_string().contains("hush") && !printed.to_string().contains("/hook"),
            "seed {seed}"
        );
        let config = with_secrets(&original, &printed).await;

        apply(&copy, &config, false).await;
        assert_eq!(print(&copy).await, printed, "seed {seed}");
        let before = copy.cluster.state();
        assert_eq!(apply(&copy, &config, true).await["changes"], json!([]), "seed {seed}");
        assert!(before == copy.cluster.state(), "seed {seed}");
        assert_eq!(
            original.ok("POST", "/config/check", printed["config"].clone()).await["changes"],
            json!([]),
            "seed {seed}"
        );
    }
}

fn records(names: &[&str]) -> Value {
    let record = |name| json!({"name": format!("{name}.example.org"), "value": "10.0.0.1"});
    json!({"records": Vec::from_iter(names.iter().map(record))})
}

#[tokio::test]
async fn an_apply_is_one_change_with_one_record_and_one_undo() {
    let tailnet = tailnet().await;
    tailnet.ok("PUT", "/policy", json!({"policy": "{}"})).await;
    let empty = print(&tailnet).await;
    let mut config = json!({"policy": POLICY, "dns": records(&["a"]), "services": {"svc:web": {"tags": ["tag:none"]}}});
    let (status, error) = tailnet.call("POST", "/config", Some(json!({ "config": config }))).await;
    assert!(status == 400 && error.to_string().contains("service svc:web"), "{error}");
    assert_eq!(print(&tailnet).await, empty);

    config["services"]["svc:web"]["tags"] = json!(["tag:web"]);

    assert_eq!(apply(&tailnet, &config, false).await["changes"].as_array().unwrap().len(), 3);
    let log = tailnet.ok("GET", "/audit", Value::Null).await;
    let done = Vec::from_iter(
        log["records"].as_array().unwrap().iter().filter(|record| record["result"] == "done"),
    );
    assert_eq!([&done[0]["action"], &done[1]["action"]], ["config.apply", "policy.set"]);
    let managed = tailnet.ok("GET", "/config/managed", Value::Null).await;
    assert_eq!(
        managed["files"],
        json!({"policy": "tailnet.yaml", "dns": "tailnet.yaml", "services": "tailnet.yaml"})
    );
    tailnet.ok("POST", "/undo", json!({"record": done[0]["id"]})).await;
    assert_eq!(print(&tailnet).await, empty);
}

#[tokio::test]
async fn only_prune_deletes_and_only_in_the_sections_of_the_document() {
    let tailnet = tailnet().await;
    apply(&tailnet, &json!({"dns": records(&["a", "b"]), "services": {"svc:web": {}}}), false)
        .await;
    let shorter = json!({"dns": records(&["a"])});
    let kept = apply(&tailnet, &shorter, false).await;
    assert_eq!(
        (&kept["changes"], &kept["unlisted"]),
        (&json!([]), &json!(["DNS record b.example.org 10.0.0.1"]))
    );
    let drift = tailnet.ok("POST", "/config/check", shorter.clone()).await;
    assert_eq!(
        drift["changes"],
        json!([{"action": "delete", "item": "DNS record b.example.org 10.0.0.1"}])
    );
    assert_eq!(apply(&tailnet, &shorter, true).await["changes"], drift["changes"]);
    let state = tailnet.cluster.state();
    assert_eq!((state.added_dns_records().len(), state.services().iter().count()), (1, 1));
}

#[tokio::test]
async fn a_caller_needs_to_write_what_changes_and_to_read_the_rest() {
    let tailnet = tailnet().await;
    apply(&tailnet, &json!({ "policy": POLICY }), false).await;
    for (scopes, policy, expected) in [
        (&["dns"][..], POLICY, 403),
        (&["all:read"], POLICY, 403),
        (&["dns", "policy_file:read"], "{}", 403),
        (&["dns", "policy_file:read"], POLICY, 200),
    ] {
        assert_eq!(tailnet.cluster.state().added_dns_records().len(), 0);
        let key = tailnet
            .ok("POST", "/apikey/scoped", json!({"scopes": scopes, "lifetimeMs": 60_000}))
            .await;
        let bearer = format!("Bearer {}", key["apiKey"].as_str().unwrap());
        let body =
            json!({"config": {"policy": policy, "dns": records(&["a"])}, "file": "tailnet.yaml"});
        let (response, body) = tailnet
            .send(Access::ApiKey, "POST", "/config", &[("authorization", &bearer)], Some(body))
            .await;
        assert_eq!(response.status(), expected, "{scopes:?}: {body}");
    }
}

#[tokio::test]
async fn a_missing_url_and_other_line_endings_are_no_drift() {
    let tailnet = tailnet().await;
    let webhook =
        json!({"endpointUrl": "https://chat.example/hush", "subscriptions": ["nodeCreated"]});
    apply(&tailnet, &json!({"policy": "{\n}", "webhooks": {"chat": webhook}}), false).await;
    let config =
        json!({"policy": "{\r\n}", "webhooks": {"chat": {"subscriptions": ["nodeCreated"]}}});
    assert_eq!(apply(&tailnet, &config, true).await["changes"], json!([]));
}
