//! Tests that messages avoid everything that clients handle wrongly.

use std::time::Duration;

use hydrascale_proto::state::v1 as pb;
use hydrascale_state::testing::{endpoints, key, op};
use hydrascale_types::tailcfg::MapResponse;
use hydrascale_types::{NodeId, RegionId, UserId};

use crate::testing::client::Client;
use crate::testing::{Netmaps, frames_for, full_map};
use crate::{Delta, DeltaFrames, Encoding, encode, user_profile};

const FIRST: NodeId = NodeId(1);
const SECOND: NodeId = NodeId(2);

/// Creates a replica and some online nodes of alice.
fn tailnet(nodes: u8) -> Netmaps {
    let mut net = Netmaps::new();
    net.start_replica(1);
    for device in 1..=nodes {
        let id = net.join(device, device + 10, "alice").unwrap();
        net.connect(id, 1);
    }
    net.take_delta();
    net
}

fn message_for(net: &Netmaps, delta: &Delta, viewer: NodeId) -> Option<MapResponse> {
    let viewer = delta.netmap_input().state.node(viewer)?;
    delta.message(&net.config, viewer, &delta.plan(viewer.id))
}

fn frame(net: &Netmaps, delta: &Delta, viewer: NodeId, encoding: Encoding) -> bytes::Bytes {
    match frames_for(net, delta, viewer, encoding) {
        DeltaFrames::Frames(frame) => frame,
        other @ (DeltaFrames::Empty | DeltaFrames::Pieces(_) | DeltaFrames::FullMap(_)) => {
            panic!("expected a frame, got {other:?}")
        }
    }
}

fn full(net: &Netmaps, viewer: NodeId) -> MapResponse {
    full_map(&net.netmap_input(), &net.config, viewer, net.now, Encoding::Raw)
}

#[test]
fn a_node_is_never_among_its_own_peers() {
    let mut net = tailnet(2);
    net.rename(SECOND, "renamed");
    let delta = net.take_delta();
    let mut client = Client::default();
    client.take(full(&net, SECOND));
    client.take_frames(&frame(&net, &delta, SECOND, Encoding::Raw));
    assert_eq!(client.peers.keys().collect::<Vec<_>>(), [&FIRST]);
    assert_eq!(client.node.unwrap().name, "renamed.net.example.com.");
}

/// Clients discard all patches of a message that patches their own node, and ignore endpoints in a
/// patch with a home region.
#[test]
fn of_many_nodes_that_move_each_is_told_of_all_but_itself() {
    let nodes = 70;
    let mut net = tailnet(nodes);
    let viewer = NodeId(40);
    let mut client = Client::default();
    client.take(full(&net, viewer));
    for id in 1..=u64::from(nodes) {
        let update = pb::UpdateNode {
            endpoints: Some(endpoints(&["192.0.2.1:1"])),
            home_derp: Some(901),
            ..Default::default()
        };
        net.update(NodeId(id), update);
    }
    let delta = net.take_delta();
    client.take_frames(&frame(&net, &delta, viewer, Encoding::Raw));
    assert_eq!(client.peers.len(), 69);
    for peer in client.peers.values() {
        let at = peer.endpoints.as_deref().unwrap_or_default();
        assert_eq!((peer.home_derp, at.len()), (RegionId(901), 1), "{}", peer.id);
    }
}

#[test]
fn a_disco_key_that_comes_with_going_offline_is_not_lost() {
    let mut net = tailnet(2);
    net.disconnect(SECOND);
    net.tick_after(10_000);
    // This map already contains the time at which the node went offline.
    let mut client = Client::default();
    client.take(full(&net, FIRST));
    net.update(SECOND, pb::UpdateNode { disco_key: key(7), ..Default::default() });
    let delta = net.take_delta();
    client.take_frames(&frame(&net, &delta, FIRST, Encoding::Raw));
    assert!(client.peers[&SECOND].disco_key.is_some());
}

