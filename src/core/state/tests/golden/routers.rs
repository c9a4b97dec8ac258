//! Elections of primary routers: the scenario of their recorded log, and tests of the rules.

use hydrascale_proto::state::v1;
use hydrascale_types::NodeId;
use proptest::prelude::*;

use super::lock::{begin, sign};
use crate::lock::testing::genesis;
use crate::testing::{Tailnet, op};

const SUBNET: &str = "10.1.0.0/16";

/// Lets routers fail, recover, expire and leave.
pub(super) fn scenario() -> Tailnet {
    let mut net = three_routers();
    probed(&mut net, &[1, 2, 3], &[]);
    assert_eq!(primary(&net), Some(1), "no router is better");
    probed(&mut net, &[], &[3]);
    probed(&mut net, &[], &[1, 2]);
    assert_eq!(primary(&net), Some(3), "a recovered router takes nothing back");
    net.ok(op::set_expiry(3, Some(net.now.unix_ms() + 1000)));
    net.tick_after(1000);
    assert_eq!(primary(&net), Some(1), "an expired router is replaced");
    disconnect(&mut net, 1);
    net.open(NodeId(1), 1, 1);
    assert_eq!(primary(&net), Some(2));
    net.ok(op::delete_node(2));
    approve(&mut net, 3, &[]);
    assert_eq!(primary(&net), Some(1));
    assert!(net.state.primaries.is_empty() && net.state.redundant_routers().is_empty());
    net
}

fn three_routers() -> Tailnet {
    let mut net = Tailnet::new();
    net.replica_up(1, 1);
    for device in 1..=3 {
        let id = net.add_node(device);
        net.open(id, 1, 1);
        net.ok(op::report_hostinfo(
            id.0,
            &format!(r#"{{"RoutableIPs":["{SUBNET}","9.0.0.0/8","fd00::/8"]}}"#),
        ));
        approve(&mut net, id.0, &[SUBNET, "9.0.0.0/8", "fd00::/8"]);
    }
    net
}

fn approve(net: &mut Tailnet, node_id: u64, routes: &[&str]) {
    let routes = routes.iter().map(ToString::to_string).collect();
    net.ok(v1::SetApprovedRoutes { node_id, routes, keep: None });
}

fn probed(net: &mut Tailnet, failing: &[u64], healthy: &[u64]) {
    net.ok(v1::SetRouterHealth { failing: failing.to_vec(), healthy: healthy.to_vec() });
}

fn disconnect(net: &mut Tailnet, id: u64) {
    if let Some(stream) = net.state.map_stream(NodeId(id)).copied() {
        net.close(stream.node_id, stream.no);
        net.tick_after(10_000);
    }
}

fn primary(net: &Tailnet) -> Option<u64> {
    net.state.primary_router(SUBNET.parse().unwrap()).map(|id| id.0)
}

#[test]
fn a_router_that_returns_does_not_take_its_route_back() {
    let mut net = three_routers();
    disconnect(&mut net, 1);
    net.open(NodeId(1), 1, 1);
    assert_eq!(primary(&net), Some(2));
}

#[test]
fn the_primary_stays_while_it_moves_from_a_dead_replica_to_another() {
    let mut net = three_routers();
    net.replica_up(2, 1);
    net.replica_down(1, 1);
    for id in [3, 2, 1] {
        net.tick_after(5000);
        net.open(NodeId(id), 2, 1);
        assert_eq!(primary(&net), Some(1));
    }
}

#[test]
fn a_router_without_a_signature_loses_its_route_when_the_lock_is_enabled() {
    let mut net = three_routers();
    probed(&mut net, &[1], &[]);
    probed(&mut net, &[], &[1]);
    let first = genesis(&[1], [7; 32]);
    net.ok(begin(&first));
    net.ok(sign(1, 1));
    assert_eq!(primary(&net), Some(2));
    let genesis_hash = first.hash().0.to_vec().into();
    net.ok(v1::EnableLock { genesis_hash });
    assert_eq!(primary(&net), Some(1));
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(32))]

    #[test]
    fn a_route_moves_exactly_when_another_router_is_better(
        events in prop::collection::vec((0..6, 1..4_u64), 1..30),
    ) {
        let mut net = three_routers();
        for (event, id) in events {
            let before = primary(&net);
            match event {
                0 => probed(&mut net, &[id], &[]),
                1 => probed(&mut net, &[], &[id]),
                2 => approve(&mut net, id, &[]),
                3 => approve(&mut net, id, &[SUBNET]),
                4 => disconnect(&mut net, id),
                _ => _ = net.open(NodeId(id), 1, 1),
            }
            let routers = || net.state.routers_of(SUBNET.parse().unwrap());
            let availability = |id| net.state.router_rank(id).availability;
            let best = routers().map(availability).min();
            let is_best = |id| {
                routers().any(|router| Some(router.0) == id && Some(availability(router)) == best)
            };
            prop_assert_eq!(is_best(primary(&net)), best.is_some());
            prop_assert!(!is_best(before) || primary(&net) == before);
        }
    }
}
