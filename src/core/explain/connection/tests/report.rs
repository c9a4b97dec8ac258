//! Access reports against the packet filters and SSH policies of generated tailnets.

use std::collections::BTreeSet;
use std::net::IpAddr;

use hydrascale_netmap::testing::Netmaps;
use hydrascale_policy::explain::{ReportQuery, ReportRow, Tenure, access_report};
use hydrascale_state::testing::op;
use hydrascale_state::{Node, exit_routes};
use serde_json::json;

use super::oracle::matches;
use crate::cases::{ADDRESSES, Case, SERVICE};

const CASES: u64 = 200;
const CONNECTIONS: [(&str, u16); 3] = [("tcp", 80), ("tcp", 81), ("udp", 80)];

#[test]
fn a_report_lists_exactly_the_nodes_that_the_packet_filters_admit() {
    for seed in 0..CASES {
        let net = Case::generated(seed).build();
        for target in targets(&net) {
            for (protocol, port) in CONNECTIONS {
                let rows = report(&net, &target.name, protocol, port);
                let admitted = target.admitted(&net, protocol, port);
                assert_eq!(
                    devices(rows),
                    admitted,
                    "seed {seed}: {} {protocol}:{port}",
                    target.name
                );
            }
        }
    }
}

#[test]
fn requestable_access_is_what_the_packet_filters_admit_after_a_grant() {
    let mut requestable = 0;
    for seed in 0..CASES {
        let mut case = Case::generated(seed);
        case.suspended = [false; 2];
        for rule in case.grants.iter_mut().filter(|rule| rule["src"][0] == "alice@") {
            rule["src"] = json!(["group:prod"]);
        }
        let mut policy = case.policy();
        policy["groups"]["group:prod"] = json!([]);
        case.grants.clear();
        let mut net = case.build();
        net.set_policy(&policy.to_string());
        net.ok(op::requestable("group:prod"));
        net.take_delta();
        let before = Vec::from_iter(
            targets(&net).iter().map(|target| report(&net, &target.name, "tcp", 80)),
        );
        for user in [1, 2] {
            net.ok(op::grant_access(user, "group:prod", 60_000));
        }
        net.take_delta();
        for (target, rows) in targets(&net).iter().zip(before) {
            requestable += rows.iter().filter(|row| row.access == Tenure::Requestable).count();
            assert_eq!(
                devices(rows),
                target.admitted(&net, "tcp", 80),
                "seed {seed}: {}",
                target.name
            );
        }
    }
    assert!(requestable > 0);
}

#[test]
fn a_report_lists_exactly_the_logins_of_the_ssh_policies() {
    let rules = [
        json!({"action": "accept", "src": ["group:staff"], "dst": ["tag:a"], "users": ["deploy"]}),
        json!({"action": "check", "src": ["alice@"], "dst": ["tag:a", "tag:b"], "users": ["root"]}),
        json!({"action": "accept", "src": ["tag:a"], "dst": ["tag:b"], "users": ["root", "deploy"]}),
        json!({"action": "accept", "src": ["autogroup:member"], "dst": ["autogroup:self"], "users": ["root"]}),
        json!({"action": "accept", "src": ["bob@"], "dst": ["tag:b"], "users": ["deploy"],
            "srcPosture": ["posture:managed"]}),
    ];
    let mut cited = BTreeSet::new();
    for seed in 0..CASES {
        let case = Case::generated(seed);
        let mut policy = case.policy();
        let chosen = rules.iter().enumerate().filter(|(bit, _)| (seed >> *bit) % 2 == 1);
        policy["ssh"] = chosen.map(|(_, rule)| rule.clone()).collect();
        let mut net = case.build();
        net.set_policy(&policy.to_string());
        net.take_delta();
        for server in active(&net) {
            for account in ["root", "deploy"] {
                let mut rows = report(&net, &server.given_name, "tcp", 22);
                rows.retain(|row| row.ssh_users.iter().any(|user| user == account));
                cited.extend(rows.iter().map(|row| row.source.clone()));
                assert_eq!(devices(rows), logins(&net, server, account), "seed {seed}: {account}");
            }
        }
    }
    assert_eq!(cited.len(), rules.len(), "{cited:?}");
}

