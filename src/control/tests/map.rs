//! Tests of map requests: their authorization, and the ends of streams.

use std::time::Duration;

use axum::http::{Method, StatusCode};
use hydrascale_state::Node;
use hydrascale_state::testing::op;
use hydrascale_telemetry::testing::Exports;
use hydrascale_types::ReplicaId;
use serde_json::{Value, json};

use super::super::limits;
use super::super::testing::{
    TestClient, TestFrames, TestServer, TestSession, WAIT_TIMEOUT, within,
};

/// Starts a server with a reusable auth key.
pub(super) async fn server_with_key() -> (TestServer, String) {
    let server = TestServer::start().await;
    let key = server.create_key(server.create_user("ann").await, |key| key.reusable = true).await;
    (server, key)
}

pub(super) async fn join(server: &TestServer, key: &str, seed: u8) -> (TestClient, TestSession) {
    let client = TestClient::new(seed);
    let session = client.dial(server).await;
    let request = client.register_request(json!({ "Auth": { "AuthKey": key } }));
    session.register(&request).await;
    (client, session)
}

/// Starts a server with a registered client and its session.
pub(super) async fn registered() -> (TestServer, TestClient, TestSession) {
    let (server, key) = server_with_key().await;
    let (client, session) = join(&server, &key, 1).await;
    (server, client, session)
}

/// Like [`registered`], with a new session.
pub(super) async fn reconnected() -> (TestServer, TestClient, TestSession) {
    let (server, client, _) = registered().await;
    let session = client.dial(&server).await;
    (server, client, session)
}

pub(super) fn report(client: &TestClient, edit: Value) -> Value {
    let mut request = client.map_request(json!({ "Stream": false, "OmitPeers": true }));
    request.as_object_mut().unwrap().extend(edit.as_object().unwrap().clone());
    request
}

/// Waits until the stored node satisfies `wanted`.
pub(super) async fn stored(
    server: &TestServer,
    client: &TestClient,
    wanted: impl Fn(&Node) -> bool,
) {
    let mut changes = server.cluster.subscribe();
    let is_stored =
        || server.cluster.state().node_by_node_key(&client.node_key).is_some_and(|n| wanted(n));
    let waiting = async {
        while !is_stored() {
            changes.recv().await.unwrap();
        }
    };
    tokio::time::timeout(WAIT_TIMEOUT, waiting).await.expect("the report was not stored in time");
}

/// Reads messages until one satisfies `wanted`.
async fn until(frames: &mut TestFrames, wanted: impl Fn(&Value) -> bool) -> Value {
    loop {
        let message = frames.next().await.expect("the stream has ended");
        if wanted(&message) {
            return message;
        }
    }
}

#[tokio::test]
async fn from_key_to_delta_in_both_encodings_and_across_replicas() {
    let (server, key) = server_with_key().await;
    let sibling = server.sibling().await;
    let (client, session) = join(&server, &key, 1).await;
    let mut plain = session.map(&client.map_request(json!({}))).await;
    let first = plain.next().await.unwrap();
    assert_eq!(first["Node"]["Key"], client.node_key.to_string());
    assert_eq!(first["Node"]["MachineAuthorized"], true);
    let (other, other_session) = join(&sibling, &key, 2).await;
    let added = until(&mut plain, |message| message["PeersChanged"].is_array()).await;
    assert_eq!(added["PeersChanged"][0]["Key"], other.node_key.to_string());
    let mut packed = other_session.map(&other.map_request(json!({ "Compress": "zstd" }))).await;
    let first = packed.next().await.unwrap();
    assert_eq!(first["Peers"][0]["Key"], client.node_key.to_string());
    let report = report(&client, json!({ "Endpoints": ["192.0.2.7:41641"], "EndpointTypes": [1] }));
    session.post("/machine/map", &report).await;
    let patched = until(&mut packed, |message| message.to_string().contains("192.0.2.7")).await;
    assert!(patched.get("Node").is_none(), "{patched}");
}

