//! Limits on what a node sends to its peers by describing itself.

use hydrascale_proto::state::v1 as pb;
use serde_json::json;

use crate::Encoding;
use crate::testing::{Netmaps, full_map};

#[test]
fn a_node_with_a_huge_self_description_is_small_for_its_peers() {
    let long = "é".repeat(8_000);
    let routes = Vec::from_iter((0..3_000).map(|n| format!("10.{}.{}.0/24", n / 250, n % 250)));
    for hostinfo in [
        json!({"OS": long, "Hostname": long}),
        json!({"Location": {"Country": long, "CountryCode": long, "City": long, "CityCode": long}}),
        json!({"sshHostKeys": [long]}),
        json!({"sshHostKeys": vec!["ssh-ed25519 AAAA"; 3_000]}),
        json!({"Services": vec![json!({"Proto": "peerapi4", "Port": 1}); 1_500]}),
        json!({"RoutableIPs": routes, "ShareeNode": true}),
        json!({"RoutableIPs": vec!["10.11.0.0/24"; 3_000]}),
    ] {
        let mut net = Netmaps::new();
        let [viewer, node] = [1, 2].map(|n| net.join(n, n + 10, "alice").unwrap());
        let endpoints = pb::Endpoints {
            addresses: (1..=256).map(|port| format!("192.0.2.1:{port}")).collect(),
            types: (1..=256).map(|port| if port < 256 { 1 } else { 2 }).collect(),
        };
        let update = pb::UpdateNode {
            hostinfo_json: hostinfo.to_string().into(),
            endpoints: Some(endpoints),
            ..Default::default()
        };
        net.update(node, update);
        net.set_routes(node, &["10.11.0.0/24"]);
        net.take_delta();
        let map = full_map(&net.netmap_input(), &net.config, viewer, net.now, Encoding::Raw);
        let sent = serde_json::to_string(&map.peers[0]).unwrap();
        assert!(sent.len() < 2_000 && !sent.contains("ShareeNode"), "{sent}");
        assert!(sent.contains("192.0.2.1:256"), "the public endpoint is missing: {sent}");
        let advertised = &map.peers[0].hostinfo.as_ref().unwrap().routable_ips;
        let has_approved = advertised.contains(&"10.11.0.0/24".parse().unwrap());
        assert_eq!(has_approved, hostinfo.get("RoutableIPs").is_some());
    }
}
