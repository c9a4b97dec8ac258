//! The router that each client uses for a subnet with several routers.

use std::collections::BTreeMap;

use hydrascale_state::testing::op;
use hydrascale_types::NodeId;
use serde_json::{Value, json};

use super::routers::{SUBNET, VIA};
use crate::testing::client::Client;
use crate::testing::{Netmaps, frames_for, full_map};
use crate::{DeltaFrames, Encoding};

const A: u32 = 900;
const B: u32 = 901;
const C: u32 = 902;
const MINUTE_MS: i64 = 60_000;

#[test]
fn the_preferred_router_takes_its_route_back_after_a_minute_without_a_failure() {
    for policy in ["", VIA] {
        let mut sites = Sites::new(policy);
        let [standby, preferred] = [A, A].map(|region| sites.add_router(region));
        sites.net.ok(op::set_router_priority(preferred.0, 100));
        assert_eq!(sites.routers(), [preferred; 3]);
        for _ in 0..3 {
            sites.net.probe(preferred, false);
            assert_eq!(sites.routers(), [standby; 3]);
            sites.net.probe(preferred, true);
            sites.net.tick_after(MINUTE_MS - 1000);
            assert_eq!(sites.routers(), [standby; 3]);
        }
        sites.net.tick_after(1000);
        assert_eq!(sites.routers(), [preferred; 3]);

        sites.net.disconnect(preferred);
        sites.net.tick_after(2 * MINUTE_MS);
        sites.net.connect(preferred, 1);
        assert_eq!(sites.routers(), [standby; 3]);
        sites.net.probe(standby, false);
        assert_eq!(sites.routers(), [preferred; 3], "a failover does not wait");
    }
}

/// Three regions with one client each.
struct Sites {
    net: Netmaps,
    clients: BTreeMap<NodeId, Client>,
}

impl Sites {
    fn new(policy: &str) -> Self {
        let mut sites = Self { net: Netmaps::new(), clients: BTreeMap::new() };
        (1..=3).for_each(|replica| sites.net.start_replica(replica));
        sites.net.set_policy(policy);
        let viewers = [A, B, C].map(|region| sites.add_node(&json!({"NetInfo": net_info(region)})));
        sites.net.take_delta();
        sites.clients = viewers.map(|id| (id, new_client(&sites.net, id))).into();
        sites
    }

    fn add_node(&mut self, hostinfo: &Value) -> NodeId {
        let device = u8::try_from(self.net.state.node_count() + 1).unwrap();
        let id = self.net.join(device, device + 100, "alice").unwrap();
        self.net.report(id, &hostinfo.to_string());
        self.net.connect(id, 1);
        id
    }

    fn add_router(&mut self, region: u32) -> NodeId {
        let id = self.add_node(&json!({"RoutableIPs": [SUBNET], "NetInfo": net_info(region)}));
        self.net.tag(id, &["tag:router"]);
        self.net.set_routes(id, &[SUBNET]);
        self.net.tick_after(1000);
        id
    }

    /// Delivers the changes. Returns the routers of the clients at A, B and C.
    fn routers(&mut self) -> Vec<NodeId> {
        let delta = self.net.take_delta();
        for (id, client) in &mut self.clients {
            if delta.audience().contains(*id)
                && let DeltaFrames::Frames(frames) =
                    frames_for(&self.net, &delta, *id, Encoding::Raw)
            {
                client.take_frames(&frames);
            }
            assert_eq!(router_of(client), router_of(&new_client(&self.net, *id)));
        }
        self.clients.values().map(router_of).collect()
    }
}

fn net_info(region: u32) -> Value {
    let [a, b, c] = match region {
        A => [0.01, 0.09, 0.16],
        B => [0.09, 0.01, 0.24],
        _ => [0.16, 0.24, 0.01],
    };
    json!({"PreferredDERP": region, "DERPLatency": {"900-v4": a, "901-v4": b, "902-v6": c}})
}

fn new_client(net: &Netmaps, id: NodeId) -> Client {
    let mut client = Client::default();
    client.take(full_map(&net.netmap_input(), &net.config, id, net.now, Encoding::Raw));
    client
}

/// Returns the only peer to which a client routes the subnet.
fn router_of(client: &Client) -> NodeId {
    let routers: Vec<NodeId> = client
        .peers
        .values()
        .filter(|peer| peer.allowed_ips.iter().flatten().any(|route| route.to_string() == SUBNET))
        .map(|peer| peer.id)
        .collect();
    assert_eq!(routers.len(), 1, "{routers:?}");
    routers[0]
}
