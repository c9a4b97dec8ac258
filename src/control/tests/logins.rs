//! Tests of interactive logins.

use std::time::Duration;

use axum::http::StatusCode;
use hydrascale_cluster::AuditEvent;
use hydrascale_proto::state::v1 as pb;
use hydrascale_state::testing::op;
use serde_json::json;

use super::super::limits;
use super::super::metrics::Limit;
use super::super::testing::{SERVER_URL, TestClient, TestServer, within};
#[tokio::test]
async fn a_login_begun_here_and_approved_elsewhere_wakes_the_waiting_client() {
    let server = TestServer::start().await;
    let sibling = server.sibling().await;
    let user = server.create_user("ann").await;
    let client = TestClient::new(1);
    let session = client.dial(&server).await;
    let begun = session.register(&client.register_request(json!({}))).await;
    let url = begun["AuthURL"].as_str().unwrap();
    assert!(url.starts_with(&format!("{SERVER_URL}/register/hskey-authreq-")), "{url}");
    assert_eq!(begun["MachineAuthorized"], false);
    let followup = client.register_request(json!({ "Followup": url }));
    // The client waits at another replica than the one that started the login.
    let waiting = client.dial(&sibling).await;
    let (response, ()) = tokio::join!(waiting.register(&followup), server.approve(url, user));
    assert_eq!((&response["MachineAuthorized"], &response["AuthURL"]), (&json!(true), &json!("")));
    // A client that missed the answer repeats its request.
    let again = session.register(&followup).await;
    assert_eq!(again["MachineAuthorized"], true);
}

#[tokio::test]
async fn a_client_that_waits_at_a_replica_that_is_behind_begins_no_second_login() {
    let server = TestServer::start().await;
    let behind = server.lagging_sibling().await;
    let user = server.create_user("ann").await;
    let client = TestClient::new(1);
    let session = client.dial(&server).await;
    let begun = session.register(&client.register_request(json!({}))).await;
    let url = begun["AuthURL"].as_str().unwrap();
    let followup = client.register_request(json!({ "Followup": url }));
    let waiting = client.dial(&behind).await;
    let mut response = std::pin::pin!(waiting.register(&followup));
    let mut changes = behind.cluster.subscribe();
    tokio::select! {
        answer = &mut response => panic!("answered before the decision: {answer}"),
        learnt = within(changes.recv()) => learnt.unwrap(),
    };
    let logins = server.cluster.state().pending_logins().count();
    assert_eq!(logins, 1);
    server.approve(url, user).await;
    behind.cluster.linearizable().await.unwrap();
    assert_eq!(response.await["MachineAuthorized"], true);
}

#[tokio::test(start_paused = true)]
async fn a_client_that_waits_at_a_replica_that_is_cut_off_is_sent_elsewhere() {
    let server = TestServer::start().await;
    let client = TestClient::new(1);
    let session = client.dial(&server).await;
    let begun = session.register(&client.register_request(json!({}))).await;
    let followup = client.register_request(json!({ "Followup": begun["AuthURL"] }));
    let cut_off = async {
        server.log.set_available(false);
        server.log.set_cut_off(true);
        server.log.advance(Duration::from_secs(31));
    };
    let waiting = session.post("/machine/register", &followup);
    let ((status, _), ()) = tokio::join!(waiting, cut_off);
    assert_eq!(status, StatusCode::SERVICE_UNAVAILABLE);
}

#[tokio::test(start_paused = true)]
async fn a_client_that_restarted_while_its_node_was_deleted_needs_no_login_after_a_restore() {
    let server = TestServer::start().await;
    let user = server.create_user("ann").await;
    let client = TestClient::new(1);
    let session = client.dial(&server).await;
    let first = session.register(&client.register_request(json!({}))).await;
    server.approve(first["AuthURL"].as_str().unwrap(), user).await;
    let event = AuditEvent {
        actor: "root".to_owned(),
        source: None,
        action: "node.delete".to_owned(),
        target: String::new(),
    };
    server.cluster.propose_for(pb::Caller::default(), op::delete_node(1), &event).await.unwrap();

    let begun = session.register(&client.register_request(json!({}))).await;
    let followup = client.register_request(json!({ "Followup": begun["AuthURL"] }));
    let mut response = std::pin::pin!(session.register(&followup));
    assert!(tokio::time::timeout(Duration::from_secs(1), &mut response).await.is_err());
    let changes = server.cluster.state().deleted_nodes().map(|deleted| deleted.change).collect();
    let undo = pb::Undo { changes, policy_references: None };
    server.cluster.propose_for(pb::Caller::default(), undo.into(), &event).await.unwrap();
    assert_eq!(response.await["MachineAuthorized"], true);
}

