//! Connections whose console session or access token becomes invalid while they are open.

use std::time::Duration;

use axum::body::Body;
use axum::http::Request;
use hydrascale_net::acceptor::{Acceptor, Connection};
use serde_json::{Value, json};
use tower::ServiceExt;

use super::World;

#[tokio::test]
async fn a_connection_becomes_anonymous_when_its_console_session_ends() {
    let world = World::new().await;
    let session = create_session(&world).await;
    let signed_out = connect(&world, &session).await;
    let expiring = connect(&world, &create_session(&world).await).await;

    world.ok(&session, "DELETE /api/v1/session", json!({})).await;
    assert!(!passes_recheck(&signed_out));
    assert!(passes_recheck(&expiring));
    world.first.control.advance(Duration::from_hours(13));
    assert!(!passes_recheck(&expiring));
}

#[tokio::test]
async fn a_connection_becomes_anonymous_when_its_access_token_ends() {
    let world = World::new().await;
    let client = create_client(&world).await;
    let revoked = connect_with_token(&world, &client).await;
    let expiring = connect_with_token(&world, &create_client(&world).await).await;

    let delete = format!("DELETE /t/acme/api/v2/tailnet/-/keys/{}", text(&client["id"]));
    assert_eq!(world.status("", &delete).await, 200);
    assert!(!passes_recheck(&revoked));
    assert!(passes_recheck(&expiring));
    world.first.control.advance(Duration::from_hours(2));
    assert!(!passes_recheck(&expiring));
}

#[tokio::test]
async fn the_connections_of_sessions_and_tokens_become_anonymous_with_a_suspension() {
    let world = World::new().await;
    let of_session = connect(&world, &create_session(&world).await).await;
    let of_token = connect_with_token(&world, &create_client(&world).await).await;
    world.ok("", "PATCH /api/v1/tailnet/acme", json!({ "suspended": true })).await;
    assert!(!passes_recheck(&of_session));
    assert!(!passes_recheck(&of_token));
}

async fn create_session(world: &World) -> String {
    let link = world.ok("", "POST /t/acme/api/v1/apikey/link", json!({})).await;
    let session = world.ok(text(&link["key"]), "POST /api/v1/session", json!({})).await;
    text(&session["apiKey"]).to_owned()
}

async fn create_client(world: &World) -> Value {
    let body = json!({ "keyType": "client", "scopes": ["users:read"] });
    world.ok("", "POST /t/acme/api/v2/tailnet/-/keys", body).await
}

async fn connect_with_token(world: &World, client: &Value) -> Connection {
    let form = json!(format!("client_secret={}", text(&client["key"])));
    let answer = world.ok("remote", "POST /api/v2/oauth/token", form).await;
    connect(world, text(&answer["access_token"])).await
}

/// Returns a connection that has sent one request, and that counts for `acme`.
async fn connect(world: &World, credential: &str) -> Connection {
    let connection = Acceptor::default().admit("127.0.0.1:1".parse().unwrap()).unwrap();
    let request = Request::get("/api/v2/tailnet/-/users")
        .header("authorization", format!("Bearer {credential}"))
        .extension(connection.clone())
        .body(Body::empty())
        .unwrap();
    assert_eq!(world.remote.clone().oneshot(request).await.unwrap().status(), 200);
    assert!(passes_recheck(&connection));
    assert_eq!(connection.permit.limiter().largest_tenant(), Some((2, 1)));
    connection
}

fn passes_recheck(connection: &Connection) -> bool {
    connection.permit.limiter().recheck(true);
    connection.permit.is_authenticated()
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap()
}
