//! Changes that clients apply in place, and those for which they must rebuild their netmap.

use hydrascale_proto::state::v1 as pb;
use hydrascale_state::testing::key;
use hydrascale_types::NodeId;

use crate::testing::client::Client;
use crate::testing::{Netmaps, frames_for, full_map};
use crate::{DeltaFrames, Encoding};

const VIEWER: NodeId = NodeId(1);
const PEER: NodeId = NodeId(2);
const POLICY: &str = r#"{
    "grants": [{"src": ["alice@"], "dst": ["alice@"], "ip": ["*"]}],
    "ssh": [{"action": "accept", "src": ["alice@"], "dst": ["autogroup:self"], "users": ["root"]}]
}"#;

#[test]
fn a_join_restart_upgrade_or_new_key_of_a_peer_causes_no_rebuild() {
    let mut world = world(2);
    world.join(3, 13, "alice").unwrap();
    assert!(!rebuilds(&mut world), "join");
    for start in 1..=3 {
        world.update(PEER, restart(start));
        assert!(!rebuilds(&mut world), "restart");
    }
    let upgrade = pb::UpdateNode {
        capver: Some(150),
        ..Default::default()
    };
    world.update(PEER, upgrade);
    assert!(!rebuilds(&mut world), "upgrade");
    assert_eq!(world.join(2, 99, "alice"), Some(PEER));
    assert!(!rebuilds(&mut world), "node key");
}

#[test]
fn only_an_expiry_before_all_known_ones_causes_a_rebuild() {
    let mut world = world(3);
    for (node, in_ms, is_first) in [
        (PEER, Some(5000), true),
        (NodeId(3), Some(6000), false),
        (PEER, Some(9000), false),
        (PEER, Some(4000), true),
        (PEER, None, false),
    ] {
        world.expire(node, in_ms);
        assert_eq!(rebuilds(&mut world), is_first, "{node} in {in_ms:?}");
    }
}

#[test]
fn a_node_has_ssh_rules_only_while_it_runs_an_ssh_server() {
    let mut world = world(2);
    let mut client = client(&world, VIEWER);
    let has_rules = |client: &Client| client.ssh.as_ref().unwrap().rules[0].action.is_some();
    assert!(!has_rules(&client));
    for (hostinfo, runs) in [(r#"{"sshHostKeys":["key"]}"#, true), ("{}", false)] {
        world.report(VIEWER, hostinfo);
        let delta = world.take_delta();
        client.take_frames(&bytes(frames_for(&world, &delta, VIEWER, Encoding::Raw)));
        assert_eq!(has_rules(&client), runs);
    }
}

#[test]
fn a_client_that_starts_its_ssh_server_warns_only_if_no_rule_names_it() {
    let mut world = world(1);
    let other = world.join(2, 12, "bob").unwrap();
    world.take_delta();
    let warns = |id| client(&world, id).ssh.unwrap().rules.is_empty();
    assert_eq!((warns(VIEWER), warns(other)), (false, true));
}

#[test]
fn of_many_nodes_that_restart_each_gets_all_others_and_the_removed_ones() {
    let mut world = world(41);
    let ids = || (1..=40).map(NodeId);
    let clients: Vec<Client> = ids().map(|id| client(&world, id)).collect();
    ids().for_each(|id| world.update(id, restart(7)));
    world.delete(NodeId(41));
    let delta = world.take_delta();
    for (id, mut followed) in ids().zip(clients) {
        followed.take_frames(&bytes(frames_for(&world, &delta, id, Encoding::Raw)));
        let fresh = client(&world, id);
        assert_eq!(followed.peers, fresh.peers);
        assert_eq!(followed.filters, fresh.filters);
    }
}

fn world(nodes: u8) -> Netmaps {
    let mut world = Netmaps::new();
    for device in 1..=nodes {
        world.join(device, device + 10, "alice").unwrap();
    }
    world.set_policy(POLICY);
    world.take_delta();
    world
}

fn restart(disco_key: u8) -> pb::UpdateNode {
    pb::UpdateNode {
        disco_key: key(disco_key),
        ..Default::default()
    }
}

/// Returns a client with the netmap of the last delta.
fn client(world: &Netmaps, viewer: NodeId) -> Client {
    let (mut client, basis) = (Client::default(), world.basis());
    client.take(full_map(
        &basis,
        &world.config,
        viewer,
        world.now,
        Encoding::Raw,
    ));
    client
}

fn rebuilds(world: &mut Netmaps) -> bool {
    let client = client(world, VIEWER);
    let delta = world.take_delta();
    let viewer = delta.basis().state.node(VIEWER).unwrap();
    let message = delta.message(&world.config, viewer, &delta.outline(VIEWER));
    client.rebuilds_for(&message.unwrap())
}

fn bytes(frames: DeltaFrames) -> Vec<u8> {
    match frames {
        DeltaFrames::Frames(frames) => frames.into(),
        DeltaFrames::Pieces(pieces) => pieces.concat(),
        DeltaFrames::Empty | DeltaFrames::FullMap(_) => panic!("expected frames: {frames:?}"),
    }
}