#[tokio::test]
async fn a_node_that_was_deleted_meanwhile_is_told_so_instead_of_an_empty_answer() {
    let (server, key) = server_with_key().await;
    let behind = server.lagging_sibling().await;
    let (client, _) = join(&behind, &key, 1).await;
    let session = client.dial(&behind).await;
    let lagging_state = behind.cluster.state();
    let node = lagging_state.node_by_node_key(&client.node_key).unwrap();
    server.cluster.ok(op::delete_node(node.id.0)).await;
    let request = client.map_request(json!({}));
    let (status, text) = session.post("/machine/map", &request).await;
    assert_eq!((status, text.as_str()), (StatusCode::NOT_FOUND, "node not found"));
}

#[tokio::test(start_paused = true)]
async fn only_the_map_request_directly_after_a_login_needs_no_barrier() {
    let (server, key) = server_with_key().await;
    let _other = server.sibling().await;
    let late = join(&server, &key, 1).await;
    tokio::time::sleep(2 * limits::LOGIN_BARRIER_AGE_MAX).await;
    let (client, session) = join(&server, &key, 2).await;
    server.log.set_behind(1);
    assert!(session.map(&client.map_request(json!({}))).await.next().await.is_some());
    for (client, session) in [(client, session), late] {
        let (status, _) = session.post("/machine/map", &client.map_request(json!({}))).await;
        assert_eq!(status, StatusCode::SERVICE_UNAVAILABLE);
    }
}

#[tokio::test]
async fn one_map_is_one_frame() {
    let (_server, client, session) = registered().await;
    let mut frames = session.map(&client.map_request(json!({ "Stream": false }))).await;
    assert!(frames.next().await.is_some());
    assert_eq!(frames.next().await, None);
}

#[tokio::test]
async fn a_newer_stream_of_the_node_ends_the_older_and_only_that() {
    let (server, client, session) = registered().await;
    let mut older = session.map(&client.map_request(json!({}))).await;
    older.next().await.unwrap();
    let second = client.dial(&server).await;
    let mut newer = second.map(&client.map_request(json!({}))).await;
    newer.next().await.unwrap();
    while older.next().await.is_some() {}
    let (status, _) = session.exchange(Method::GET, "/machine/whoami", "").await;
    assert_eq!(status, StatusCode::OK);
}

#[tokio::test]
async fn a_lost_connection_ends_the_stream_and_starts_the_grace() {
    let (server, client, session) = registered().await;
    let mut frames = session.map(&client.map_request(json!({}))).await;
    frames.next().await.unwrap();
    let mut changes = server.cluster.subscribe();
    let has = |closed: bool| {
        let state = server.cluster.state();
        state.map_streams().any(|stream| stream.closed_at.is_some() == closed)
    };
    within(async {
        while !has(false) {
            changes.recv().await.unwrap();
        }
    })
    .await;
    drop((frames, session));
    within(async {
        while !has(true) {
            // The end of a map stream is not published as a change.
            tokio::task::yield_now().await;
        }
    })
    .await;
}

#[tokio::test]
async fn a_deleted_nodes_stream_ends() {
    let (server, client, session) = registered().await;
    let mut frames = session.map(&client.map_request(json!({}))).await;
    frames.next().await.unwrap();
    server.cluster.ok(op::delete_node(1)).await;
    while frames.next().await.is_some() {}
    let (status, _) = session.post("/machine/map", &client.map_request(json!({}))).await;
    assert_eq!(status, StatusCode::NOT_FOUND);
    assert_eq!(server.acceptor.limiter.usage().authenticated, 0);
}

#[tokio::test]
async fn a_node_unknown_or_of_another_machine_is_not_found() {
    let (server, client, session) = registered().await;
    let stranger = TestClient { node_key: TestClient::node_key(7), ..client.clone() };
    let (status, _) = session.post("/machine/map", &stranger.map_request(json!({}))).await;
    assert_eq!(status, StatusCode::NOT_FOUND);
    let thief = TestClient { node_key: client.node_key, ..TestClient::new(2) };
    let session = thief.dial(&server).await;
    let (status, _) = session.post("/machine/map", &thief.map_request(json!({}))).await;
    assert_eq!(status, StatusCode::NOT_FOUND);
}

