//! One request on REST v1, API v2 and gRPC.

use std::time::Duration;

use super::*;
use crate::limits::REQUESTS_MAX;

async fn post_as(routes: &Router, key: &str, path: &str, body: impl Into<Body>) -> Response {
    let request = Request::post(path).header("authorization", format!("Bearer {key}"));
    routes.clone().oneshot(request.body(body.into()).unwrap()).await.unwrap()
}

/// Approves a route on each API, checks that all refuse it alike, and returns the two codes.
async fn refusal(routes: &Router, key: &str, node: u64, route: &str) -> (u16, Code) {
    let body = json!({"nodeId": node, "routes": [route]}).to_string();
    let method = descriptor().methods().find(|method| method.name() == "SetApprovedRoutes");
    let message = wire::encode(method.unwrap().input(), body.as_bytes()).unwrap();
    let grpc = post_as(routes, key, &format!("/{SERVICE}/SetApprovedRoutes"), message).await;
    let v1 =
        post_as(routes, key, &format!("/api/v1/node/{node}/approve_routes"), body.clone()).await;
    let v2 = post_as(routes, key, &format!("/api/v2/device/{node}/routes"), body).await;
    let status = v1.status().as_u16();
    assert_eq!(v2.status(), status);
    for response in [&v1, &v2, &grpc] {
        assert_eq!(response.headers().contains_key(RETRY_AFTER), matches!(status, 429 | 503));
    }
    let v1 = json_of(v1).await;
    let v2 = json_of(v2).await;
    let grpc = Status::from_header_map(grpc.headers()).unwrap();
    assert_eq!(v1["detail"], grpc.message());
    match status {
        400 => {
            assert_eq!(v1["errors"][0]["location"], "body.routes");
            assert_eq!(v2["message"], format!("body.routes: {}", grpc.message()));
            assert_eq!(grpc.metadata().get("invalid-field").unwrap(), "routes");
        }
        // API v2 calls a node a device.
        404 => {}
        _ => assert_eq!(v2["message"], grpc.message()),
    }
    (status, grpc.code())
}

async fn json_of(response: Response) -> Value {
    serde_json::from_slice(&to_bytes(response.into_body(), usize::MAX).await.unwrap()).unwrap()
}

#[tokio::test]
async fn all_apis_refuse_a_request_alike() {
    let mut tailnet = TestTailnet::new().await;
    tailnet.node("ann", "web", &[]).await;
    let key = tailnet.api_key(1, None).await;
    let expiration = tailnet.after(Duration::from_secs(60));
    let reader = json!({"scopes": ["all:read"], "expiration": expiration});
    let reader = tailnet.ok("POST", "/apikey", reader).await;
    let reader = reader["apiKey"].as_str().unwrap();
    let rest = tailnet.router(Access::ApiKey);
    let routes = router(rest.clone(), &GrpcMetrics::default()).merge(rest);
    let valid = "10.0.0.0/8";
    let huge = "x".repeat(300_000);
    for (key, node, route, expected) in [
        (key.as_str(), 1, "x", (400, Code::InvalidArgument)),
        ("x", 1, valid, (401, Code::Unauthenticated)),
        (reader, 1, valid, (403, Code::PermissionDenied)),
        (key.as_str(), 2, valid, (404, Code::NotFound)),
        (key.as_str(), 1, huge.as_str(), (413, Code::ResourceExhausted)),
    ] {
        assert_eq!(refusal(&routes, key, node, route).await, expected);
    }
    let mut unread = Vec::new();
    for _ in 0..REQUESTS_MAX {
        unread.push(post_as(&routes, &key, "/api/v1/node/1/debug/ping", "").await);
    }
    assert_eq!(refusal(&routes, &key, 1, valid).await, (429, Code::ResourceExhausted));
    drop(unread);
    tailnet.control.set_available(false);
    assert_eq!(refusal(&routes, &key, 1, valid).await, (503, Code::Unavailable));
}
