//! Netmaps of the hosts and the users of a service.

use hydrascale_policy::check;
use hydrascale_proto::state::v1 as pb;
use hydrascale_types::tailcfg::MapResponse;
use hydrascale_types::{Meter, NodeId};
use serde_json::json;

use crate::Encoding;
use crate::testing::{Netmaps, full_map};

pub(super) const POLICY: &str = r#"{"tagOwners": {"tag:web": [], "tag:site": []},
    "autoApprovers": {"services": {"svc:web": ["tag:web"]}},
    "grants": [{"src": ["alice@"], "dst": ["svc:web"], "ip": ["tcp:80"]},
               {"src": ["bob@"], "dst": ["tag:site"], "ip": ["tcp:80"], "app": {"a.test/b": [{}]}}]}"#;
const HOSTS: [NodeId; 2] = [NodeId(1), NodeId(2)];
const STRANGER: NodeId = NodeId(3);
const VIEWER: NodeId = NodeId(4);
const ADDRESS: &str = "100.64.0.12";

/// Creates two hosts, a node of bob, eight nodes of alice, and the service.
fn tailnet() -> Netmaps {
    let mut net = Netmaps::new();
    net.config.dns.certificates = true;
    net.start_replica(1);
    for device in 1..=11 {
        let user = if device == 3 { "bob" } else { "alice" };
        let id = net.join(device, device + 20, user).unwrap();
        net.connect(id, 1);
    }
    net.set_policy(POLICY);
    net.put_service(&[]);
    for host in HOSTS {
        net.tag(host, &["tag:web"]);
        net.advertise(host, "tcp:80", true);
    }
    net
}

fn map(net: &mut Netmaps, id: NodeId) -> MapResponse {
    net.take_delta();
    full_map(&net.netmap_input(), &net.config, id, net.now, Encoding::Raw)
}

fn host_of(net: &mut Netmaps, viewer: NodeId) -> Option<NodeId> {
    let peers = map(net, viewer).peers.into_iter();
    let mut hosts = peers.filter(|peer| json!(peer.allowed_ips).to_string().contains(ADDRESS));
    let host = hosts.next().map(|peer| peer.id);
    assert_eq!(hosts.next(), None, "two peers have the address");
    host
}

/// Returns the numbers of viewers of the two hosts.
fn loads(net: &mut Netmaps) -> [usize; 2] {
    let hosts = Vec::from_iter((4..=11).map(|id| host_of(net, NodeId(id))));
    HOSTS.map(|host| hosts.iter().filter(|chosen| **chosen == Some(host)).count())
}

fn set_home(net: &mut Netmaps, node: NodeId, region: u32) {
    let update = pb::UpdateNode { home_derp: Some(region), ..Default::default() };
    net.update(node, update);
}

#[test]
fn a_host_gets_the_addresses_a_filter_for_them_and_the_name_for_its_certificate() {
    let mut net = tailnet();
    let map = map(&mut net, HOSTS[0]);
    let attributes = map.node.unwrap().cap_map;
    assert_eq!(attributes["service-host"].len(), 1);
    assert_eq!(attributes["service-host"][0]["svc:web"][0], ADDRESS);
    let filter = json!(map.packet_filters["base"]);
    assert_eq!(filter.as_array().unwrap().len(), 1);
    assert_eq!(filter[0]["DstPorts"][0]["IP"], ADDRESS);
    assert!(!filter[0]["SrcIPs"].to_string().contains("\"100.64.0.3\""));
    assert!(map.dns_config.unwrap().cert_domains[1].starts_with("web."));
}

#[test]
fn a_node_without_a_grant_learns_nothing_until_a_tag_of_the_service_gives_it_one() {
    let mut net = tailnet();
    let text = json!(map(&mut net, STRANGER)).to_string();
    assert!(!text.contains(ADDRESS) && !text.contains("web"), "{text}");
    net.put_service(&["tag:site"]);
    assert!(host_of(&mut net, STRANGER).is_some());
    let records = map(&mut net, STRANGER).dns_config.unwrap().extra_records;
    assert_eq!(records[0].value, ADDRESS);
}

#[test]
fn viewers_are_spread_over_the_hosts_that_are_ready_healthy_and_approved() {
    let mut net = tailnet();
    let [one, two] = HOSTS;
    assert_eq!(loads(&mut net), [4, 4]);
    let faults: [fn(&mut Netmaps, NodeId); 6] = [
        |net, host| net.advertise(host, "tcp:80", false),
        |net, host| net.advertise(host, "tcp:81", true),
        |net, host| net.probe(host, false),
        |net, host| net.decide_host(host, Some(false)),
        |net, host| net.tag(host, &["tag:site"]),
        |net, host| net.expire(host, Some(0)),
    ];
    for (number, fault) in faults.into_iter().enumerate() {
        let mut net = tailnet();
        net.take_delta();
        fault(&mut net, one);
        assert_eq!(loads(&mut net), [0, 8], "fault {number}");
    }
    net.probe(one, false);
    net.advertise(two, "tcp:80", false);
    assert_eq!(loads(&mut net), [8, 0], "a failing host is better than none");
}

#[test]
fn a_viewer_prefers_its_region_and_stays_when_a_relay_fails() {
    for (near, far) in [(HOSTS[0], HOSTS[1]), (HOSTS[1], HOSTS[0])] {
        let mut net = tailnet();
        for (node, region) in [(near, 900), (far, 901), (VIEWER, 900)] {
            set_home(&mut net, node, region);
        }
        assert_eq!(host_of(&mut net, VIEWER), Some(near));
        set_home(&mut net, VIEWER, 901);
        set_home(&mut net, near, 902);
        assert_eq!(host_of(&mut net, VIEWER), Some(near));
    }
}

