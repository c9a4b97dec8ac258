//! Lists of access, and their comparison with the packet filters that nodes get.

use hydrascale_types::UserId;
use proptest::prelude::*;
use serde_json::json;

use super::agreement::{gets_through, policy, rule};
use super::*;

const NODES: [&str; 7] = ["laptop", "phone", "desk", "web", "db", "router", "exit"];

#[test]
fn without_a_policy_everything_that_has_a_route_is_reachable() {
    let all = "1 2 3 4 5 6 7 10.1.0.0/16";
    let expected = format!("0: {all} -> {all} autogroup:internet: * Any");
    assert_eq!(lines(&all_access(&tailnet())), [expected]);
}

#[test]
fn access_under_a_posture_names_it() {
    let mut net = tailnet();
    net.set_policy(
        r#"{"postures": {"posture:linux": ["node:os == 'linux'"]}, "grants": [
            {"src": ["alice@"], "dst": ["bob@"], "ip": ["22"]},
            {"src": ["alice@"], "dst": ["bob@"], "ip": ["5432"], "srcPosture": ["posture:linux"]}]}"#,
    );
    let entries = all_access(&net).entries;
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
    let list = all_access(&net);
    assert!(!list.complete && list.entries.len() < 100);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(48))]

    #[test]
    fn the_list_agrees_with_the_filters(rules in proptest::collection::vec(rule(), 0..5)) {
        let mut net = tailnet();
        net.set_policy(&policy(&rules, &json!([])));
        let (compiled, list) = (Engine::of(&net.state), all_access(&net));
        for (src, dst) in (0..7).flat_map(|src| (0..7).map(move |dst| (src, dst))) {
            for how in [(6, 22), (17, 53), (6, 1500)].into_iter().filter(|_| src != dst) {
                let passes = gets_through(&net, &compiled, NODES[src], NODES[dst], how);
                prop_assert_eq!(has(&list, [src, dst], how), passes, "{} {} {:?}", src, dst, how);
            }
        }
    }

    #[test]
    fn groups_and_the_rules_of_a_person_agree_with_the_report(
        rules in proptest::collection::vec(rule(), 0..5),
        expired in proptest::option::of(1..4_u64),
        granted in proptest::option::of(1..4_u64),
    ) {
        let mut net = tailnet();
        net.set_policy(&policy(&rules, &json!([])));
        net.ok(op::requestable("group:none"));
        if let Some(user) = granted {
            net.ok(op::grant_access(user, "group:none", 60_000));
        }
        if let Some(node) = expired {
            net.expire(NodeId(node), Some(0));
        }
        let compiled = Engine::of(&net.state);
        let all_groups = groups(&compiled, &net.state);
        for (id, name) in (1..).zip(["alice", "bob", "carol"]) {
            let query = ReportQuery { user: Some(name.to_owned()), ..ReportQuery::default() };
            let rows = access_report(&compiled, &net.state, &query, net.now).unwrap().rows;
            let filter = AccessFilter { name: Some(name.to_owned()), port: None, includes_idle: true };
            let list = access(&compiled, &net.state, &filter, net.now);
            let own = Vec::from_iter(net.state.nodes_by_user(UserId(id)).map(|node| node.id.to_string()));
            let is_of = |entry: &AccessEntry, row: &ReportRow| {
                entry.src.selector == row.source && entry.dst.selector == row.destination
            };
            for row in &rows {
                prop_assert!(list.entries.iter().any(|entry| is_of(entry, row)), "{:?}", row);
                if let Some(group) = all_groups.get(&row.source) {
                    let is_member = group.members.iter().any(|member| member.user == Some(UserId(id)));
                    prop_assert!(is_member || row.access == Tenure::Requestable, "{:?}", row);
                }
            }
            for entry in &list.entries {
                let is_source = list.hosts[entry.src.hosts].nodes.iter().any(|node| own.contains(node));
                let is_reported = rows.iter().any(|row| is_of(entry, row));
                prop_assert!(!is_source || is_reported, "{}: {:?}", name, entry);
            }
        }
    }
}

fn all_access(net: &Tailnet) -> AccessList {
    access(&Engine::of(&net.state), &net.state, &AccessFilter::default(), net.now)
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