#[tokio::test]
async fn a_rejected_login_is_told_so_and_an_unknown_one_gets_a_new_url() {
    let server = TestServer::start().await;
    let client = TestClient::new(1);
    let session = client.dial(&server).await;
    let begun = session.register(&client.register_request(json!({}))).await;
    let url = begun["AuthURL"].as_str().unwrap();
    let auth_id = url.rsplit_once('/').unwrap().1.to_owned();
    let page = async || {
        let (status, _, body) = server.get(&format!("/register/{auth_id}")).await;
        (status.as_u16(), String::from_utf8_lossy(&body).into_owned())
    };
    let command = format!("hydrascale auth register --auth-id {auth_id} --user USERNAME");
    assert!(page().await.1.contains(&command));

    server.cluster.ok(pb::RejectLogin { auth_id: auth_id.clone() }).await;
    let response = session.register(&client.register_request(json!({ "Followup": url }))).await;
    assert!(response["Error"].as_str().unwrap().contains("rejected"), "{response}");
    assert_eq!(server.cluster.state().pending_logins().count(), 1);
    let (status, text) = page().await;
    assert!(status == 410 && text.contains("rejected") && !text.contains(&command), "{text}");

    let unknown = format!("{SERVER_URL}/register/hskey-authreq-{}", "0".repeat(24));
    let response = session.register(&client.register_request(json!({ "Followup": unknown }))).await;
    let new = response["AuthURL"].as_str().unwrap();
    assert!(!new.is_empty() && new != unknown, "{response}");
}

#[tokio::test]
async fn a_login_whose_time_is_up_gives_the_waiting_client_a_new_url() {
    let server = TestServer::start().await;
    let client = TestClient::new(1);
    let session = client.dial(&server).await;
    let begun = session.register(&client.register_request(json!({}))).await;
    let url = begun["AuthURL"].as_str().unwrap();
    let followup = client.register_request(json!({ "Followup": url }));
    let expire = async {
        server.log.advance(Duration::from_secs(901));
        server.cluster.ok(op::tick()).await;
    };
    let (response, ()) = tokio::join!(session.register(&followup), expire);
    let new = response["AuthURL"].as_str().unwrap();
    assert!(!new.is_empty() && new != url, "{response}");
}

#[tokio::test]
async fn a_login_of_another_node_cannot_be_followed() {
    let server = TestServer::start().await;
    let user = server.create_user("ann").await;
    let (client, thief) = (TestClient::new(1), TestClient::new(2));
    let begun = client.dial(&server).await.register(&client.register_request(json!({}))).await;
    let url = begun["AuthURL"].as_str().unwrap();
    server.approve(url, user).await;
    let session = thief.dial(&server).await;
    let response = session.register(&thief.register_request(json!({ "Followup": url }))).await;
    assert_eq!(response["MachineAuthorized"], false);
    assert_ne!(response["AuthURL"], url);
}

#[tokio::test]
async fn logins_beyond_the_rate_are_told_to_come_back() {
    let server = TestServer::start().await;
    let client = TestClient::new(1);
    let session = client.dial(&server).await;
    let request = client.register_request(json!({}));
    let mut last = StatusCode::OK;
    for _ in 0..limits::LOGINS_BURST * 2 {
        last = within(session.post("/machine/register", &request)).await.0;
        if last != StatusCode::OK {
            break;
        }
    }
    assert_eq!(last, StatusCode::TOO_MANY_REQUESTS);
    // All of them come from one address.
    assert!(server.control.metrics().limit_hits(Limit::SourceLogins) > 0);
}

#[tokio::test]
async fn a_login_starts_in_one_round_but_not_for_a_node_that_was_just_admitted_elsewhere() {
    let server = TestServer::start().await;
    let behind = server.lagging_sibling().await;
    let user = server.create_user("ann").await;
    let client = TestClient::new(1);
    let session = client.dial(&behind).await;
    let request = client.register_request(json!({}));
    server.log.take_rounds();
    let begun = session.register(&request).await;
    assert_eq!(server.log.take_rounds(), 1);

    server.approve(begun["AuthURL"].as_str().unwrap(), user).await;
    assert_eq!(session.register(&request).await["MachineAuthorized"], true);
    assert_eq!(server.cluster.state().pending_logins().count(), 1);
}
