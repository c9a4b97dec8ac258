//! Audiences under a company's policy: they contain all affected nodes, and few others.

use std::fmt::Debug;
use std::sync::Arc;

use hydrascale_proto::state::v1 as pb;
use hydrascale_state::testing::{Company, PolicyEdit, Tailnet, op};
use hydrascale_types::NodeId;
use proptest::prelude::*;
use serde_json::json;

use crate::testing::{Netmaps, frames_for};
use crate::{DeltaFrames, Encoding, NetmapInput};

/// Size with 30 servers, and four teams of 45, 45, 40 and 40 laptops.
const NODES: usize = 200;
const ROUTER: NodeId = NodeId(Company::ROUTER as u64 + 1);
const SHARED_SERVERS: [NodeId; 2] = [NodeId(1), NodeId(2)];

#[test]
fn a_policy_edit_does_not_wake_all_streams() {
    let company = Company::new(NODES);
    let mut net = tailnet();
    for edit in PolicyEdit::ALL {
        for policy in [company.policy_with(edit), company.policy()] {
            net.set_policy(&policy.to_string());
            assert_eq!(receivers(&mut net), company.affected_by(edit).len(), "{edit:?}");
        }
    }
}

#[test]
fn a_service_that_nobody_may_use_does_not_wake_all_streams() {
    let mut net = tailnet();
    net.put_service(&[]);
    assert_eq!(receivers(&mut net), 0);
}

#[test]
fn a_team_service_on_shared_servers_does_not_wake_all_streams() {
    let mut net = tailnet();
    net.put_service(&["tag:team1"]);
    assert_eq!(receivers(&mut net), 45);
    for host in SHARED_SERVERS {
        net.advertise(host, "tcp:80", true);
    }
    receivers(&mut net);
    for approved in [true, false] {
        for host in SHARED_SERVERS {
            net.decide_host(host, Some(approved));
            assert!((10..=47).contains(&receivers(&mut net)));
        }
    }
}

#[test]
fn a_new_route_of_a_team_does_not_wake_all_streams() {
    let mut net = tailnet();
    let routes = ["10.200.0.0/24", "10.200.1.0/24"];
    net.report(ROUTER, &json!({"OS": "linux", "RoutableIPs": routes}).to_string());
    assert_eq!(receivers(&mut net), 20 + 45 + 1);
    net.set_routes(ROUTER, &routes);
    assert_eq!(receivers(&mut net), 20 + 45 + 1);
}

#[test]
fn the_first_ci_node_does_not_wake_all_streams() {
    let mut net = tailnet();
    let id = net.join_company(Company::new(NODES), NODES);
    assert_eq!(receivers(&mut net), 20 + 2);
    net.delete(id);
    assert_eq!(receivers(&mut net), 20 + 2);
}

#[test]
fn the_first_temporary_access_does_not_wake_all_streams() {
    let mut net = tailnet();
    net.ok(op::grant_access(2, Company::ON_CALL, 60_000));
    assert_eq!(receivers(&mut net), 5 + 2);
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 8, max_shrink_iters: 100, ..ProptestConfig::default() })]

    #[test]
    fn no_change_of_nodes_routes_or_services_misses_a_stream(
        // Two shared servers, the exit node, the router, the servers of teams, and two laptops.
        steps in prop::collection::vec((0..12_u8, 19..33_u64, 0..32_usize, any::<bool>()), 1..80),
    ) {
        let company = Company::new(Company::NODES_MIN);
        let mut net = Netmaps::of(Tailnet::company(company));
        net.start_replica(1);
        net.put_service(&["tag:team1"]);
        for (kind, id, variant, ends_batch) in steps {
            change(&mut net, kind, NodeId(id), variant);
            if ends_batch {
                deliver(&mut net);
            }
        }
        deliver(&mut net);
    }
}

fn change(net: &mut Netmaps, kind: u8, id: NodeId, variant: usize) {
    const ROUTES: [&str; 5] =
        ["10.1.0.0/16", "10.200.0.0/24", "10.200.1.0/24", "0.0.0.0/0", "::/0"];
    const TAGS: [&str; 5] = ["tag:ci", "tag:exit", "tag:server", "tag:team0", "tag:team3"];
    let company = Company::new(Company::NODES_MIN);
    let tags = [TAGS[variant % TAGS.len()]];
    let is_even = variant.is_multiple_of(2);
    match kind {
        0 | 1 => {
            let chosen = (0..ROUTES.len()).filter(|bit| (variant >> bit) & 1 == 1);
            net.report(id, &json!({"OS": "linux", "RoutableIPs": ROUTES}).to_string());
            net.set_routes(id, &Vec::from_iter(chosen.map(|bit| ROUTES[bit])));
        }
        2 => net.tag(id, &tags),
        3 => net.put_service(&tags),
        4 | 5 => {
            net.advertise(id, "tcp:80", variant > 8);
            net.decide_host(id, Some(true));
        }
        6 => net.decide_host(id, Some(is_even)),
        7 => net.connect(id, 1),
        8 => net.probe(id, is_even),
        9 => {
            net.join_company(company, Company::NODES_MIN + variant);
        }
        10 if is_even => net.delete(id),
        10 => drop(net.apply(pb::DeleteService { name: "svc:web".to_owned() })),
        _ => net.set_policy(&company.policy_with(PolicyEdit::ALL[variant % 4]).to_string()),
    }
}

fn tailnet() -> Netmaps {
    Netmaps::of(Tailnet::company(Company::new(NODES)))
}

/// Returns the number of nodes that get a message, and checks that few others are woken.
#[track_caller]
fn receivers(net: &mut Netmaps) -> usize {
    let Delivery { woken, receivers } = deliver(net);
    assert!(woken <= 2 * receivers + 20, "{woken} streams are woken for {receivers} messages");
    receivers
}

#[derive(Default)]
struct Delivery {
    woken: usize,
    receivers: usize,
}

/// Takes the delta, and checks it against an input that is built from scratch.
fn deliver(net: &mut Netmaps) -> Delivery {
    let delta = net.take_delta();
    let (before, after) = (delta.before(), delta.netmap_input());
    let rebuilt = NetmapInput::of(after.index, Arc::clone(&after.state));
    let audience = delta.audience();
    let mut delivery = Delivery::default();
    for id in after.state.nodes().map(|node| node.id) {
        let expected = results(&rebuilt, id);
        assert_eq!(results(after, id), expected, "node {id}");
        if before.state.node(id).is_none() {
            continue;
        }
        let is_woken = audience.contains(id);
        let receives = is_woken && frames_for(net, &delta, id, Encoding::Raw) != DeltaFrames::Empty;
        assert!(receives || results(before, id) == expected, "node {id} gets no message");
        delivery.woken += usize::from(is_woken);
        delivery.receivers += usize::from(receives);
    }
    delivery
}

/// Returns the parts of a netmap that depend on the policy.
fn results(input: &NetmapInput, id: NodeId) -> impl Debug + PartialEq + use<> {
    let peers = Vec::from_iter(input.engine.peers(id).map(|peer| (peer, input.routes(id, peer))));
    (peers, input.filter(id), input.ssh_policy(id), input.engine.attributes(id))
}
