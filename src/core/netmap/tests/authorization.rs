//! Netmaps with nodes that are not authorized, or have expired.

use hydrascale_types::NodeId;

use crate::Encoding;
use crate::testing::{Netmaps, full_map};

#[test]
fn a_suspended_router_is_in_no_netmap_and_its_route_moves() {
    let mut net = Netmaps::new();
    for (device, user) in [(1, "alice"), (2, "bob")] {
        let node = net.join(device, device, user).unwrap();
        net.report(node, r#"{"RoutableIPs":["10.1.0.0/16"]}"#);
        net.set_routes(node, &["10.1.0.0/16"]);
    }
    net.take_delta();
    for suspended in [true, false] {
        net.suspend(1, suspended);
        let delta = net.take_delta();
        let map = |id| full_map(delta.netmap_input(), &net.config, id, net.now, Encoding::Raw);
        let [own, other] = [NodeId(1), NodeId(2)].map(map);
        let results = [
            own.peers.is_empty(),
            own.packet_filters["base"] == Some(Vec::new()),
            own.dns_config == Some(Default::default()),
            other.peers.is_empty(),
        ];
        assert_eq!(results, [suspended; 4]);
        assert!(own.node.unwrap().machine_authorized);
        assert_eq!(other.node.unwrap().primary_routes.len(), 1);
    }
}

#[test]
fn peers_see_an_expired_node_as_offline_although_it_has_a_map_stream() {
    let mut net = Netmaps::new();
    net.start_replica(1);
    let [viewer, peer] = [1, 2].map(|device| net.join(device, device, "alice").unwrap());
    net.connect(peer, 1);
    for (expiry, online) in [(None, true), (Some(0), false)] {
        net.expire(peer, expiry);
        let delta = net.take_delta();
        let map = full_map(delta.netmap_input(), &net.config, viewer, net.now, Encoding::Raw);
        assert_eq!(map.peers[0].online, Some(online));
    }
}