#[tokio::test]
async fn a_map_from_a_replica_that_lags_behind_a_working_leader_is_refused_and_its_client_leaves() {
    let (server, client, session) = reconnected().await;
    let _other = server.sibling().await;
    server.log.set_behind(1);
    let (status, reason) = session.post("/machine/map", &client.map_request(json!({}))).await;
    assert_eq!(status, StatusCode::SERVICE_UNAVAILABLE, "{reason}");
    // On the same session the client would ask this replica again.
    within(async { while session.send(Method::GET, "/machine/whoami", "").await.is_ok() {} }).await;
    server.log.set_available(false);
    let session = client.dial(&server).await;
    let stale = session.map(&client.map_request(json!({}))).await.next().await;
    assert!(stale.is_some(), "without a leader the existing state is served");
}

#[tokio::test]
async fn the_only_available_replica_serves_its_existing_state() {
    let (server, client, session) = reconnected().await;
    // The replica leads, but its own disk does not keep up.
    server.log.set_behind(1);
    let first = session.map(&client.map_request(json!({}))).await;
    let first = { first }.next().await.unwrap();
    assert!(first.to_string().contains("degraded"), "{first}");
    let _other = server.sibling().await;
    server.log.set_cut_off(true);
    let cut_off = session.map(&client.map_request(json!({}))).await;
    assert!({ cut_off }.next().await.is_some());
}

#[tokio::test]
async fn a_session_with_its_map_stream_and_its_changes_is_traced() {
    let exports = Exports::collect();
    let (server, client, session) = registered().await;
    let mut frames = session.map(&client.map_request(json!({}))).await;
    frames.next().await.unwrap();
    drop((frames, session));
    within(async {
        let missing = |name: &&str| !exports.names().iter().any(|found| found == name);
        while ["session", "map_stream", "request", "propose", "apply"].iter().any(missing) {
            tokio::task::yield_now().await;
        }
    })
    .await;
    assert_eq!(exports.kind_and_status("request").unwrap(), "Server ok");
    assert_eq!(exports.attribute("request", "http.response.status_code").unwrap(), "200");
    assert_eq!(exports.kind_and_status("propose").unwrap(), "Client ok");
    drop(server);
}

#[tokio::test]
async fn a_replica_without_a_leader_serves_known_nodes_with_a_warning_but_not_for_ever() {
    let (server, client, session) = reconnected().await;
    server.log.set_available(false);
    let mut frames = session.map(&client.map_request(json!({}))).await;
    let first = frames.next().await.unwrap();
    assert!(first.to_string().contains("degraded"), "{first}");
    let stranger = TestClient { node_key: TestClient::node_key(7), ..client.clone() };
    let (status, _) = session.post("/machine/map", &stranger.map_request(json!({}))).await;
    assert_eq!(status, StatusCode::SERVICE_UNAVAILABLE);
    server.log.advance(hydrascale_config::SERVE_WITHOUT_QUORUM + Duration::from_secs(1));
    let (status, _) = session.post("/machine/map", &client.map_request(json!({}))).await;
    assert_eq!(status, StatusCode::SERVICE_UNAVAILABLE);
}

