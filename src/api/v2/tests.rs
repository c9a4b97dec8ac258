//! Tests of API v2 on one in-memory replica.

mod devices;
mod refusals;
mod requests;
mod tailnet;

use serde_json::json;

use crate::Access;
use crate::testing::TestTailnet;

#[tokio::test]
async fn every_error_has_the_body_of_tailscale() {
    let tailnet = TestTailnet::new().await;
    let local = Access::LocalTrust;
    for (access, method, path, status) in [
        (Access::ApiKey, "GET", "/tailnet/-/vip-services", 401),
        (local, "GET", "/tailnet/other/vip-services", 404),
        (local, "GET", "/tailnet/%ff/vip-services", 400),
        (local, "POST", "/tailnet/-/vip-services", 405),
        (local, "GET", "/unknown", 404),
        (local, "PATCH", "/tailnet/-/contacts/support", 501),
    ] {
        let path = format!("/api/v2{path}");
        let (response, body) = tailnet.send(access, method, &path, &[], None).await;
        assert_eq!(response.status(), status, "{path}");
        assert_eq!(response.headers()["content-type"], "application/json");
        let message = body["message"].as_str().unwrap();
        assert_eq!(body, json!({"message": message, "status": status}));
    }
}
