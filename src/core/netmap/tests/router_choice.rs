//! The router that each client uses for a subnet with several routers.

use std::collections::BTreeMap;

use hydrascale_state::testing::op;
use hydrascale_types::NodeId;
use serde_json::{Value, json};

use super::routers::{SUBNET, VIA};
use crate::testing::client::Client;
use crate::testing::{Netmaps, frames_for, full_map};
use crate::{DeltaFrames, Encoding, FullMapBuilder};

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

#[test]
fn a_router_that_was_cut_off_with_its_site_gets_its_clients_back_at_once() {
    let mut sites = Sites::new("");
    sites.set_regional(true);
    let [at_a, at_b, at_c] = [A, B, C].map(|region| sites.add_router(region));
    sites.net.probe(at_b, false);
    sites.net.probe(at_c, false);
    sites.net.ok(op::replica_down(3, 1));
    assert_eq!(sites.routers(), [at_a; 3]);
    sites.net.start_replica(3);
    sites.net.probe(at_b, true);
    sites.net.probe(at_c, true);
    let routers = sites.routers();
    assert_eq!(routers[2], at_c);
    assert!(!routers.contains(&at_b), "its site was never cut off");
}

#[test]
fn clients_use_the_router_of_their_region_or_else_the_nearest_one() {
    for policy in ["", VIA] {
        let mut sites = Sites::new(policy);
        let [at_c, at_a] = [C, A].map(|region| sites.add_router(region));
        assert_eq!(sites.routers(), [at_c; 3]);
        sites.set_regional(true);
        assert_eq!(sites.routers(), [at_a, at_a, at_c]);
        let preferred = sites.add_router(C);
        assert_eq!(sites.routers(), [at_a, at_a, at_c]);
        sites.net.ok(op::set_router_priority(preferred.0, 1));
        assert_eq!(sites.routers(), [at_a, at_a, preferred]);
        for answers in [false, true] {
            sites.net.probe(at_a, answers);
            assert_eq!(sites.routers(), [preferred; 3]);
        }
        sites.net.tick_after(MINUTE_MS);
        assert_eq!(sites.routers(), [at_a, at_a, preferred]);
        sites.set_regional(false);
        assert_eq!(sites.routers(), [preferred; 3]);
    }
}

#[test]
fn a_new_home_moves_a_client_unless_its_relay_is_out_of_service() {
    let mut sites = Sites::new("");
    sites.set_regional(true);
    let [at_a, at_c] = [A, C].map(|region| sites.add_router(region));
    sites.net.stop_replica(3);
    sites.net.ok(op::report_home(3, A));
    sites.net.ok(op::report_home(at_c.0, B));
    assert_eq!(sites.routers(), [at_a, at_a, at_c]);
    sites.net.start_replica(3);
    for id in [3, at_c.0] {
        sites.net.ok(op::report_home(id, C));
        assert_eq!(sites.routers(), [at_a, at_a, at_c]);
    }
    sites.net.ok(op::report_home(3, A));
    assert_eq!(sites.routers(), [at_a; 3]);
}

#[test]
fn a_router_that_reconnects_while_its_relay_is_down_does_not_lose_its_region() {
    let mut sites = Sites::new("");
    sites.set_regional(true);
    let [_, at_c] = [A, C].map(|region| sites.add_router(region));
    sites.net.stop_replica(3);
    sites.net.ok(op::report_home(at_c.0, B));
    sites.net.disconnect(at_c);
    sites.net.tick_after(MINUTE_MS);
    assert!(!sites.net.state.is_online(at_c));
    sites.net.ok(op::report_home(at_c.0, A));
    sites.net.connect(at_c, 1);
    sites.net.tick_after(MINUTE_MS);
    assert_eq!(sites.routers()[2], at_c);
}

#[test]
fn a_false_home_gains_nothing_without_approval_or_against_via_or_a_priority() {
    let mut sites = Sites::new(VIA);
    sites.set_regional(true);
    let latencies = json!({"900-v4": 0, "901-v4": -1, "902-v4": 1e300, "x": 0});
    let liar = sites.add_node(&json!({"RoutableIPs": [SUBNET], "NetInfo": {"PreferredDERP": C, "DERPLatency": latencies}}));
    let honest = sites.add_router(A);
    assert_eq!(sites.routers(), [honest; 3]);
    sites.net.set_routes(liar, &[SUBNET]);
    assert_eq!(sites.routers(), [honest; 3]);
    sites.net.tag(liar, &["tag:router"]);
    assert_eq!(sites.routers(), [honest, honest, liar]);
    sites.net.ok(op::set_router_priority(honest.0, 1));
    sites.net.ok(op::report_home(liar.0, A));
    assert_eq!(sites.routers(), [honest; 3]);
}

#[test]
fn viewers_in_different_regions_do_not_share_a_page_with_a_regional_router() {
    let mut sites = Sites::new("");
    let routers = [A, C].map(|region| sites.add_router(region));
    for is_on in [false, true] {
        sites.set_regional(is_on);
        sites.net.take_delta();
        let builder = FullMapBuilder::new(sites.net.netmap_input(), sites.net.now).with_page_ids(4);
        let node = |id| &**sites.net.state.node(id).unwrap();
        let pages = |viewer| builder.pages(node(NodeId(viewer)), &routers.map(node), Encoding::Raw);
        assert_eq!(pages(1) != pages(3), is_on);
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

    fn set_regional(&mut self, is_on: bool) {
        self.net.ok(op::change_setting("node.routes.regional", Some(is_on.into())));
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
