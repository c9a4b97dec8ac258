use std::net::SocketAddr;
use std::path::Path;

use axum::body::{Body, to_bytes};
use axum::extract::{ConnectInfo, Request};
use hydrascale_api::testing::TestTailnet;
use hydrascale_config::Environment;
use hydrascale_types::Timestamp;
use serde_json::{Value, json};
use tower::ServiceExt;

use super::*;

const LOCAL: &str = "127.0.0.1";

#[tokio::test]
async fn only_trusted_addresses_and_the_key_give_access() {
    let key = tempfile::NamedTempFile::new().unwrap();
    let variables = [
        ("TS_ALLOW_DEBUG_IP", "192.0.2.1"),
        ("TS_DEBUG_TRUSTED_CIDRS", "invalid, 10.1.0.0/16"),
        ("TS_DEBUG_KEY_PATH", key.path().to_str().unwrap()),
    ];
    let tailnet = TestTailnet::new().await;
    let pages = pages(&tailnet, &variables);
    for from in ["::ffff:127.0.0.1", "100.64.0.9", "fd7a:115c:a1e0::9", "192.0.2.1", "10.1.2.3"] {
        assert_eq!(fetch(&pages, from, "", "accept").await.0, 200, "{from}");
        assert_eq!(fetch(&pages, from, "", "x-forwarded-for").await.0, 403);
    }
    for name in PAGES.iter().map(|page| page.0).chain(["", "ping", "?debugkey="]) {
        assert_eq!(fetch(&pages, "10.2.0.1", name, "accept").await.0, 403, "{name}");
    }
    std::fs::write(&key, "right\n").unwrap();
    for (page, status) in [("?debugkey=right", 200), ("?debugkey=wrong", 403)] {
        assert_eq!(fetch(&pages, "10.2.0.1", page, "accept").await.0, status);
    }
}

#[tokio::test]
async fn the_pages_have_the_fields_of_headscale_and_no_secret() {
    let mut tailnet = TestTailnet::new().await;
    tailnet.node("ann", "a", &[]).await;
    tailnet.node("bob", "b", &[]).await;
    tailnet.pending_login("hskey-authreq-0123456789abcdef01234567", "c").await;
    let policy = r#"{"acls": [{"action": "accept", "src": ["*"], "dst": ["*:22"]}]}"#;
    tailnet.ok("PUT", "/policy", json!({"policy": policy})).await;
    let pages = pages(&tailnet, &[("HEADSCALE_CLI_API_KEY", "hskey-api-secret")]);
    for (page, pointer, expected) in [
        ("overview", "/users", json!({"ann": 1, "bob": 1})),
        ("policy", "/acls/0/action", json!("accept")),
        ("filter", "/0/DstPorts/0/Ports/First", json!(22)),
        ("filter", "/1", Value::Null),
        ("ssh", "/id:2 hostname:b givenname:b/rules/0", Value::Null),
        ("derp", "/total_regions", json!(0)),
        ("routes", "/primary_routes", json!({})),
        ("registration-cache", "/current_len", json!(1)),
        ("nodestore", "/2/User/Name", json!("bob")),
        ("nodestore?node=100.64.0.1", "/2", Value::Null),
        ("batcher", "/total_nodes", json!(0)),
        ("mapresponses?node=a", "/1/0/Peers/0/ID", json!(2)),
    ] {
        let (_, text) = fetch(&pages, LOCAL, page, "accept").await;
        let value: Value = serde_json::from_str(&text).unwrap();
        assert_eq!(value.pointer(pointer).unwrap_or(&Value::Null), &expected, "{page}: {text}");
        assert!(!text.contains("hskey"), "{text}");
    }
    for (page, status, part) in [
        ("overview", 200, "Nodes: 2 total"),
        ("nodestore", 200, "Node 2 (b): 1 peers"),
        ("policy-manager", 200, "Version: 1"),
        ("ping?node=a", 200, "No answer from a"),
        ("ssh?node=9", 404, "no node"),
        ("mapresponses", 400, "?node="),
        ("pprof/heap", 501, "Go runtime"),
    ] {
        let answer = fetch(&pages, LOCAL, page, "unused").await;
        assert!(answer.0 == status && answer.1.contains(part), "{page}: {answer:?}");
    }
}

fn pages(tailnet: &TestTailnet, variables: &[(&str, &str)]) -> Router {
    let variables = variables.iter().map(|&(name, value)| (name.into(), value.into()));
    let text = "server_url: http://127.0.0.1\nprefixes: {v4: 100.64.0.0/10}\n\
                dns: {base_domain: t.test, override_local_dns: false}";
    let environment = Environment::new(variables, None);
    let config = Config::from_text(&environment, Path::new("/c.yaml"), text).unwrap();
    let streams =
        MapStreams::new(tailnet.cluster.clone(), config.netmap().into(), Timestamp::default);
    router(&tailnet.cluster, &streams, config.into())
}

/// Requests a page, with `header` set to the media type of JSON.
async fn fetch(pages: &Router, from: &str, page: &str, header: &str) -> (u16, String) {
    let request = Request::get(format!("/debug/{page}"))
        .header(header, "application/json")
        .extension(ConnectInfo(SocketAddr::new(from.parse().unwrap(), 1)));
    let Ok(response) = pages.clone().oneshot(request.body(Body::empty()).unwrap()).await;
    let status = response.status().as_u16();
    let body = to_bytes(response.into_body(), usize::MAX).await.unwrap();
    (status, String::from_utf8(body.into()).unwrap())
}
