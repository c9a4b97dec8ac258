//! Tests of API v2 on one in-memory replica.

mod devices;
mod refusals;
mod requests;
mod services;
mod tailnet;

use hydrascale_api_types::{Method, V2};
use serde_json::{Value, json};

use self::requests::Api;
use crate::Access;
use crate::routes::SERVED;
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
        (local, "GET", "/tailnet/-/oauth-apps", 501),
        (local, "GET", "/tailnet/-/services/svc:web/devices", 404),
    ] {
        let path = format!("/api/v2{path}");
        let (response, body) = tailnet.send(access, method, &path, &[], None).await;
        assert_eq!(response.status(), status, "{path}");
        assert_eq!(response.headers()["content-type"], "application/json");
        let message = body["message"].as_str().unwrap();
        assert_eq!(body, json!({"message": message, "status": status}));
    }
}

/// Returns true if a value contains null, except as the result of a client's network test.
fn has_null(value: &Value) -> bool {
    match value {
        Value::Null => true,
        Value::Array(items) => items.iter().any(has_null),
        Value::Object(members) => {
            members.iter().any(|(name, value)| name != "clientSupports" && has_null(value))
        }
        Value::Bool(_) | Value::Number(_) | Value::String(_) => false,
    }
}

#[tokio::test]
async fn no_list_is_null() {
    let api = Api::new().await;
    api.0.log_stream("default").await;
    for line in [
        r#"POST keys {"keyType":"client","scopes":["dns"],"capabilities":{"devices":{"create":{"tags":null}}}}"#,
        r#"POST webhooks {"endpointUrl":"https://chat.example","subscriptions":["nodeCreated"]}"#,
        r#"POST dns/configuration {"nameservers":null,"splitDNS":{"a.test":[]},"searchPaths":null}"#,
        r#"POST /device/1/routes {"routes":null}"#,
        r#"PUT services/svc:web {"addrs":null,"ports":null,"tags":null,"annotations":null}"#,
    ] {
        let body = api.ok(line).await;
        assert!(!has_null(&body), "{line}: {body}");
    }
    let reads = SERVED.iter().filter(|route| route.prefix == V2);
    for route in reads.filter(|route| route.method == Method::Get) {
        let path = route
            .path
            .replace("{tailnet}", "-")
            .replace("{type}", "configuration")
            .replace("{id}", "1")
            .replace("{name}", "svc:web")
            .replace("{organization}", "-");
        let body = api.ok(&format!("GET {path}?fields=all")).await;
        assert!(!has_null(&body), "{path}: {body}");
    }
}