#[tokio::test(start_paused = true)]
async fn without_a_leader_peers_learn_a_new_home_relay_and_nothing_else() {
    let (server, key) = server_with_key().await;
    let (viewer, viewer_session) = join(&server, &key, 1).await;
    let (mover, mover_session) = join(&server, &key, 2).await;
    let mut frames = viewer_session.map(&viewer.map_request(json!({}))).await;
    frames.next().await.unwrap();
    server.log.set_available(false);
    let too_long = hydrascale_config::SERVE_WITHOUT_QUORUM + Duration::from_secs(1);
    server.log.advance(too_long);
    let hostinfo = json!({ "Hostname": "renamed", "NetInfo": { "PreferredDERP": 907 } });
    let moved = report(&mover, json!({ "Hostinfo": hostinfo }));
    let (status, _) = mover_session.post("/machine/map", &moved).await;
    assert_eq!(status, StatusCode::OK);
    loop {
        let frame = frames.next().await.unwrap().to_string();
        assert!(!frame.contains("renamed"), "{frame}");
        if frame.contains(":907") {
            break;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_replica_that_has_not_caught_up_since_its_start_serves_no_netmap() {
    let (server, client, _) = registered().await;
    let restarted = server.sibling_without_leader();
    let session = client.dial(&restarted).await;
    let request = client.map_request(json!({}));
    let (status, reason) = session.post("/machine/map", &request).await;
    assert_eq!(status, StatusCode::SERVICE_UNAVAILABLE);
    assert!(reason.contains("has not caught up"), "{reason}");
}

#[tokio::test(start_paused = true)]
async fn a_restarted_replica_serves_for_the_rest_of_its_period() {
    let (server, client, _) = registered().await;
    let restarted = server.sibling_without_leader();
    server.log.advance(Duration::from_secs(5));
    let cluster = restarted.control.cluster();
    let later = cluster.now().saturating_add(Duration::from_mins(59));
    cluster.stale_service_period().set(Duration::from_hours(1));
    cluster.resume_outage(Duration::from_mins(59), later);
    assert_eq!(cluster.clock()(), later);
    let request = client.map_request(json!({}));
    let first = client.dial(&restarted).await.map(&request).await.next().await.unwrap();
    assert!(first.to_string().contains("degraded"), "{first}");
    tokio::time::advance(Duration::from_secs(61)).await;
    let (_, reason) = client.dial(&restarted).await.post("/machine/map", &request).await;
    assert!(reason.contains("for too long"), "{reason}");
}

#[tokio::test(start_paused = true)]
async fn a_client_whose_node_is_unknown_is_told_to_log_in_once() {
    let server = TestServer::start().await;
    let client = TestClient::new(1);
    let session = client.dial(&server).await;
    let request = client.map_request(json!({}));
    let status = async || session.post("/machine/map", &request).await.0;
    assert_eq!(status().await, StatusCode::NOT_FOUND);
    tokio::time::advance(limits::UNKNOWN_NODE_GRACE).await;
    let message = session.map(&request).await.next().await.unwrap();
    assert_eq!(message["Node"]["Expired"], true);
    assert!(message["DERPMap"].is_null(), "anyone can request this message");
    assert_eq!(status().await, StatusCode::NOT_FOUND);
}

#[tokio::test(start_paused = true)]
async fn a_draining_replica_ends_its_map_streams() {
    let (server, client, session) = registered().await;
    let mut frames = session.map(&client.map_request(json!({}))).await;
    frames.next().await.unwrap();
    let control = server.control.clone();
    let draining = tokio::spawn(async move { control.shut_down().await });
    // The timeout of the test is longer than a drain takes.
    while frames.next().await.is_some() {}
    drop((frames, session));
    draining.await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_drained_replica_ends_streams_with_their_connections_so_that_clients_go_elsewhere() {
    let (server, client, session) = registered().await;
    server.log.join(ReplicaId(2)).await.unwrap();
    let mut frames = session.map(&client.map_request(json!({}))).await;
    frames.next().await.unwrap();
    let drained = server.cluster.set_drained(server.cluster.replica_id(), true);
    drained.await.unwrap();
    tokio::time::sleep(Duration::from_secs(25)).await;
    while frames.next().await.is_some() {}
    let again = session.send(Method::GET, "/machine/whoami", "").await;
    assert!(again.is_err(), "the session is closed, too");
    let (status, _, body) = server.get("/health/ready").await;
    assert_eq!(status, StatusCode::SERVICE_UNAVAILABLE);
    let body = String::from_utf8_lossy(&body).into_owned();
    assert!(body.contains("this replica is drained; run `cluster undrain` to resume"), "{body}");
    let undrained = server.cluster.set_drained(server.cluster.replica_id(), false);
    undrained.await.unwrap();
    assert_eq!(server.get("/health/ready").await.0, StatusCode::OK);
}
