//! Lists of access, and their comparison with the packet filters that nodes get.

use proptest::prelude::*;
use serde_json::json;

use super::super::access::compare;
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
fn a_change_lists_only_what_differs() {
    let [gained, lost] = changes(
        r#""acls": [{"action": "accept", "src": ["alice@"], "dst": ["tag:db:22,80-90"]}]"#,
        r#""grants": [{"src": ["alice@", "bob@"], "dst": ["tag:db"], "ip": ["80-85", "tcp:22"]}]"#,
    );
    assert_eq!(gained, ["1: 3 -> 5: 80-85 tcp:22 Any"]);
    assert_eq!(lost, ["1: 1 2 -> 5: 86-90 udp:22 Any"]);
}

#[test]
fn a_rule_in_another_form_changes_nothing() {
    let changed = changes(
        r#""grants": [{"src": ["autogroup:member"], "dst": ["autogroup:self"], "ip": ["*"]}]"#,
        r#""acls": [{"action": "accept", "src": ["alice@"], "dst": ["alice@:*"]}]"#,
    );
    assert!(changed.iter().all(Vec::is_empty), "{changed:?}");
}

#[test]
fn logins_and_subnets_are_access_too() {
    let [gained, lost] = changes(
        r#""grants": [{"src": ["bob@"], "dst": ["10.0.0.0/8"], "ip": ["*"]}]"#,
        r#""grants": [{"src": ["bob@"], "dst": ["10.1.0.0/17"], "ip": ["*"]}],
        "ssh": [{"action": "check", "src": ["bob@"], "dst": ["tag:db"], "users": ["root"]}]"#,
    );
    assert_eq!(gained, ["2: 3 -> 5: ssh:root (check) Any"]);
    assert_eq!(lost, ["1: 3 -> 10.1.128.0/17: * Any"]);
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
fn removing_a_check_is_a_gain() {
    let rule =
        |action| json!({"action": action, "src": ["bob@"], "dst": ["tag:db"], "users": ["root"]});
    let (accept, check) = (rule("accept"), rule("check"));
    let [gained, _] =
        changes(&format!(r#""ssh": [{accept}, {check}]"#), &format!(r#""ssh": [{accept}]"#));
    assert_eq!(gained, ["1: 3 -> 5: ssh:root Any"]);
}

#[test]
fn another_value_of_a_capability_is_a_gain() {
    let grant = |value| {
        let app = json!({"example.com/files": [{"mode": value}]});
        format!(r#""grants": [{{"src": ["bob@"], "dst": ["tag:db"], "app": {app}}}]"#)
    };
    let [gained, _] = changes(&grant("ro"), &grant("rw"));
    let expected = r#"1: 3 -> 5: app:example.com/files {"mode":"rw"} Any"#;
    assert_eq!(gained, [expected]);
}

#[test]
fn many_capabilities_at_many_destinations_end_at_a_limit() {
    let net = tailnet();
    let values: Vec<_> = (0..1000).map(|number| json!({ "n": number })).collect();
    let app = json!({ "example.com/files": values });
    let subnets = Vec::from_iter((0..100).map(|number| format!("10.1.{number}.0/24")));
    let text = json!({"grants": [{"src": ["bob@"], "dst": subnets, "app": app}]});
    let changes = access_changes(&text.to_string(), &net.state).unwrap();
    assert!(!changes.gained.complete && changes.gained.entries.len() < 100);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(48))]

    #[test]
    fn changes_agree_with_the_filters(
        before in proptest::collection::vec(rule(), 0..5),
        after in proptest::collection::vec(rule(), 0..5),
    ) {
        let net = tailnet();
        let [old, new] = [before, after].map(|rules| engine(&net, &policy(&rules, &json!([]))));
        let changes = compare(&old, &new);
        for (src, dst) in (0..7).flat_map(|src| (0..7).map(move |dst| (src, dst))) {
            for how in [(6, 22), (17, 53), (6, 1500)].into_iter().filter(|_| src != dst) {
                let [was, is] =
                    [&old, &new].map(|policy| gets_through(&net, policy, NODES[src], NODES[dst], how));
                let listed = [&changes.gained, &changes.lost].map(|entries| has(entries, [src, dst], how));
                prop_assert_eq!(listed, [is && !was, was && !is], "{} {} {:?}", src, dst, how);
            }
        }
    }
}

fn changes(before: &str, after: &str) -> [Vec<String>; 2] {
    let net = tailnet();
    let compile = |rules| engine(&net, &format!(r#"{{"tagOwners": {{"tag:db": []}}, {rules}}}"#));
    let changes = compare(&compile(before), &compile(after));
    [lines(&changes.gained), lines(&changes.lost)]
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
