//! Messages that a policy change causes.

use hydrascale_state::testing::op;
use hydrascale_types::NodeId;
use hydrascale_types::tailcfg::{MapResponse, Node, decode};

use crate::testing::{self, Netmaps};
use crate::{Delta, DeltaFrames, Encoding, logout_message};

const ALICE: NodeId = NodeId(1);
const ALICES_OTHER: NodeId = NodeId(2);
const BOB: NodeId = NodeId(3);

const ALICE_ONLY: &str = r#"{"acls": [
    {"action": "accept", "src": ["alice@"], "dst": ["alice@:22"]},
]}"#;
const ALICE_AND_BOB: &str = r#"{"acls": [
    {"action": "accept", "src": ["alice@"], "dst": ["alice@:22"]},
    {"action": "accept", "src": ["bob@"], "dst": ["bob@:22"]},
]}"#;

/// Creates two nodes of alice and two of bob under a policy.
fn tailnet(policy: &str) -> Netmaps {
    let mut net = Netmaps::new();
    for (device, user) in [(1, "alice"), (2, "alice"), (3, "bob"), (4, "bob")] {
        net.join(device, device + 10, user).unwrap();
    }
    net.set_policy(policy);
    net.take_delta();
    net
}

fn frames_for(net: &Netmaps, delta: &Delta, viewer: NodeId) -> DeltaFrames {
    testing::frames_for(net, delta, viewer, Encoding::Raw)
}

fn messages(told: DeltaFrames) -> Vec<MapResponse> {
    let DeltaFrames::Frames(frames) = told else {
        panic!("expected frames, got {told:?}");
    };
    let mut rest = &*frames;
    let mut messages = Vec::new();
    while let Some((len, behind)) = rest.split_first_chunk() {
        let (payload, next) = behind.split_at(u32::from_le_bytes(*len) as usize);
        messages.push(decode(payload).unwrap());
        rest = next;
    }
    messages
}

#[test]
fn a_new_rule_tells_nothing_to_those_whom_it_does_not_concern() {
    let mut net = tailnet(ALICE_ONLY);
    net.set_policy(ALICE_AND_BOB);
    let delta = net.take_delta();
    assert_eq!(frames_for(&net, &delta, ALICE), DeltaFrames::Empty);
    let told = messages(frames_for(&net, &delta, BOB));
    assert!(told.iter().any(|message| message.peers_changed.len() == 1));
    assert!(told.iter().any(|message| !message.packet_filters.is_empty()));
}

#[test]
fn a_rule_that_is_gone_hides_peers_and_closes_ports() {
    let mut net = tailnet(ALICE_AND_BOB);
    net.set_policy(ALICE_ONLY);
    let delta = net.take_delta();
    let told = messages(frames_for(&net, &delta, BOB));
    let removed: Vec<_> = told.iter().flat_map(|message| &message.peers_removed).collect();
    assert!(removed.contains(&&NodeId(4)), "{removed:?}");
    let mut filters = told.iter().filter_map(|message| message.packet_filters.get("base"));
    assert_eq!(filters.next(), Some(&Some(vec![])));
    assert_eq!(frames_for(&net, &delta, ALICES_OTHER), DeltaFrames::Empty);
}

