//! Limits that result in status 429.

use axum::body::Body;
use axum::http::Request;
use axum::response::Response;
use http_body_util::BodyExt;
use hydrascale_proto::state::v1::RegisterNode;
use tower::ServiceExt;

use crate::limits::{EXPENSIVE_MAX, REQUESTS_MAX};
use crate::state::Access;
use crate::testing::TestTailnet;

/// Returns a function that sends a GET with a key and leaves the body of the response unread.
fn client(tailnet: &TestTailnet) -> impl AsyncFn(&str, &str) -> Response {
    let router = tailnet.router(Access::ApiKey);
    async move |path, key| {
        let request = Request::get(format!("/api/v1{path}"))
            .header("authorization", format!("Bearer {key}"))
            .body(Body::empty())
            .unwrap();
        router.clone().oneshot(request).await.unwrap()
    }
}

#[tokio::test(start_paused = true)]
async fn a_caller_with_too_many_unfinished_requests_is_refused_alone() {
    let tailnet = TestTailnet::new().await;
    let (key, other) = (tailnet.api_key(1, None).await, tailnet.api_key(2, None).await);
    let get = client(&tailnet);
    for (path, limit) in [("/node", REQUESTS_MAX), ("/audit", EXPENSIVE_MAX)] {
        let mut unread = Vec::new();
        for _ in 0..limit {
            unread.push(get(path, &key).await);
        }
        assert!(unread.iter().all(|response| response.status() == 200));
        let refused = get(path, &key).await;
        assert_eq!(refused.status(), 429);
        assert!(refused.headers().contains_key("retry-after"));
        assert_eq!(get(path, &other).await.status(), 200);
        unread.pop();
        assert_eq!(get(path, &key).await.status(), 200);
    }
}

#[tokio::test(start_paused = true)]
async fn only_a_long_selection_of_nodes_is_an_expensive_request() {
    let tailnet = TestTailnet::new().await;
    tailnet.user("alice").await;
    for number in 1..=251_u16 {
        let node = RegisterNode {
            machine_key: number.to_be_bytes().repeat(16).into(),
            node_key: (!number).to_be_bytes().repeat(16).into(),
            hostinfo_json: format!(r#"{{"Hostname": "host{number}"}}"#).into(),
            entropy: number.into(),
            ..tailnet.registration(1, &[]).await
        };
        tailnet.propose(node).await;
    }
    let key = tailnet.api_key(1, None).await;
    let get = client(&tailnet);
    let mut unread = Vec::new();
    for _ in 0..EXPENSIVE_MAX {
        unread.push(get("/audit", &key).await);
    }
    for (query, status) in
        [("routes=true&counts=true", 200), ("name=host7", 200), ("user=alice", 429)]
    {
        assert_eq!(get(&format!("/node?{query}"), &key).await.status(), status, "{query}");
    }
    unread.pop();
    assert_eq!(get("/node?user=alice", &key).await.status(), 200);
}

#[tokio::test(start_paused = true)]
async fn a_response_that_waits_in_the_send_queue_still_counts() {
    let tailnet = TestTailnet::new().await;
    let key = tailnet.api_key(1, None).await;
    let get = client(&tailnet);
    let mut queued = Vec::new();
    for _ in 0..REQUESTS_MAX {
        let mut body = get("/user", &key).await.into_body();
        queued.push(body.frame().await.unwrap().unwrap());
    }
    assert_eq!(get("/user", &key).await.status(), 429);
    queued.pop();
    assert_eq!(get("/user", &key).await.status(), 200);
}

#[tokio::test]
async fn guesses_are_limited_and_do_not_lock_out_the_guessed_key() {
    let tailnet = TestTailnet::new().await;
    let key = tailnet.api_key(1, None).await;
    let guess = format!("{}f", &key[..key.len() - 1]);
    let get = client(&tailnet);
    let mut statuses = Vec::new();
    for _ in 0..500 {
        statuses.push(get("/health", &guess).await.status().as_u16());
        assert_eq!(get("/health", &key).await.status(), 200);
    }
    assert!(statuses[0] == 401 && statuses.contains(&429));
}

#[tokio::test(start_paused = true)]
async fn a_key_with_too_many_unfinished_requests_can_still_revoke_itself() {
    let tailnet = TestTailnet::new().await;
    let key = tailnet.api_key(1, None).await;
    let router = tailnet.router(Access::ApiKey);
    let send = async |method: &str, path: &str, body: &'static str| {
        let request = Request::builder()
            .method(method)
            .uri(format!("/api/v1{path}"))
            .header("authorization", format!("Bearer {key}"))
            .body(Body::from(body))
            .unwrap();
        router.clone().oneshot(request).await.unwrap()
    };
    let mut unread = Vec::new();
    for _ in 0..REQUESTS_MAX {
        unread.push(send("GET", "/user", "").await);
    }
    assert_eq!(send("GET", "/user", "").await.status(), 429);
    assert_eq!(send("POST", "/apikey/expire", r#"{"id":"1"}"#).await.status(), 200);
    assert_eq!(send("GET", "/user", "").await.status(), 401);
}