/// A destination, with the nodes whose packet filters protect it.
struct Target<'a> {
    name: String,
    addresses: Vec<IpAddr>,
    receivers: Vec<&'a Node>,
}

impl Target<'_> {
    fn admitted(&self, net: &Netmaps, protocol: &str, port: u16) -> BTreeSet<String> {
        let input = net.netmap_input();
        let rules = Vec::from_iter(self.receivers.iter().flat_map(|node| input.filter(node.id)));
        let admits = |src: IpAddr| {
            let mut all = self.addresses.iter().filter(|dst| dst.is_ipv4() == src.is_ipv4());
            all.any(|dst| rules.iter().any(|rule| matches(rule, src, *dst, protocol, port)))
        };
        sources(net, &self.name, admits)
    }
}

fn targets(net: &Netmaps) -> Vec<Target<'_>> {
    let mut targets = Vec::from_iter(net.state.nodes().map(|node| Target {
        name: node.given_name.clone(),
        addresses: addresses(node),
        receivers: active(net).filter(|other| other.id == node.id).collect(),
    }));
    for text in ADDRESSES {
        let address: IpAddr = text.parse().unwrap();
        let routers = active(net).filter(|node| {
            let exits = exit_routes(node).filter(|_| text.starts_with("198."));
            exits.chain(net.state.carried_subnets(node)).any(|route| route.contains(&address))
        });
        let name = format!("[{text}]");
        targets.push(Target { name, addresses: vec![address], receivers: routers.collect() });
    }
    let input = net.netmap_input();
    for hosted in input.engine.services() {
        let receivers = Vec::from_iter(active(net).filter(|node| hosted.hosts.contains(&node.id)));
        if !receivers.is_empty() {
            let addresses =
                hosted.service.addresses.iter().copied().filter(IpAddr::is_ipv4).collect();
            targets.push(Target { name: SERVICE.to_owned(), addresses, receivers });
        }
    }
    targets
}

fn logins(net: &Netmaps, server: &Node, account: &str) -> BTreeSet<String> {
    let mut rules = net.netmap_input().engine.ssh_policy(server.id).rules;
    rules.retain(|rule| rule.ssh_users.get(account).is_some_and(|local| !local.is_empty()));
    sources(net, &server.given_name, |src| {
        let mut principals = rules.iter().flat_map(|rule| &rule.principals);
        principals.any(|principal| principal.node_ip.parse() == Ok(src))
    })
}

/// Returns the names of the active nodes that have an admitted address, except for the destination.
fn sources(net: &Netmaps, destination: &str, admits: impl Fn(IpAddr) -> bool) -> BTreeSet<String> {
    let admitted = active(net).filter(|node| addresses(node).into_iter().any(&admits));
    admitted.map(|node| node.given_name.clone()).filter(|name| name != destination).collect()
}

fn active(net: &Netmaps) -> impl Iterator<Item = &Node> {
    let nodes = net.state.nodes().map(|node| &**node);
    nodes.filter(move |node| node.has_access(net.now) && !net.state.lock().locks_out(node))
}

fn addresses(node: &Node) -> Vec<IpAddr> {
    node.ipv4.map(IpAddr::from).into_iter().chain(node.ipv6.map(IpAddr::from)).collect()
}

fn report(net: &Netmaps, destination: &str, protocol: &str, port: u16) -> Vec<ReportRow> {
    let input = net.netmap_input();
    let query = ReportQuery {
        destination: Some(format!("{destination}:{port}")),
        proto: Some(protocol.to_owned()),
        ..ReportQuery::default()
    };
    access_report(&input.engine, &input.state, &query, net.now).unwrap().rows
}

fn devices(rows: Vec<ReportRow>) -> BTreeSet<String> {
    rows.into_iter().flat_map(|row| row.devices).collect()
}