#[test]
fn a_node_that_loses_its_whole_class_is_not_told_to_remove_itself() {
    for count in [3, 40] {
        let mut net = Netmaps::new();
        let ids =
            Vec::from_iter((1..=count).map(|number| net.join(number, number, "alice").unwrap()));
        net.take_delta();
        net.set_policy(r#"{"grants": []}"#);
        let delta = net.take_delta();
        for viewer in &ids {
            let told = messages(frames_for(&net, &delta, *viewer)).into_iter();
            let mut removed = Vec::from_iter(told.flat_map(|message| message.peers_removed));
            removed.sort();
            assert!(removed.iter().eq(ids.iter().filter(|id| *id != viewer)));
        }
    }
}

#[test]
fn a_comment_in_the_policy_causes_no_message() {
    let mut net = tailnet(ALICE_ONLY);
    net.set_policy(&format!("// access to nodes of alice\n{ALICE_ONLY}"));
    let delta = net.take_delta();
    for viewer in 1..=4 {
        assert_eq!(frames_for(&net, &delta, NodeId(viewer)), DeltaFrames::Empty);
    }
}

#[test]
fn without_ipv4_addresses_go_and_come_back() {
    let mut net = tailnet(ALICE_ONLY);
    let with = |net: &mut Netmaps, rest: &str| {
        net.set_policy(&ALICE_ONLY.replacen('{', &format!("{{{rest}"), 1));
        let delta = net.take_delta();
        let told = messages(frames_for(net, &delta, ALICE));
        let own = told.iter().find_map(|message| message.node.clone());
        let mut peers = told.iter().flat_map(|message| &message.peers_changed);
        let shown = |addresses: &[ipnet::IpNet]| -> Vec<bool> {
            let addresses = addresses.iter();
            addresses.map(|address| address.addr().is_ipv4()).collect()
        };
        let peer = peers.next().unwrap();
        assert_eq!(peer.allowed_ips.as_ref(), Some(&peer.addresses));
        (shown(&own.unwrap().addresses), shown(&peer.addresses))
    };
    let hidden = with(&mut net, r#""disableIPv4": true,"#);
    assert_eq!(hidden, (vec![false], vec![false]));
    let shown = with(&mut net, "");
    assert_eq!(shown, (vec![true, false], vec![true, false]));
    let attribute = r#""nodeAttrs": [{"target": ["*"], "attr": ["disable-ipv4"]}],"#;
    let hidden = with(&mut net, attribute);
    assert_eq!(hidden, (vec![false], vec![false]));
}

#[test]
fn a_device_that_ceases_to_conform_ceases_to_be_let_in() {
    let mut net = tailnet(
        r#"{"postures": {"posture:old": ["node:tsVersion < '1.50'"]},
            "acls": [{"action": "accept", "src": ["bob@"], "dst": ["alice@:22"],
                "srcPosture": ["posture:old"]}]}"#,
    );
    let report = |net: &mut Netmaps, version: &str| {
        let hostinfo = format!(r#"{{"OS":"linux","IPNVersion":"{version}"}}"#);
        net.report(BOB, &hostinfo);
        net.take_delta()
    };
    let delta = report(&mut net, "1.40.0-t1-g2");
    assert_eq!(delta.netmap_input().engine.filter(ALICE).len(), 1);
    let delta = report(&mut net, "1.50.0-t1-g2");
    assert_eq!(delta.netmap_input().engine.filter(ALICE), []);
    let told = messages(frames_for(&net, &delta, ALICE));
    assert!(told.iter().any(|message| !message.packet_filters.is_empty()));
}

#[test]
fn the_policys_relays_join_the_map_of_relays() {
    let mut net = tailnet(ALICE_ONLY);
    net.start_replica(1);
    net.take_delta();
    let regions = |net: &mut Netmaps, policy: &str| -> Vec<u16> {
        net.set_policy(policy);
        let delta = net.take_delta();
        let told = messages(frames_for(net, &delta, ALICE));
        let map = told.into_iter().find_map(|message| message.derp_map);
        map.unwrap().regions.unwrap().keys().map(|id| id.0).collect()
    };
    let own = r#"{"derpMap": {"Regions": {"7": {"Nodes": [{"Name": "a", "HostName": "b"}]}}},"#;
    let with = ALICE_ONLY.replacen('{', own, 1);
    assert_eq!(regions(&mut net, &with), [7, 900]);
    let alone = with.replacen("\"Regions\"", "\"OmitDefaultRegions\": true, \"Regions\"", 1);
    assert_eq!(regions(&mut net, &alone), [7]);
    assert_eq!(regions(&mut net, ALICE_ONLY), [900]);
}

#[test]
fn a_storm_of_joins_sends_only_the_new_nodes() {
    let mut net = tailnet("");
    for device in 20..120 {
        net.join(device, device + 100, "alice").unwrap();
    }
    let delta = net.take_delta();
    let told = messages(frames_for(&net, &delta, BOB));
    let peers: Vec<_> = told.iter().map(|message| message.peers_changed.len()).collect();
    assert_eq!(peers, [100]);
}

#[test]
fn many_new_nodes_are_not_copied_for_each_viewer_with_a_new_filter() {
    let mut net = tailnet(ALICE_ONLY);
    for device in 20..120 {
        net.join(device, device + 100, "alice").unwrap();
    }
    let delta = net.take_delta();
    let viewer = delta.netmap_input().state.node(ALICE).unwrap();
    let plan = delta.plan(ALICE);
    let shared = delta.frame(&net.config, &plan, Encoding::Raw).unwrap();
    let (told, _) =
        delta.frames_for(&net.config, viewer, &plan, Encoding::Raw, |_| Some(shared.clone()));
    let DeltaFrames::Pieces(pieces) = told else {
        panic!("expected pieces, got {told:?}");
    };
    assert_eq!((pieces.len(), pieces[0].as_ptr()), (2, shared.as_ptr()));
}

#[test]
fn a_new_node_causes_no_comparison_of_filters_that_admit_all_sources() {
    let mut net = tailnet("");
    net.join(5, 15, "alice").unwrap();
    assert!(!net.take_delta().may_change_own_results_of(BOB));
}

#[test]
fn many_peers_that_become_visible_at_once_are_sent_as_a_full_map() {
    let mut net = Netmaps::new();
    for device in 1..=100 {
        net.join(device, device + 100, "alice").unwrap();
    }
    net.set_policy(r#"{"acls": []}"#);
    net.take_delta();
    net.set_policy("");
    let delta = net.take_delta();
    let told = frames_for(&net, &delta, ALICE);
    let DeltaFrames::FullMap(Some(first)) = told else {
        panic!("expected a full map, got {told:?}");
    };
    let first = messages(DeltaFrames::Frames(first));
    assert!(first.iter().all(|message| message.peers_changed.is_empty()));
    assert!(first.iter().any(|message| !message.packet_filters.is_empty()));
}

/// Returns true if the client stores its netmap, and uses it at its next start.
fn stores_netmap(own: Option<Node>) -> bool {
    own.unwrap().cap_map.contains_key("cache-network-maps")
}

#[test]
fn a_client_that_restarts_while_no_replica_is_reachable_keeps_its_tailnet() {
    for policy in ["", ALICE_ONLY] {
        let net = tailnet(policy);
        for viewer in [ALICE, BOB] {
            let input = net.netmap_input();
            let map = testing::full_map(&input, &net.config, viewer, net.now, Encoding::Raw);
            assert!(stores_netmap(map.node), "{policy}: {viewer}");
        }
    }
}

/// Clients obey only the absence of the first attribute, not the presence of the second.
#[test]
fn a_policy_can_forbid_clients_to_store_their_netmap() {
    let mut net = tailnet("");
    net.set_policy(
        r#"{"nodeAttrs": [
            {"target": ["*"], "attr": ["cache-network-maps"]},
            {"target": ["bob@"], "attr": ["disable-cache-network-maps"]},
        ]}"#,
    );
    let delta = net.take_delta();
    for (viewer, expected) in [(ALICE, true), (BOB, false)] {
        let told = messages(frames_for(&net, &delta, viewer));
        let own = told.into_iter().find_map(|message| message.node);
        assert_eq!(stores_netmap(own), expected, "{viewer}");
    }
}

#[test]
fn the_client_of_a_deleted_node_deletes_its_stored_netmap() {
    let net = tailnet(ALICE_ONLY);
    let node = net.state.node(ALICE).unwrap();
    let last = logout_message(&net.config, &net.state, node, net.now);
    assert!(last.node.unwrap().cap_map.is_empty());
}

#[test]
fn an_invalid_policy_blocks_all_traffic() {
    let mut net = tailnet(ALICE_ONLY);
    net.set_policy("{");
    let delta = net.take_delta();
    assert!(delta.netmap_input().engine.parse_errors().is_some());
    assert_eq!(delta.netmap_input().engine.peers(ALICE).count(), 0);
    assert_eq!(delta.netmap_input().engine.filter(ALICE), []);
}

#[test]
fn hiding_the_addresses_of_many_nodes_causes_a_full_map() {
    let mut net = Netmaps::new();
    for device in 1..=100 {
        net.join(device, device + 100, "alice").unwrap();
    }
    net.take_delta();
    net.set_policy(r#"{"disableIPv4": true}"#);
    let delta = net.take_delta();
    assert!(matches!(frames_for(&net, &delta, ALICE), DeltaFrames::FullMap(_)));
}

#[test]
fn a_renamed_user_is_told_to_those_alone_who_see_nodes_of_theirs() {
    let mut net = tailnet(ALICE_AND_BOB);
    net.ok(op::rename_user(1, "alina"));
    let delta = net.take_delta();
    assert_eq!(frames_for(&net, &delta, BOB), DeltaFrames::Empty);
    let told = messages(frames_for(&net, &delta, ALICE));
    let names: Vec<&str> = told
        .iter()
        .flat_map(|message| &message.user_profiles)
        .map(|profile| &*profile.login_name)
        .collect();
    assert!(names.contains(&"alina"), "{names:?}");
}
