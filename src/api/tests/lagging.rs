//! Credentials at a replica that has missed the latest changes.

use axum::Router;
use axum::body::Body;
use axum::http::Request;
use futures::future::join_all;
use hydrascale_proto::state::v1::ExpireApiKey;
use hydrascale_state::testing::{auth_key, op};
use serde_json::{Value, json};
use tower::ServiceExt;

use crate::Access;
use crate::testing::TestTailnet;

#[tokio::test]
async fn a_join_does_not_make_an_additional_tailnet_replicate_its_policy_twice() {
    let leader = TestTailnet::new().await;
    let acme = leader.cluster.create_tailnet("acme").await;
    let user = acme.ok(op::create_user("ann")).await.id;
    acme.ok(auth_key("ann", user)).await;
    let mut replica = leader.lagging().await;
    replica.cluster = replica.cluster.open(acme.state().id()).unwrap();
    acme.ok(op::register(1, "ann")).await;
    let before = acme.applied_index();
    replica.ok("PUT", "/policy", json!({"policy": "{}"})).await;
    assert_eq!(acme.applied_index() - before, 1);
}

#[tokio::test]
async fn a_key_works_and_stops_working_at_once() {
    let leader = TestTailnet::new().await;
    let replica = leader.lagging().await;
    let key = leader.api_key(1, None).await;
    assert_eq!(create_user(&replica, &key, 1).await, 200);
    leader.control.take_rounds();
    assert_eq!(create_user(&replica, &key, 2).await, 200);
    assert_eq!(leader.control.take_rounds(), 1);
    leader.propose(ExpireApiKey { key_id: 1 }).await;
    assert_eq!(create_user(&replica, &key, 3).await, 401);
}

#[tokio::test(start_paused = true)]
async fn concurrent_writers_share_one_round() {
    let leader = TestTailnet::new().await;
    let key = leader.api_key(1, None).await;
    let replica = leader.lagging().await;
    // Only for a short list does `join_all` start every future before it yields.
    let write = |number| create_user(&replica, &key, number);
    let writers = join_all((0..8).map(|group| join_all((8 * group..8 * group + 8).map(write))));
    assert_eq!(tokio::task::unconstrained(writers).await.concat(), [200; 64]);
    assert_eq!(leader.control.take_rounds(), 1);
}

#[tokio::test]
async fn a_token_takes_one_round_and_needs_the_current_secret() {
    let leader = TestTailnet::new().await;
    let replica = leader.lagging().await;
    let body = json!({"keyType": "client", "scopes": ["dns"]});
    let client = leader.ok("POST", "/api/v2/tailnet/-/keys", body).await;
    assert_eq!(request_token(&replica, &client).await, 200);

    assert_eq!(request_token(&leader, &client).await, 200);
    leader.control.take_rounds();
    assert_eq!(request_token(&replica, &client).await, 200);
    assert_eq!(leader.control.take_rounds(), 1);

    let rotate = format!("/oauth-client/{}/rotate", client["id"].as_str().unwrap());
    leader.ok("POST", &rotate, json!({})).await;
    assert_eq!(request_token(&replica, &client).await, 401);
    assert_eq!(leader.cluster.state().oauth_tokens().count(), 0);
}

#[tokio::test]
async fn a_token_request_that_is_attempted_twice_counts_once_towards_the_rate_limit() {
    let leader = TestTailnet::new().await;
    let body = json!({"keyType": "client", "scopes": ["dns"]});
    let client = leader.ok("POST", "/api/v2/tailnet/-/keys", body).await;
    let path = format!("/api/v2/tailnet/-/keys/{}", client["id"].as_str().unwrap());
    let replica = leader.lagging().await;
    let router = replica.router(Access::ApiKey);
    for number in 0..300 {
        let body =
            json!({"keyType": "client", "scopes": ["dns"], "description": format!("v{number}")});
        leader.ok("PUT", &path, body).await;
        assert_eq!(send_token_request(router.clone(), &client).await, 200, "request {number}");
        assert_eq!(leader.control.take_rounds(), 2);
    }
}

async fn create_user(replica: &TestTailnet, key: &str, number: u32) -> u16 {
    let bearer = format!("Bearer {key}");
    let headers = [("authorization", bearer.as_str())];
    let body = Some(json!({"name": format!("user{number}")}));
    replica.send(Access::ApiKey, "POST", "/user", &headers, body).await.0.status().as_u16()
}

async fn request_token(replica: &TestTailnet, client: &Value) -> u16 {
    send_token_request(replica.router(Access::ApiKey), client).await
}

async fn send_token_request(router: Router, client: &Value) -> u16 {
    let request = Request::post("/api/v2/oauth/token")
        .header("content-type", "application/x-www-form-urlencoded")
        .body(Body::from(format!("client_secret={}", client["key"].as_str().unwrap())));
    router.oneshot(request.unwrap()).await.unwrap().status().as_u16()
}