#[test]
fn a_move_to_another_host_makes_no_viewer_rebuild_its_netmap() {
    let mut net = tailnet();
    let host = host_of(&mut net, VIEWER).unwrap();
    net.advertise(host, "tcp:80", false);
    let delta = net.take_delta();
    let viewer = net.state.node(VIEWER).unwrap();
    let message = delta.message(&net.config, viewer, &delta.plan(VIEWER)).unwrap();
    assert_eq!(message.peers_changed.len(), 2);
    assert!(message.node.is_none() && message.dns_config.is_none());
}

#[test]
fn policy_tests_know_services() {
    let mut net = tailnet();
    net.take_delta();
    let with_test =
        |test: &serde_json::Value| POLICY.replacen('{', &format!("{{\"tests\": [{test}],"), 1);
    let by_address = format!("{ADDRESS}:80");
    for (test, passes) in [
        (
            json!({"src": "alice@", "accept": ["svc:web:80", by_address], "deny": ["svc:web:81"]}),
            true,
        ),
        (json!({"src": "bob@", "deny": ["svc:web:80", by_address]}), true),
        (json!({"src": "bob@", "accept": ["svc:web:80"]}), false),
        (json!({"src": "bob@", "deny": ["svc:typo:80"]}), false),
    ] {
        let result = check(&with_test(&test), &net.state);
        assert_eq!(result.is_ok(), passes, "{test}: {result:?}");
    }
    let early = with_test(&json!({"src": "alice@", "accept": ["svc:web:80"]}));
    let warnings = check(&early.replace("svc:web", "svc:later"), &net.state);
    assert!(warnings.unwrap().to_string().contains("does not exist"));
}

#[test]
fn the_operator_finds_the_domain_of_services_in_the_login_name_of_its_proxy() {
    let mut net = tailnet();
    net.report(HOSTS[0], r#"{"App":"k8s-operator-proxygroup-ingress"}"#);
    let mut login_name = |viewer, node| {
        let map = map(&mut net, viewer);
        let mut nodes = map.node.iter().chain(&map.peers);
        let user = nodes.find(|candidate| candidate.id == node).unwrap().user;
        let profile = map.user_profiles.into_iter().find(|profile| profile.id == user);
        profile.unwrap().login_name
    };
    assert_eq!(login_name(HOSTS[0], HOSTS[0]), "host1.net.example.com");
    assert_eq!(login_name(VIEWER, HOSTS[0]), "tagged-devices");
    assert_eq!(login_name(HOSTS[1], HOSTS[1]), "tagged-devices");
}

#[test]
fn an_ingress_of_funnel_neither_hosts_nor_uses_a_service() {
    let mut net = tailnet();
    net.set_policy(
        r#"{"tagOwners": {"tag:web": [], "tag:edge": []},
            "autoApprovers": {"services": {"svc:web": ["tag:web"]}},
            "nodeAttrs": [{"target": ["tag:edge"], "attr": ["funnel-ingress"]}],
            "grants": [{"src": ["*"], "dst": ["*"], "ip": ["*"]}]}"#,
    );
    net.tag(HOSTS[0], &["tag:edge", "tag:web"]);
    assert_eq!(loads(&mut net), [0, 8]);
    assert_eq!(host_of(&mut net, HOSTS[0]), None);
}

#[test]
fn a_host_cannot_send_from_the_address_of_its_service() {
    let mut net = tailnet();
    let policy = |source| json!({"grants": [{"src": [source], "dst": ["*"], "ip": ["22"]}]});
    for (source, expected) in [(ADDRESS, json!(null)), ("100.64.0.12/31", json!(["100.64.0.13"]))] {
        net.set_policy(&policy(source).to_string());
        let filter = json!(map(&mut net, VIEWER).packet_filters["base"]);
        assert_eq!(filter[0]["SrcIPs"], expected, "{source}");
    }
}

#[test]
fn a_drained_host_is_routed_to_another_one() {
    let mut net = tailnet();
    net.set_policy(&POLICY.replace("alice@", "tag:web"));
    assert_eq!(host_of(&mut net, HOSTS[0]), None);
    net.advertise(HOSTS[0], "tcp:80", false);
    assert_eq!(host_of(&mut net, HOSTS[0]), Some(HOSTS[1]));
    assert_eq!(host_of(&mut net, HOSTS[1]), None);
}

#[test]
fn viewers_beyond_the_work_limit_count_as_rerouted_without_a_comparison() {
    let mut net = tailnet();
    net.take_delta();
    let before = net.netmap_input();
    net.advertise(HOSTS[0], "tcp:80", false);
    net.take_delta();
    let [exact, limited] = [10_000, 0]
        .map(|limit| before.rerouted_viewers(&net.netmap_input(), &Meter::new("steps", limit)));
    assert_eq!(exact.len(), 4);
    assert!(limited.len() >= 7 && exact.iter().all(|viewer| limited.contains(viewer)));
}

#[test]
fn desktop_apps_list_services_if_their_node_has_any() {
    let mut net = tailnet();
    for (id, expected) in [(VIEWER, true), (STRANGER, false)] {
        let attributes = map(&mut net, id).node.unwrap().cap_map;
        let name = "https://tailscale.com/cap/services-in-desktop-clients";
        assert_eq!(attributes.contains_key(name), expected, "{id}");
    }
}
