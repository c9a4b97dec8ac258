//! Attributes with which clients suggest exit nodes.

use hydrascale_types::NodeId;
use serde_json::json;

use crate::testing::client::Client;
use crate::testing::{Netmaps, frames_for, full_map};
use crate::{DeltaFrames, Encoding};

const VIEWER: NodeId = NodeId(1);
const EXIT: [&str; 2] = ["0.0.0.0/0", "::/0"];

/// Returns a viewer's client, and a world in which nodes 2 (bob) and 3 (alice) offer exit routes.
fn start() -> (Netmaps, Client) {
    let mut net = Netmaps::new();
    for (device, user) in [(1, "alice"), (2, "bob"), (3, "alice")] {
        net.join(device, device + 10, user).unwrap();
    }
    for id in [2, 3] {
        net.report(NodeId(id), &json!({"RoutableIPs": EXIT}).to_string());
    }
    net.take_delta();
    let mut client = Client::default();
    let input = net.netmap_input();
    client.take(full_map(&input, &net.config, VIEWER, net.now, Encoding::Raw));
    (net, client)
}

/// Applies the delta. Returns the suggested peers, and true if the client shows suggestions.
fn suggestions(net: &mut Netmaps, client: &mut Client) -> (Vec<u64>, bool) {
    let delta = net.take_delta();
    if let DeltaFrames::Frames(frames) = frames_for(net, &delta, VIEWER, Encoding::Raw) {
        client.take_frames(&frames);
    }
    let peers = client.peers.values().filter(|peer| peer.cap_map.contains_key("suggest-exit-node"));
    let own = &client.node.as_ref().unwrap().cap_map;
    let is_shown = own.contains_key("suggest-exit-node-ui");
    (peers.map(|peer| peer.id.0).collect(), is_shown)
}

#[test]
fn without_a_policy_an_exit_node_is_suggested_while_it_is_approved() {
    let (mut net, mut client) = start();
    assert_eq!(suggestions(&mut net, &mut client), (vec![], true));
    net.set_routes(NodeId(2), &EXIT);
    assert_eq!(suggestions(&mut net, &mut client), (vec![2], true));
    net.set_routes(NodeId(2), &[]);
    assert_eq!(suggestions(&mut net, &mut client), (vec![], true));
}

#[test]
fn a_policy_can_choose_the_suggested_exit_nodes_or_turn_suggestions_off() {
    let (mut net, mut client) = start();
    net.set_routes(NodeId(2), &EXIT);
    net.set_routes(NodeId(3), &EXIT);
    let attr = |target, name| json!({"nodeAttrs": [{"target": [target], "attr": [name]}]});
    let no_internet = json!({"tagOwners": {"tag:other": []}, "grants": [
        {"src": ["*"], "dst": ["autogroup:member"], "ip": ["*"]},
        {"src": ["*"], "dst": ["autogroup:internet"], "ip": ["*"], "via": ["tag:other"]},
    ]});
    for (policy, peers, is_shown) in [
        (attr("bob@", "disable-suggest-exit-node"), vec![3], true),
        (attr("bob@", "suggest-exit-node"), vec![2], true),
        (attr("alice@", "disable-suggest-exit-node-ui"), vec![2, 3], false),
        (no_internet, vec![], true),
        (json!({}), vec![2, 3], true),
    ] {
        net.set_policy(&policy.to_string());
        assert_eq!(suggestions(&mut net, &mut client), (peers, is_shown), "{policy}");
    }
}
