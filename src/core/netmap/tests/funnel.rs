//! Netmaps of Funnel nodes, their ingresses, and all other nodes.

use hydrascale_types::NodeId;
use hydrascale_types::tailcfg::MapResponse;
use serde_json::json;

use super::rust_client::{lock, sign};
use crate::testing::{Netmaps, full_map};
use crate::{Encoding, FunnelProblem};

/// Policy that allows everything, and makes the nodes with `tag:web` ingresses.
pub(super) const POLICY: &str = r#"{"tagOwners": {"tag:web": []},
    "grants": [{"src": ["*"], "dst": ["*"], "ip": ["*"], "app": {"example.com/cap/all": [{}]}}],
    "ssh": [{"action": "accept", "src": ["autogroup:tagged"], "dst": ["tag:web"], "users": ["root"]}],
    "nodeAttrs": [{"target": ["tag:web"], "attr": ["funnel-ingress"]},
                  {"target": ["alice@"], "attr": ["funnel"]}]}"#;
pub(super) const HOSTINFO: &str = r#"{"IngressEnabled":true,"sshHostKeys":["key"],
    "RoutableIPs":["10.1.0.0/16","0.0.0.0/0","::/0"]}"#;
const PORTS: &str = "https://tailscale.com/cap/funnel-ports?ports=443,8443,10000";

const PUBLISHED: NodeId = NodeId(1);
const IDLE: NodeId = NodeId(2);
const FORBIDDEN: NodeId = NodeId(3);
const INGRESS: NodeId = NodeId(4);

/// Creates a tailnet in which all nodes but one have Funnel on and are routers and exit nodes.
fn tailnet(policy: &str) -> Netmaps {
    let mut net = Netmaps::new();
    for (device, user) in [(1, "alice"), (2, "alice"), (3, "bob"), (4, "bob")] {
        net.join(device, device + 10, user).unwrap();
    }
    net.set_policy(policy);
    net.tag(INGRESS, &["tag:web"]);
    for id in [PUBLISHED, FORBIDDEN, INGRESS] {
        net.report(id, HOSTINFO);
        net.set_routes(id, &["10.1.0.0/16", "0.0.0.0/0"]);
    }
    net.take_delta();
    net
}

fn map(net: &Netmaps, id: NodeId) -> MapResponse {
    full_map(&net.netmap_input(), &net.config, id, net.now, Encoding::Raw)
}

fn peers(net: &Netmaps, id: NodeId) -> Vec<NodeId> {
    map(net, id).peers.iter().map(|peer| peer.id).collect()
}

fn published(net: &Netmaps) -> Vec<NodeId> {
    net.netmap_input().funnel_nodes().map(|node| node.id).collect()
}

#[test]
fn an_ingress_and_the_funnel_nodes_see_only_each_other_whatever_the_rules_allow() {
    let without_rules = r#"{"tagOwners": {"tag:web": []}, "nodeAttrs": [
        {"target": ["tag:web"], "attr": ["funnel-ingress", "funnel"]},
        {"target": ["alice@"], "attr": ["funnel"]}]}"#;
    for policy in [POLICY, without_rules] {
        let net = tailnet(policy);
        assert_eq!(published(&net), [PUBLISHED]);
        assert_eq!(peers(&net, INGRESS), [PUBLISHED]);
        assert_eq!(peers(&net, PUBLISHED), [IDLE, FORBIDDEN, INGRESS]);
        assert_eq!(peers(&net, IDLE), [PUBLISHED, FORBIDDEN]);
        assert_eq!(peers(&net, FORBIDDEN), [PUBLISHED, IDLE]);

        let of_ingress = map(&net, INGRESS);
        assert_eq!(of_ingress.packet_filters["base"], Some(Vec::new()));
        assert_eq!(of_ingress.ssh_policy.unwrap().rules, []);
        let node = &of_ingress.peers[0];
        assert_eq!(node.allowed_ips.as_ref(), Some(&node.addresses));
        assert!(node.cap_map.contains_key(PORTS));
    }
}

#[test]
fn a_funnel_node_gives_the_ingress_its_capability_and_nothing_else() {
    let net = tailnet(POLICY);
    let map = map(&net, PUBLISHED);
    let own = map.node.unwrap().cap_map;
    assert!(["funnel", "https", PORTS].iter().all(|name| own.contains_key(*name)));

    let ingress = map.peers.last().unwrap();
    assert!(ingress.is_jailed && ingress.hostinfo.as_ref().unwrap().sharee_node);
    assert_eq!(ingress.allowed_ips.as_ref(), Some(&ingress.addresses));
    assert_ne!(ingress.user, hydrascale_types::TailnetId::FIRST.tagged_devices());
    assert!(map.user_profiles.iter().any(|profile| profile.id == ingress.user));

    let filter = map.packet_filters["base"].as_ref().unwrap();
    let (last, others) = filter.split_last().unwrap();
    let grant = json!({
        "SrcIPs": ["100.64.0.4", "fd7a:115c:a1e0::4"],
        "CapGrant": [{
            "Dsts": ["100.64.0.1/32", "fd7a:115c:a1e0::1/128"],
            "CapMap": {"https://tailscale.com/cap/ingress": []},
        }],
    });
    assert_eq!(json!(last), grant);
    assert_eq!(others.len(), 2);
    for rule in others {
        let has = |entry: &str| rule.src_ips.iter().any(|source| source == entry);
        assert!(has("100.64.0.0/30") && has("100.64.0.5-100.115.91.255"), "{rule:?}");
        assert!(has("fd7a:115c:a1e0::/126") && !has("fd7a:115c:a1e0::/48"), "{rule:?}");
    }
}

