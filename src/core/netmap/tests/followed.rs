//! Rare changes of a node, after which a client must have what a new full map would give it.

use hydrascale_proto::state::v1 as pb;
use hydrascale_proto::state::v1::command::Op;
use hydrascale_state::testing::op;
use hydrascale_types::{NodeId, Timestamp};

use crate::testing::client::Client;
use crate::testing::{Netmaps, frames_for, full_map};
use crate::{DeltaFrames, Encoding};

/// Creates the nodes 1 of alice and 2 of bob.
fn tailnet() -> Netmaps {
    let mut net = Netmaps::new();
    for (device, user) in [(1, "alice"), (2, "bob")] {
        net.join(device, device + 10, user).unwrap();
    }
    net
}

/// Returns the netmap of node 1 after the delta of a command, and after a new full map.
fn followed_and_fresh(net: &mut Netmaps, op: Op) -> (Client, Client) {
    let id = NodeId(1);
    let encoding = Encoding::Raw;
    let fresh = |net: &Netmaps| {
        let mut client = Client::default();
        let map = full_map(&net.netmap_input(), &net.config, id, net.now, encoding);
        client.take(map);
        client
    };
    net.take_delta();
    let mut followed = fresh(net);
    net.ok(op);
    let delta = net.take_delta();
    if let DeltaFrames::Frames(frames) = frames_for(net, &delta, id, encoding) {
        followed.take_frames(&frames);
    }
    (followed, fresh(net))
}

#[test]
fn a_suspended_node_learns_that_its_approval_was_revoked_or_given() {
    let mut net = tailnet();
    net.suspend(1, true);
    let revoke = Op::RevokeNodeApproval(pb::RevokeNodeApproval { node_id: 1 });
    let approve = Op::ApproveNode(pb::ApproveNode { node_id: 1 });
    for (op, is_authorized) in [(revoke, false), (approve, true)] {
        let (followed, _) = followed_and_fresh(&mut net, op);
        assert_eq!(followed.node.unwrap().machine_authorized, is_authorized);
    }
}

#[test]
fn peers_get_a_creation_time_that_a_reset_of_the_time_has_moved() {
    let mut net = tailnet();
    let time_ms = net.now.unix_ms() - 2_000;
    let reset = Op::ResetTime(pb::ResetTime { time_ms });
    let (followed, fresh) = followed_and_fresh(&mut net, reset);
    let created = followed.peers[&NodeId(2)].created;
    let created: Timestamp = serde_json::from_value(serde_json::json!(created)).unwrap();
    assert_eq!(created.unix_ms(), time_ms);
    assert_eq!(followed.peers, fresh.peers);
}

#[test]
fn a_report_without_a_home_region_leaves_all_peers_with_the_same_one() {
    let mut net = tailnet();
    let report = |home| pb::UpdateNode { node_id: 2, home_derp: Some(home), ..Default::default() };
    net.update(NodeId(2), report(900));
    let (followed, fresh) = followed_and_fresh(&mut net, Op::UpdateNode(report(0)));
    assert_eq!(followed.peers, fresh.peers);
}

#[test]
fn a_filter_gets_the_new_range_of_a_host_that_still_contains_its_node() {
    let policy = |range: &str| {
        let rule = r#"{"action": "accept", "src": ["bob@"], "dst": ["lab:22"]}"#;
        format!(r#"{{"hosts": {{"lab": "{range}"}}, "acls": [{rule}]}}"#)
    };
    let mut net = tailnet();
    net.set_policy(&policy("100.64.0.0/24"));
    let narrow = op::set_policy(&policy("100.64.0.0/28"));
    let (followed, fresh) = followed_and_fresh(&mut net, narrow);
    assert_eq!(fresh.filters["base"].len(), 1);
    assert_eq!(followed.filters, fresh.filters);
}

#[test]
fn a_removal_arrives_although_a_grant_is_too_large_for_the_netmap() {
    let policy = serde_json::json!({"grants": [
        {"src": ["*"], "dst": vec!["alice@"; 10_000], "app": {"a.test/b": ["x".repeat(500_000)]}},
        {"src": ["autogroup:member"], "dst": ["alice@"], "ip": ["22"]},
    ]});
    let mut net = tailnet();
    net.set_policy(&policy.to_string());
    let (followed, _) = followed_and_fresh(&mut net, op::delete_node(2));
    assert!(followed.peers.is_empty());
    assert_eq!(followed.filters["base"].len(), 1);
    assert_eq!(followed.filters["base"][0].src_ips, ["100.64.0.1", "fd7a:115c:a1e0::1"]);
}
