//! Comparison of the cited rules with the packet filters that nodes get, and with the policy's own
//! tests where these cover the case.

use std::net::IpAddr;

use hydrascale_state::testing::Tailnet;
use hydrascale_types::tailcfg::{FilterRule, PortRange};
use ipnet::IpNet;
use proptest::prelude::*;

use super::*;
use crate::PolicyErrors;

/// Sources and destinations of rules.
const SELECTORS: [&str; 16] = [
    "*",
    "alice@",
    "bob@",
    "carol@",
    "dave@",
    "group:dev",
    "group:none",
    "tag:web",
    "tag:db",
    "tag:router",
    "autogroup:member",
    "autogroup:tagged",
    "files",
    "office",
    "first",
    "100.64.0.0/30",
];
const OPENINGS: [&str; 8] =
    ["*", "22", "80,443", "tcp:22", "udp:53", "tcp:*", "icmp:*", "1000-2000"];
const ENDS: [&str; 9] =
    ["laptop", "phone", "desk", "web", "db", "router", "exit", "100.64.0.1", "fd7a:115c:a1e0::4"];

/// Generates a rule of `acls` (true) or `grants` (false).
pub(super) fn rule() -> impl Strategy<Value = (bool, serde_json::Value)> {
    let some = |max| proptest::collection::vec(proptest::sample::select(&SELECTORS[..]), 1..=max);
    let dst = prop_oneof![
        4 => some(2).prop_map(|dst| dst.into_iter().map(str::to_owned).collect::<Vec<_>>()),
        1 => Just(vec!["autogroup:self".to_owned()]),
        1 => Just(vec!["autogroup:internet".to_owned()]),
    ];
    let open = proptest::sample::select(&OPENINGS[..]);
    (some(2), dst, open, 0..4_u8, 0..4_u8).prop_map(|(src, dst, open, kind, posture)| {
        let is_self = dst.iter().any(|dst| dst == "autogroup:self");
        let src: Vec<&str> = if is_self { vec!["autogroup:member"] } else { src };
        if kind < 2 {
            let (protocol, ports) = open.split_once(':').unwrap_or(("", open));
            let dst: Vec<String> = dst.iter().map(|dst| format!("{dst}:{ports}")).collect();
            let mut rule = serde_json::json!({
                "action": "accept", "proto": protocol, "src": src, "dst": dst,
            });
            if posture == 0 {
                rule["srcPosture"] = serde_json::json!(["posture:phone"]);
            }
            return (true, rule);
        }
        let mut rule = serde_json::json!({ "src": src, "dst": dst, "ip": [open] });
        if kind == 3 && !is_self {
            rule["via"] = serde_json::json!(["tag:router"]);
        }
        (false, rule)
    })
}

pub(super) fn policy(rules: &[(bool, serde_json::Value)], tests: &serde_json::Value) -> String {
    let of_kind = |wanted: bool| -> Vec<_> {
        let rules = rules.iter().filter(|(is_acl, _)| *is_acl == wanted);
        rules.map(|(_, rule)| rule).collect()
    };
    serde_json::json!({
        "postures": {"posture:phone": ["node:os == 'ios'"]},
        "groups": {"group:dev": ["alice@", "dave@"], "group:none": ["carol@"]},
        "hosts": {"files": "10.1.2.3", "office": "10.1.0.0/16", "first": "100.64.0.1"},
        "tagOwners": {"tag:web": [], "tag:db": [], "tag:router": [], "tag:exit": []},
        "acls": of_kind(true),
        "grants": of_kind(false),
        "tests": tests,
    })
    .to_string()
}

/// Returns true if a client with this filter accepts a packet (Tailscale's `wgengine/filter`).
fn accepts_user(filter: &[FilterRule], src: IpAddr, dst: IpAddr, protocol: u8, port: u16) -> bool {
    let is_icmp = [1, 58].contains(&protocol);
    filter.iter().any(|rule| {
        let protocols: &[i32] =
            if rule.ip_proto.is_empty() { &[6, 17, 1, 58] } else { &rule.ip_proto };
        let mut dsts = rule.dst_ports.iter().flatten();
        (is_icmp || protocols.contains(&protocol.into()))
            && rule.src_ips.iter().any(|text| covers(text, src))
            && dsts.any(|dst_port| {
                let PortRange { first, last } = dst_port.ports;
                covers(&dst_port.ip, dst) && (is_icmp || (first..=last).contains(&port))
            })
    })
}

