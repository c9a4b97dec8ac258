//! Devices and users.

use std::time::Duration;

use serde_json::{Value, json};

use super::requests::Api;

#[tokio::test]
async fn filters_need_all_items_of_a_list_and_any_other_value() {
    let api = Api::new().await;
    for (query, expected) in [
        ("fields=all", json!(["1", "2"])),
        ("tags=tag:a&tags=tag:b", json!(["2"])),
        ("tags=tag:a&tags=tag:c", json!([])),
        ("user=alice&user=carol&isEphemeral=false", json!(["1"])),
        ("hostname=", json!([])),
    ] {
        let list = api.ok(&format!("GET devices?{query}")).await;
        let devices = list["devices"].as_array().unwrap().iter();
        let ids: Value = devices.map(|device| device["nodeId"].clone()).collect();
        assert_eq!(ids, expected, "{query}");
    }
}

#[tokio::test]
async fn changes_are_read_back() {
    let api = Api::new().await;
    let in_days = |days: u64| json!(api.0.after(Duration::from_secs(days * 86_400)));
    for (change, field, expected) in [
        (r#"name {"name":"Other"}"#, "name", json!("other")),
        (r#"name {"name":""}"#, "name", json!("laptop")),
        (r#"tags {"tags":null}"#, "user", json!("alice")),
        (r#"key {"keyExpiryDisabled":false}"#, "expires", in_days(180)),
        ("expire", "expires", in_days(0)),
        (r#"key {"keyExpiryDisabled":false}"#, "expires", in_days(0)),
    ] {
        api.ok(&format!("POST /device/1/{change}")).await;
        assert_eq!(api.ok("GET /device/1").await[field], expected, "{change}");
    }
    for (change, field, expected) in [
        (r#"role {"role":"auditor"}"#, "role", "auditor"),
        ("suspend", "status", "suspended"),
        ("restore", "status", "active"),
    ] {
        api.ok(&format!("POST /users/2/{change}")).await;
        assert_eq!(api.ok("GET /users/2").await[field], expected);
    }
    api.ok("POST /users/2/delete").await;
    assert_eq!(api.send("GET /users/2", &[]).await.0, 404);
}

#[tokio::test]
async fn setting_an_attribute_returns_all_attributes() {
    let api = Api::new().await;
    let set = api.ok(r#"POST /device/1/attributes/custom:Tier {"value":"Prod"}"#).await;
    assert_eq!(set["attributes"]["custom:Tier"], "Prod");
    assert_eq!(set, api.ok("GET /device/1/attributes").await);
}

#[tokio::test]
async fn routes_are_read_back_as_written_and_one_exit_route_approves_both() {
    let api = Api::new().await;
    for routes in [
        json!(["192.168.0.0/24", "10.0.0.1/8", "FD00:0::/64", "10.0.0.1/8"]),
        json!([]),
        json!(["0.0.0.0/0", "::/0"]),
        json!(["0.0.0.0/0"]),
    ] {
        let set = format!("POST /device/1/routes {}", json!({ "routes": routes }));
        for line in [&set, "GET /device/1/routes", "GET /device/1?fields=all"] {
            assert_eq!(api.ok(line).await["enabledRoutes"], routes, "{line}");
        }
    }
    let node = api.0.ok("GET", "/node/1", json!({})).await;
    assert_eq!(node["node"]["approvedRoutes"], json!(["0.0.0.0/0", "::/0"]));
}

#[tokio::test]
async fn a_caller_cannot_grant_or_take_a_stronger_role() {
    let api = Api::new().await;
    api.ok(r#"POST /users/2/role {"role":"admin"}"#).await;
    let body = json!({"scopes": ["users"], "expiration": "2030-01-01T00:00:00Z"});
    let key = api.0.ok("POST", "/apikey/scoped", body).await;
    let bearer = format!("Bearer {}", key["apiKey"].as_str().unwrap());
    for (line, expected) in [
        (r#"POST /users/1/role {"role":"admin"}"#, 403),
        (r#"POST /users/2/role {"role":"member"}"#, 403),
        ("POST /users/+2/suspend", 403),
        ("POST /users/2/delete", 403),
        ("POST /users/1/suspend", 200),
    ] {
        let (status, ..) = api.send(line, &[("authorization", &bearer)]).await;
        assert_eq!(status, expected, "{line}");
    }
}
