//! Tests of the reports of nodes about themselves.

use axum::http::StatusCode;
use hydrascale_proto::state::v1::command::Op;
use hydrascale_proto::state::v1::{CreateWebhook, EventKind};
use hydrascale_state::MAX_HOSTINFO_BYTES;
use hydrascale_types::DiscoKey;
use serde_json::json;

use super::super::Limit;
use super::super::limits::NODE_CHANGES_BURST;
use super::map::{join, registered, report, server_with_key, stored};

#[tokio::test]
async fn a_report_needs_no_barrier_and_only_its_node_can_send_it() {
    let (server, key) = server_with_key().await;
    let _other = server.sibling().await;
    let (client, session) = join(&server, &key, 1).await;
    let (_, of_stranger) = join(&server, &key, 2).await;
    server.log.set_behind(1);
    let request = report(&client, json!({ "Hostinfo": { "NetInfo": { "PreferredDERP": 901 } } }));
    assert_eq!(of_stranger.post("/machine/map", &request).await.0, StatusCode::NOT_FOUND);
    assert_eq!(server.cluster.paths().pending(), []);
    assert_eq!(session.post("/machine/map", &request).await.0, StatusCode::OK);
    stored(&server, &client, |node| node.home_derp.is_some_and(|home| home.0 == 901)).await;
}

#[tokio::test]
async fn a_hostinfo_that_is_too_long_takes_nothing_else_with_it() {
    let (server, client, session) = registered().await;
    let hostinfo = json!({ "Hostname": "host", "OS": "x".repeat(MAX_HOSTINFO_BYTES) });
    let request = report(
        &client,
        json!({ "Hostinfo": hostinfo, "Endpoints": ["192.0.2.9:1"], "EndpointTypes": [1] }),
    );
    session.post("/machine/map", &request).await;
    stored(&server, &client, |node| node.endpoints.len() == 1).await;
    let metrics = server.control.metrics();
    assert_eq!(metrics.limit_hits(Limit::HostinfoBytes), 1);
}

#[tokio::test]
async fn a_router_without_ip_forwarding_is_reported_to_webhooks() {
    let (server, client, session) = registered().await;
    let op = Op::CreateWebhook(CreateWebhook {
        subscriptions: vec!["categoryDeviceMisconfigurations".into()],
        ..CreateWebhook::default()
    });
    server.cluster.ok(op).await;
    let hostinfo = json!({ "RoutableIPs": ["10.0.0.0/8"] });
    let fields = json!({ "Hostinfo": hostinfo, "DebugFlags": ["warn-ip-forwarding-off"] });
    session.post("/machine/map", &report(&client, fields)).await;
    stored(&server, &client, |node| node.hostinfo.routable_ips.len() == 1).await;
    let state = server.cluster.state();
    let kinds: Vec<_> = state.webhooks().queue(1).map(|event| event.kind()).collect();
    assert_eq!(kinds, [EventKind::SubnetForwardingOff]);
}

#[tokio::test]
async fn a_forwarding_warning_that_ends_before_it_is_stored_does_not_stay() {
    let (server, client, session) = registered().await;
    server.log.set_available(false);
    for flags in [json!(["warn-ip-forwarding-off"]), json!([])] {
        let fields = json!({ "Hostinfo": { "RoutableIPs": ["10.0.0.0/8"] }, "DebugFlags": flags });
        assert_eq!(session.post("/machine/map", &report(&client, fields)).await.0, StatusCode::OK);
    }
    assert_eq!(server.cluster.pending_reports().last().unwrap().ip_forwarding_off, Some(false));
}

#[tokio::test]
async fn a_report_is_stored_and_answered_with_nothing() {
    let (server, client, session) = registered().await;
    let disco = DiscoKey::from_bytes([5; 32]);
    let request = report(
        &client,
        json!({
            "DiscoKey": disco,
            "Endpoints": ["192.0.2.7:41641", "nonsense", "[2001:db8::1]:41641"],
            "EndpointTypes": [1, 0, 2],
            // Spelling of the official Rust client.
            "HostInfo": { "Os": "linux", "NetInfo": { "PreferredDerp": 901 } },
        }),
    );
    let answer = session.post("/machine/map", &request).await;
    assert_eq!(answer, (StatusCode::OK, String::new()));
    stored(&server, &client, |node| {
        let kinds: Vec<u8> = node.endpoints.iter().map(|endpoint| endpoint.kind).collect();
        node.disco_key == Some(disco)
            && kinds == [1, 2]
            && node.home_derp.is_some_and(|region| region.0 == 901)
    })
    .await;
    // A report without endpoints removes them; a streaming request after it changes nothing.
    session.post("/machine/map", &report(&client, json!({}))).await;
    stored(&server, &client, |node| node.endpoints.is_empty()).await;
    let index = server.cluster.applied_index();
    let late = json!({ "Endpoints": ["192.0.2.9:1"], "Stream": false, "OmitPeers": false });
    session.map(&client.map_request(late)).await.next().await.unwrap();
    assert_eq!(server.cluster.applied_index(), index);
}

#[tokio::test]
async fn a_streaming_request_alone_reports_what_it_knows() {
    let (server, client, session) = registered().await;
    let request = client.map_request(json!({
        "DiscoKey": DiscoKey::default(),
        "Endpoints": ["192.0.2.7:41641"],
    }));
    let _frames = session.map(&request).await;
    stored(&server, &client, |node| node.endpoints.len() == 1).await;
    assert_eq!(server.cluster.state().node_by_node_key(&client.node_key).unwrap().disco_key, None);
}

#[tokio::test]
async fn a_node_that_changes_its_description_without_end_is_told_to_wait() {
    let (server, client, session) = registered().await;
    for number in 0..4 * NODE_CHANGES_BURST {
        let hostinfo = json!({ "Hostinfo": { "OS": number.to_string() } });
        session.post("/machine/map", &report(&client, hostinfo)).await;
    }
    let refused = server.control.metrics().limit_hits(Limit::NodeChanges);
    assert!((1..=u64::from(3 * NODE_CHANGES_BURST)).contains(&refused), "{refused}");
}