#[test]
fn the_ingress_gets_the_ports_of_the_policy_and_the_client_also_443() {
    let ports = "https://tailscale.com/cap/funnel-ports?ports=";
    let net = tailnet(&POLICY.replace(r#""funnel"]"#, &format!(r#""funnel", "{ports}8443"]"#)));
    let enforced = &map(&net, INGRESS).peers[0].cap_map;
    assert!(enforced.keys().eq([&format!("{ports}8443")]));
    let own = map(&net, PUBLISHED).node.unwrap().cap_map;
    let lists = own.keys().filter(|name| name.starts_with(ports));
    assert!(lists.eq([&format!("{ports}443,8443")]));
}

#[test]
fn a_node_is_withdrawn_with_its_attribute_its_authorization_or_its_key() {
    let changes: [fn(&mut Netmaps); 3] = [
        |net| net.set_policy(&POLICY.replace(r#""funnel"]"#, r#""other"]"#)),
        |net| net.suspend(1, true),
        |net| net.expire(PUBLISHED, Some(-1)),
    ];
    for change in changes {
        let mut net = tailnet(POLICY);
        change(&mut net);
        net.take_delta();
        assert_eq!(published(&net), []);
        assert!(map(&net, INGRESS).peers.iter().all(|peer| peer.expired));
    }
}

#[test]
fn without_an_ingress_tag_clients_do_not_get_the_attribute() {
    let net = tailnet(&POLICY.replace("funnel-ingress", "other"));
    let own = map(&net, PUBLISHED).node.unwrap().cap_map;
    assert!(!own.keys().any(|name| name.contains("funnel")));
}

/// Creates the tailnet with a connected ingress.
fn working() -> Netmaps {
    let mut net = tailnet(POLICY);
    net.start_replica(1);
    net.connect(INGRESS, 1);
    assert_eq!(problem(&mut net), None);
    net
}

fn problem(net: &mut Netmaps) -> Option<FunnelProblem> {
    net.take_delta();
    net.netmap_input().funnel_problem(PUBLISHED)
}

#[test]
fn every_way_to_lose_funnel_has_its_problem() {
    use FunnelProblem::*;
    type Change = fn(&mut Netmaps);
    let changes: [(FunnelProblem, Change); 11] = [
        (NoAccess, |net| net.expire(PUBLISHED, Some(-1))),
        (NotAllowed, |net| net.tag(PUBLISHED, &["tag:other"])),
        (NotAllowed, |net| net.tag(PUBLISHED, &["tag:web"])),
        (NotAllowed, |net| net.set_policy("{}")),
        (NoPort, |net| {
            net.set_policy(&POLICY.replace(r#""funnel"]"#, &format!(r#""funnel", "{PORTS}x"]"#)));
        }),
        (LockedOut, |net| {
            lock(net, &[11, 14]);
            net.join(1, 21, "alice").unwrap();
            net.report(PUBLISHED, HOSTINFO);
        }),
        (Renamed, |net| net.rename(PUBLISHED, "shop")),
        (NoIngress, |net| net.delete(INGRESS)),
        (IngressExpired, |net| net.expire(INGRESS, Some(-1))),
        (IngressLockedOut, |net| lock(net, &[11])),
        (IngressOffline, |net| {
            net.disconnect(INGRESS);
            net.tick_after(60_000);
        }),
    ];
    for (expected, change) in changes {
        let mut net = working();
        change(&mut net);
        assert_eq!(problem(&mut net), Some(expected));
        assert_eq!(net.netmap_input().funnel_problem(IDLE), None);
    }
}

#[test]
fn one_signed_ingress_is_enough() {
    let mut net = working();
    lock(&mut net, &[11]);
    net.tag(IDLE, &["tag:web"]);
    net.connect(IDLE, 1);
    assert_eq!(problem(&mut net), Some(FunnelProblem::IngressLockedOut));
    sign(&mut net, 14);
    assert_eq!(problem(&mut net), None);
}

#[test]
fn the_problem_of_a_new_name_outlasts_a_restart_and_ends_with_a_reset() {
    let mut net = working();
    net.rename(PUBLISHED, "shop");
    let reset = r#"{"Services": [{"Proto": "peerapi4", "Port": 1}]}"#;
    for (off, expected) in [("{}", Some(FunnelProblem::Renamed)), (reset, None)] {
        net.report(PUBLISHED, off);
        assert_eq!(problem(&mut net), None);
        net.report(PUBLISHED, HOSTINFO);
        assert_eq!(problem(&mut net), expected);
    }
    net.rename(PUBLISHED, "other");
    net.rename(PUBLISHED, "shop");
    assert_eq!(problem(&mut net), None);
}
