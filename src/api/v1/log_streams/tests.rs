use axum::Router;
use axum::http::{StatusCode, Uri};
use serde_json::{Value, json};
use tokio::net::TcpListener;

use crate::Access;
use crate::testing::TestTailnet;
use crate::tests::scopes::local_key;

/// Returns the URL of a receiver that accepts only paths below `/in`.
async fn receiver() -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let answer = async |uri: Uri| match uri.path().starts_with("/in") {
        true => (StatusCode::OK, ""),
        false => (StatusCode::FORBIDDEN, "over quota"),
    };
    tokio::spawn(axum::serve(listener, Router::new().fallback(answer)).into_future());
    url
}

fn stream(url: &str) -> Value {
    json!({"name": "siem", "destination": {"format": "splunk", "url": url, "secret": " hidden\n"}})
}

#[tokio::test]
async fn a_stream_is_saved_only_after_its_test_and_never_overwrites() {
    let (mut tailnet, url) = (TestTailnet::new().await, receiver().await);
    let refusal = async |tailnet: &TestTailnet, path: &str| {
        let (status, body) =
            tailnet.call("POST", "/log-stream", Some(stream(&format!("{url}{path}")))).await;
        format!("{status} {body}")
    };
    assert!(refusal(&tailnet, "/in").await.contains("allowed_networks"));
    tailnet.allow_loopback();
    assert!(refusal(&tailnet, "/out").await.contains("403 Forbidden: over quota"));
    assert_eq!(tailnet.cluster.state().log_streams().count(), 0);
    tailnet.ok("POST", "/log-stream", stream(&format!("{url}/in"))).await;
    assert!(refusal(&tailnet, "/in/other").await.starts_with("409"));
}

#[tokio::test]
async fn a_secret_is_never_shown_and_goes_to_no_other_server() {
    let (mut tailnet, url) = (TestTailnet::new().await, receiver().await);
    tailnet.allow_loopback();
    tailnet.ok("POST", "/log-stream", stream(&format!("{url}/in/hidden"))).await;
    let rows = format!("{:?}", tailnet.cluster.state().rows().collect::<Vec<_>>());
    let bearer = format!("Bearer {}", local_key(&tailnet, json!(["all:read"])).await);
    let (_, listed) = tailnet
        .send(Access::ApiKey, "GET", "/log-stream", &[("authorization", &bearer)], None)
        .await;
    assert_eq!(listed["streams"][0]["destination"]["url"], format!("{url}/***"));
    assert!(!rows.contains("hidden") && !listed.to_string().contains("hidden"));

    let changed =
        tailnet.ok("PATCH", "/log-stream/siem", json!({"url": format!("{url}/in")})).await;
    assert!(changed["hasSecret"] == true && !changed.to_string().contains("hidden"));
    let other = format!("{}/in", receiver().await);
    let (status, body) =
        tailnet.call("PATCH", "/log-stream/siem", Some(json!({"url": other}))).await;
    assert!(status == 400 && body.to_string().contains("body.secret"), "{body}");
    tailnet.ok("PATCH", "/log-stream/siem", json!({"url": other, "secret": "new"})).await;
    let page = tailnet.ok("GET", "/audit?action=log_stream.update&result=done", json!({})).await;
    assert_eq!(page["records"][0]["target"], "log stream siem, new URL and secret");
}
