//! Nodes that serve their peers, and then block incoming connections.

use hydrascale_policy::SUGGEST_EXIT_NODE;
use hydrascale_types::NodeId;
use serde_json::{Value, json};

use super::connectors;
use crate::testing::client::Client;
use crate::testing::{Netmaps, frames_for, full_map};
use crate::{DeltaFrames, Encoding};

const VIEWER: NodeId = NodeId(1);
const SERVERS: [NodeId; 2] = [NodeId(2), NodeId(3)];

/// A viewer, and two connected nodes with `tag:web` and the same Hostinfo.
struct Site {
    net: Netmaps,
    client: Client,
    hostinfo: Value,
}

impl Site {
    fn new(policy: &str, hostinfo: Value) -> Self {
        let mut net = Netmaps::new();
        net.start_replica(1);
        net.set_policy(policy);
        for device in 1..=3 {
            net.join(device, device + 10, "alice").unwrap();
        }
        for id in SERVERS {
            net.tag(id, &["tag:web"]);
            net.report(id, &hostinfo.to_string());
            net.connect(id, 1);
        }
        net.take_delta();
        let mut client = Client::default();
        let input = net.netmap_input();
        client.take(full_map(&input, &net.config, VIEWER, net.now, Encoding::Raw));
        Self { net, client, hostinfo }
    }

    /// Sets the shields of both nodes, and sends the viewer its delta.
    fn set_shields(&mut self, are_up: [bool; 2]) -> &Client {
        for (id, is_up) in SERVERS.into_iter().zip(are_up) {
            self.hostinfo["ShieldsUp"] = is_up.into();
            self.net.report(id, &self.hostinfo.to_string());
        }
        let delta = self.net.take_delta();
        if let DeltaFrames::Frames(frames) = frames_for(&self.net, &delta, VIEWER, Encoding::Raw) {
            self.client.take_frames(&frames);
        }
        &self.client
    }
}

#[test]
fn an_exit_node_with_shields_up_keeps_its_routes_but_is_not_suggested() {
    let routes = ["0.0.0.0/0", "::/0"];
    let mut site = Site::new("", json!({ "RoutableIPs": routes }));
    for id in SERVERS {
        site.net.set_routes(id, &routes);
    }
    for are_up in [[false, false], [true, false], [false, true]] {
        let client = site.set_shields(are_up);
        for (id, is_up) in SERVERS.into_iter().zip(are_up) {
            let peer = &client.peers[&id];
            assert_eq!(peer.cap_map.contains_key(SUGGEST_EXIT_NODE), !is_up);
            assert_eq!(peer.allowed_ips.as_ref().unwrap().len(), 4);
        }
    }
}

#[test]
fn a_service_leaves_a_host_with_shields_up() {
    let policy = r#"{"tagOwners": {"tag:web": []},
        "grants": [{"src": ["alice@"], "dst": ["svc:web"], "ip": ["*"]}],
        "autoApprovers": {"services": {"svc:web": ["tag:web"]}}}"#;
    let mut site = Site::new(policy, json!({}));
    site.net.put_service(&["tag:web"]);
    for id in SERVERS {
        site.net.advertise(id, "tcp:80", true);
    }
    for are_up in [[true, false], [false, true]] {
        let client = site.set_shields(are_up);
        let is_idle = |id| client.peers[&id].allowed_ips.as_ref().unwrap().len() == 2;
        assert_eq!(SERVERS.map(is_idle), are_up);
    }
}

#[test]
fn a_connector_with_shields_up_gets_queries_only_if_no_other_one_is_left() {
    let hostinfo = serde_json::from_str(connectors::HOSTINFO).unwrap();
    let mut site = Site::new(connectors::POLICY, hostinfo);
    for (are_up, expected) in [
        ([true, false], [false, true]),
        ([true, true], [true, true]),
        ([false, true], [true, false]),
    ] {
        let dns = json!(site.set_shields(are_up).dns);
        let resolvers = dns["Routes"]["app.example"].to_string();
        let is_asked = |id: NodeId| resolvers.contains(&format!("100.64.0.{id}:"));
        assert_eq!(SERVERS.map(is_asked), expected, "{resolvers}");
    }
}
