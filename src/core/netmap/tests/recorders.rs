//! Order of the recorders in SSH rules and in the capability for Kubernetes.

use hydrascale_types::NodeId;
use serde_json::json;

use crate::testing::client::Client;
use crate::testing::{Netmaps, frames_for, full_map};
use crate::{DeltaFrames, Encoding};

const POLICY: &str = r#"{"tagOwners": {"tag:rec": []},
    "grants": [{"src": ["alice@"], "dst": ["alice@"], "app": {
        "tailscale.com/cap/kubernetes": [{"recorder": ["tag:rec"], "enforceRecorder": true}]}}],
    "ssh": [{"action": "accept", "src": ["alice@"], "dst": ["autogroup:self"], "users": ["root"],
        "recorder": ["tag:rec"], "enforceRecorder": true}]}"#;

#[test]
fn the_one_online_recorder_comes_before_three_offline_ones_and_the_order_follows_presence() {
    let mut net = Netmaps::new();
    net.start_replica(1);
    net.set_policy(POLICY);
    let [server, recorders @ ..] = [1, 2, 3, 4, 5].map(|n| net.join(n, n + 10, "alice").unwrap());
    net.report(server, r#"{"sshHostKeys": ["ssh-ed25519 AAAA"]}"#);
    for id in recorders {
        net.tag(id, &["tag:rec"]);
    }
    net.take_delta();
    let mut client = Client::default();
    let input = net.netmap_input();
    client.take(full_map(&input, &net.config, server, net.now, Encoding::Raw));
    let mut first = |net: &mut Netmaps| {
        let delta = net.take_delta();
        if let DeltaFrames::Frames(frames) = frames_for(net, &delta, server, Encoding::Raw) {
            client.take_frames(&frames);
        }
        let of_ssh = json!(client.ssh)["rules"][0]["action"]["recorders"].clone();
        let caps = json!(client.filters)["base"][0]["CapGrant"][0]["CapMap"].clone();
        let of_kubectl = &caps["tailscale.com/cap/kubernetes"][0]["recorderAddrs"];
        assert_eq!(*of_kubectl, of_ssh);
        assert_eq!(of_ssh.as_array().unwrap().len(), 8);
        of_ssh[0].clone()
    };
    assert_eq!(first(&mut net), "100.64.0.2:80");
    net.connect(NodeId(5), 1);
    assert_eq!(first(&mut net), "100.64.0.5:80");
    net.connect(NodeId(4), 1);
    assert_eq!(first(&mut net), "100.64.0.4:80");
    net.report(NodeId(4), r#"{"ShieldsUp": true}"#);
    assert_eq!(first(&mut net), "100.64.0.5:80");
    net.disconnect(NodeId(5));
    net.tick_after(60_000);
    assert_eq!(first(&mut net), "100.64.0.2:80");
}