/// Returns true if `*`, an address, a CIDR or `a-b` includes the address.
fn covers(text: &str, ip: IpAddr) -> bool {
    if text == "*" {
        return true;
    }
    if let Some((first, last)) = text.split_once('-') {
        let (first, last): (IpAddr, IpAddr) = (first.parse().unwrap(), last.parse().unwrap());
        return first.is_ipv4() == ip.is_ipv4() && first <= ip && ip <= last;
    }
    match text.parse::<IpNet>() {
        Ok(net) => net.contains(&ip),
        Err(_) => text.parse::<IpAddr>().unwrap() == ip,
    }
}

/// Returns the node and the addresses of an end of a question.
fn end(net: &Tailnet, text: &str) -> (NodeId, Vec<IpAddr>) {
    if let Ok(ip) = text.parse::<IpAddr>() {
        return (net.state.node_by_ip(ip).unwrap().id, vec![ip]);
    }
    let node = net.state.node_by_given_name(text).unwrap();
    let v4 = node.ipv4.map(IpAddr::from);
    let v6 = node.ipv6.map(IpAddr::from);
    (node.id, v4.into_iter().chain(v6).collect())
}

/// Returns true if a packet passes the filter of the destination node.
pub(super) fn gets_through(
    net: &Tailnet,
    engine: &Engine,
    src: &str,
    dst: &str,
    how: (u8, u16),
) -> bool {
    let (_, sources) = end(net, src);
    let (to, destinations) = end(net, dst);
    let filter = engine.filter(to);
    sources.iter().any(|src| {
        let mut same = destinations.iter().filter(|dst| dst.is_ipv4() == src.is_ipv4());
        same.any(|dst| accepts_user(&filter, *src, *dst, how.0, how.1))
    })
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(48))]

    #[test]
    fn explanations_agree_with_the_filters(rules in proptest::collection::vec(rule(), 0..6)) {
        let mut net = tailnet();
        // One route of the router contains the addresses of nodes, which it does not carry.
        let hostinfo = serde_json::json!({ "OS": "iOS" }).to_string();
        let hostinfo_json = hostinfo.into_bytes().into();
        net.update(NodeId(2), pb::UpdateNode { hostinfo_json, ..Default::default() });
        add_routes(&mut net, NodeId(6), &["10.1.0.0/16", "100.64.0.4/30"]);
        let text = policy(&rules, &serde_json::json!([]));
        let engine = engine(&net, &text);
        for src in ENDS {
            for dst in ENDS.into_iter().filter(|dst| end(&net, src).0 != end(&net, dst).0) {
                for (proto, number, port) in [("tcp", 6, 22), ("udp", 17, 53), ("icmp", 1, 0)] {
                    let asked = match port {
                        0 => dst.to_owned(),
                        port if dst.contains(':') => format!("[{dst}]:{port}"),
                        port => format!("{dst}:{port}"),
                    };
                    let found = explain(&net, &engine, (src, &asked, proto)).unwrap();
                    let through = gets_through(&net, &engine, src, dst, (number, port));
                    let allowed = !found[0].allowing.is_empty();
                    prop_assert_eq!(allowed, through, "{} {} {}: {}", src, dst, proto, text);
                }
            }
        }
    }

    #[test]
    fn explanations_agree_with_the_policys_own_tests(
        rules in proptest::collection::vec(rule(), 0..6),
    ) {
        let net = tailnet();
        // Tests do not depend on routers, and define the posture attributes of their source.
        let plain = |rule: &serde_json::Value| {
            let text = rule.to_string();
            !["via", "posture"].iter().any(|word| text.contains(word))
        };
        let rules: Vec<_> = rules.into_iter().filter(|(_, rule)| plain(rule)).collect();
        let text = policy(&rules, &serde_json::json!([]));
        let engine = engine(&net, &text);
        for src in ["bob@", "tag:web", "tag:db"] {
            for (dst, port) in [("alice@", 22), ("tag:web", 80), ("tag:db", 53)] {
                for proto in ["tcp", "udp"] {
                    let asked = format!("{dst}:{port}");
                    let Ok(found) = explain(&net, &engine, (src, &asked, proto)) else {
                        continue;
                    };
                    let tests = serde_json::json!([{ "src": src, "proto": proto, "accept": [asked] }]);
                    let tested = policy(&rules, &tests);
                    let passes: Result<_, PolicyErrors> = crate::check(&tested, &net.state);
                    // A test requires all addresses of a source, but only one address of the
                    // destination.
                    let rules = Vec::from_iter(found.iter().flat_map(|finding| &finding.allowing));
                    let all = !rules.is_empty();
                    if !found.is_empty() && rules.iter().all(|rule| rule.addresses.len() == 2) {
                        prop_assert_eq!(all, passes.is_ok(), "{} {}: {}", src, asked, tested);
                    }
                }
            }
        }
    }
}