#[test]
fn the_time_offline_is_told_beside_a_node_that_changed_as_a_whole() {
    let mut net = tailnet(2);
    let mut client = Client::default();
    client.take(full(&net, FIRST));
    net.report(SECOND, r#"{"OS":"windows"}"#);
    net.disconnect(SECOND);
    net.tick_after(10_000);
    let delta = net.take_delta();
    client.take_frames(&frame(&net, &delta, FIRST, Encoding::Raw));
    let peer = &client.peers[&SECOND];
    assert_eq!((peer.online, peer.last_seen.is_some()), (Some(false), true));
}

#[test]
fn every_key_expiry_of_one_moment_is_announced() {
    let mut net = tailnet(3);
    for (id, in_ms) in [(SECOND, 10_000), (NodeId(3), 1)] {
        net.expire(id, Some(in_ms));
    }
    net.disconnect(SECOND);
    net.take_delta();
    net.tick_after(10_000);
    let delta = net.take_delta();
    let expired: Vec<_> = message_for(&net, &delta, FIRST).unwrap().peers_changed;
    assert!(expired.len() == 2 && expired.iter().all(|peer| peer.expired));
}

#[test]
fn peers_do_not_get_a_key_expiry_after_the_limit() {
    let mut net = tailnet(2);
    net.expire(SECOND, Some(200 * 365 * 86_400_000));
    let delta = net.take_delta();
    let peers = message_for(&net, &delta, FIRST).unwrap().peers_changed;
    assert_eq!(peers[0].key_expiry.unwrap().to_string(), "2200-01-01T00:00:00Z");
}

#[test]
fn an_expired_key_that_is_renewed_brings_back_what_hung_on_it() {
    let mut net = tailnet(2);
    net.update(
        SECOND,
        pb::UpdateNode {
            endpoints: Some(endpoints(&["192.0.2.1:1"])),
            home_derp: Some(900),
            ..Default::default()
        },
    );
    net.expire(SECOND, Some(1));
    net.tick_after(2);
    let mut client = Client::default();
    client.take(full(&net, FIRST));
    assert_eq!(client.peers[&SECOND].endpoints, Some(vec![]));
    net.take_delta();
    net.expire(SECOND, Some(60_000));
    let delta = net.take_delta();
    client.take_frames(&frame(&net, &delta, FIRST, Encoding::Raw));
    let peer = &client.peers[&SECOND];
    assert!(!peer.expired && peer.home_derp.0 == 900);
    assert_eq!(peer.endpoints.as_ref().map(Vec::len), Some(1));
}

#[test]
fn a_route_follows_who_is_online() {
    let mut net = tailnet(3);
    for id in [SECOND, NodeId(3)] {
        net.report(id, r#"{"RoutableIPs":["10.1.0.0/16"]}"#);
        net.set_routes(id, &["10.1.0.0/16"]);
    }
    net.take_delta();
    let mut client = Client::default();
    client.take(full(&net, FIRST));
    assert_eq!(client.peers[&SECOND].primary_routes.len(), 1);
    net.disconnect(SECOND);
    net.tick_after(10_000);
    let delta = net.take_delta();
    client.take_frames(&frame(&net, &delta, FIRST, Encoding::Raw));
    assert_eq!(client.peers[&SECOND].primary_routes, []);
    assert_eq!(client.peers[&NodeId(3)].primary_routes.len(), 1);
}

#[test]
fn no_text_of_a_node_or_user_needs_an_escape() {
    let mut net = tailnet(2);
    let hostile = "a\"b\\c\u{1}\n";
    let hostinfo = serde_json::json!({
        "OS": hostile, "Hostname": hostile, "sshHostKeys": [hostile],
        "Services": [{"Proto": "peerapi4", "Port": 1, "Description": hostile}],
        "Location": {"Country": hostile, "City": hostile},
    });
    net.report(SECOND, &hostinfo.to_string());
    let json = encode(&full(&net, FIRST), Encoding::Raw);
    assert!(!json.contains(&b'\\'));
}

#[test]
fn a_compressed_frame_is_one_zstd_frame_with_size_and_without_checksum() {
    let net = tailnet(30);
    let message = full(&net, FIRST);
    let raw = encode(&message, Encoding::Raw);
    let compressed = encode(&message, Encoding::Zstd);
    let payload = compressed.get(4..).unwrap();
    let frame_len = zstd::zstd_safe::find_frame_compressed_size(payload).unwrap();
    assert_eq!(frame_len, payload.len());
    let size = zstd::zstd_safe::get_frame_content_size(payload).unwrap();
    assert_eq!(size, Some(raw.len() as u64 - 4));
    assert_eq!(payload[4] & 0b100, 0, "no checksum flag");
    let json = zstd::bulk::decompress(payload, raw.len()).unwrap();
    assert_eq!(json, raw[4..]);
}

#[test]
fn a_dial_plan_lists_the_replicas_that_are_up_once_there_are_two() {
    let mut net = tailnet(1);
    assert_eq!(full(&net, FIRST).control_dial_plan.unwrap().candidates, []);
    net.config.replicas_serve_server_url = true;
    net.config.lists_replicas = true;
    net.start_replica(2);
    let delta = net.take_delta();
    let plan = message_for(&net, &delta, FIRST).unwrap().control_dial_plan.unwrap();
    assert_eq!(plan, full(&net, FIRST).control_dial_plan.unwrap());
    let addresses: Vec<_> =
        plan.candidates.iter().map(|candidate| candidate.ip.unwrap().to_string()).collect();
    assert_eq!(addresses, ["192.0.2.1", "192.0.2.2"]);
    assert!(plan.candidates.iter().all(|candidate| candidate.dial_timeout_sec > 0.0));
}

#[test]
fn a_dead_replica_leaves_the_dial_plan_even_if_its_relay_was_already_avoided() {
    let mut net = tailnet(1);
    net.config.replicas_serve_server_url = true;
    net.config.lists_replicas = true;
    net.start_replica(2);
    net.apply(pb::DrainReplica { replica_id: 2, drained: true });
    net.apply(pb::SetRelaySilent { replica_id: 2, silent: true });
    net.take_delta();
    net.apply(op::replica_down(2, 1));
    let delta = net.take_delta();
    let plan = message_for(&net, &delta, FIRST).and_then(|message| message.control_dial_plan);
    assert_eq!(plan.unwrap().candidates, []);
}

#[test]
fn profiles_fall_back_from_display_name_to_name() {
    let net = tailnet(1);
    let alice = user_profile(&net.state, UserId(1)).unwrap();
    assert_eq!((&*alice.login_name, &*alice.display_name), ("alice", "alice"));
    assert_eq!(user_profile(&net.state, UserId(99)), None);
}

#[test]
fn a_change_without_news_for_clients_has_no_message() {
    let mut net = tailnet(1);
    net.report(FIRST, r#"{"OS":"linux","Hostname":"host1","NetInfo":{"WorkingUDP":true}}"#);
    let delta = net.take_delta();
    assert_eq!(message_for(&net, &delta, FIRST), None);
}

#[test]
fn an_announced_expiry_is_told_by_a_replica_whose_clock_is_behind() {
    let mut net = tailnet(2);
    net.expire(SECOND, Some(1000));
    net.take_delta();
    net.tick_after(1000);
    net.now = net.now.saturating_sub(Duration::from_millis(50));
    let delta = net.take_delta();
    let message = message_for(&net, &delta, FIRST).unwrap();
    assert!(message.peers_changed.iter().any(|peer| peer.expired), "{message:?}");
    assert!(full(&net, FIRST).peers[0].expired);
}
