//! Lists of access, and their comparison with the packet filters that nodes get.

use proptest::prelude::*;
use serde_json::json;

use super::agreement::{gets_through, policy, rule};
use super::*;

const NODES: [&str; 7] = ["laptop", "phone", "desk", "web", "db", "router", "exit"];

#[test]
fn without_a_policy_everything_that_has_a_route_is_reachable() {
    let all = "1 2 3 4 5 6 7 10.1.0.0/16";
    let expected = format!("0: {all} -> {all} autogroup:internet: * Any");
    assert_eq!(lines(&access(&tailnet().state)), [expected]);
}

#[test]
fn access_under_a_posture_names_it() {
    let mut net = tailnet();
    net.set_policy(
        r#"{"postures": {"posture:linux": ["node:os == 'linux'"]}, "grants": [
            {"src": ["alice@"], "dst": ["bob@"], "ip": ["22"]},
            {"src": ["alice@"], "dst": ["bob@"], "ip": ["5432"], "srcPosture": ["posture:linux"]}]}"#,
    );
    let entries = access(&net.state).entries;
    let postures = Vec::from_iter(entries.iter().map(|entry| entry.postures.join(" ")));
    assert_eq!(postures, ["", "posture:linux"]);
}

#[test]
fn many_capabilities_at_many_destinations_end_at_a_limit() {
    let mut net = tailnet();
    let values: Vec<_> = (0..1000).map(|number| json!({ "n": number })).collect();
    let app = json!({ "example.com/files": values });
    let subnets = Vec::from_iter((0..100).map(|number| format!("10.1.{number}.0/24")));
    let text = json!({"grants": [{"src": ["bob@"], "dst": subnets, "app": app}]});
    net.set_policy(&text.to_string());
    let list = access(&net.state);
    assert!(!list.complete && list.entries.len() < 100);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(48))]

    #[test]
    fn the_list_agrees_with_the_filters(rules in proptest::collection::vec(rule(), 0..5)) {
        let mut net = tailnet();
        net.set_policy(&policy(&rules, &json!([])));
        let (compiled, list) = (Engine::of(&net.state), access(&net.state));
        for (src, dst) in (0..7).flat_map(|src| (0..7).map(move |dst| (src, dst))) {
            for how in [(6, 22), (17, 53), (6, 1500)].into_iter().filter(|_| src != dst) {
                let passes = gets_through(&net, &compiled, NODES[src], NODES[dst], how);
                prop_assert_eq!(has(&list, [src, dst], how), passes, "{} {} {:?}", src, dst, how);
            }
        }
    }
}

fn lines(list: &AccessList) -> Vec<String> {
    assert!(list.complete);
    let hosts = |end: &AccessEnd| {
        let hosts = &list.hosts[end.hosts];
        [&hosts.nodes[..], &hosts.networks].concat().join(" ")
    };
    let line = |entry: &AccessEntry| {
        let src = hosts(&entry.src);
        let dst = hosts(&entry.dst);
        let services = entry.services.join(" ");
        format!("{}: {src} -> {dst}: {services} {:?}", entry.line, entry.owners)
    };
    list.entries.iter().map(line).collect()
}

/// Returns true if the list has a connection between the nodes at these positions of [`NODES`].
fn has(list: &AccessList, [src, dst]: [usize; 2], (protocol, port): (u8, u16)) -> bool {
    let has_node = |end: &AccessEnd, node: usize| {
        let id = (node + 1).to_string();
        list.hosts[end.hosts].nodes.contains(&id)
    };
    let has_port = |service: &String| {
        let prefix = if protocol == 6 { "tcp:" } else { "udp:" };
        let ports = crate::sets::ports::parse_ports(service.trim_start_matches(prefix));
        let mut ranges = ports.into_iter().flatten();
        ranges.any(|range| (range.first..=range.last).contains(&port))
    };
    let owners = if src + dst == 1 { Owners::Same } else { Owners::Other };
    list.entries.iter().any(|entry| {
        [Owners::Any, owners].contains(&entry.owners)
            && has_node(&entry.src, src)
            && has_node(&entry.dst, dst)
            && entry.services.iter().any(has_port)
    })
}
