//! Warnings about nodes that should serve their peers, but block incoming connections.

use std::net::IpAddr;

use hydrascale_findings::{Finding, FindingCode};
use hydrascale_state::{Name, Node, State};

/// Maximum number of warnings; the next ones appear when these nodes are fixed.
const WARNINGS_MAX: usize = 10;

/// Returns the warnings for the status.
pub(crate) fn warnings(state: &State) -> impl Iterator<Item = Finding> {
    let shielded = state.nodes().filter(|node| node.hostinfo.shields_up);
    let warnings = shielded.filter_map(move |node| {
        let role = state.shielded_role(node).or_else(|| dns_role(state, node))?;
        let problem = format!(
            "node {} ({}) is {role}, but blocks incoming connections",
            node.id, node.given_name
        );
        Some(Finding::new(FindingCode::NodeShieldsUp, format!("node {}", node.id), problem))
    });
    warnings.take(WARNINGS_MAX)
}

fn dns_role(state: &State, node: &Node) -> Option<&'static str> {
    let addresses = [node.ipv4.map(IpAddr::from), node.ipv6.map(IpAddr::from)];
    let mut names = addresses.into_iter().flatten().map(Name::Address);
    let is_named = names.any(|name| state.references_to(&name).dns);
    is_named.then_some("a name server or the target of a DNS record")
}

#[cfg(test)]
mod tests {
    use hydrascale_state::testing::Tailnet;
    use serde_json::json;

    use super::*;

    #[test]
    fn shields_up_is_reported_only_for_a_node_that_serves_its_peers() {
        for (mut hostinfo, role) in [
            (json!({}), None),
            (json!({"RoutableIPs": ["10.2.0.0/16"]}), None),
            (json!({"RoutableIPs": ["10.1.0.0/16"]}), Some("subnet router")),
            (json!({"RoutableIPs": ["::/0"]}), Some("exit node")),
            (json!({"AppConnector": true}), Some("app connector")),
            (json!({"PeerRelay": true}), Some("peer relay")),
        ] {
            let mut net = Tailnet::builder().user("ann").build();
            let id = net.join(1, 1, "ann").unwrap();
            net.set_routes(id, &["10.1.0.0/16", "::/0"]);
            net.report(id, &hostinfo.to_string());
            assert_eq!(warnings(&net.state).count(), 0, "{hostinfo}");
            hostinfo["ShieldsUp"] = true.into();
            net.report(id, &hostinfo.to_string());
            let warning = warnings(&net.state).next();
            assert_eq!(warning.is_some(), role.is_some(), "{hostinfo}");
            assert!(warning.zip(role).is_none_or(|(found, role)| found.problem.contains(role)));
        }
    }

    #[test]
    fn a_node_with_shields_up_is_reported_if_dns_leads_to_it() {
        let mut net = Tailnet::builder().user("ann").build();
        let id = net.join(1, 1, "ann").unwrap();
        net.report(id, r#"{"ShieldsUp": true}"#);
        net.set_extra_record("wiki.example.com", "100.64.0.1");
        assert!(warnings(&net.state).any(|found| found.problem.contains("DNS record")));
    }
}
