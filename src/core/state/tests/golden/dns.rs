//! Scenario of the recorded log of DNS records and challenges.

use hydrascale_proto::state::v1;
use hydrascale_types::NodeId;

use crate::testing::Tailnet;

/// Adds and deletes records and challenges.
pub(super) fn scenario() -> Tailnet {
    let mut net = Tailnet::new();
    let node = net.add_node(1);
    let name = "wiki.tn.example.org";
    for value in ["100.64.0.9", "100.64.0.8", "100.64.0.9"] {
        net.ok(v1::AddDnsRecord { name: name.into(), kind: "A".into(), value: value.into() });
    }
    for value in [Some("100.64.0.9".to_owned()), None, None] {
        net.apply(v1::DeleteDnsRecords { name: name.into(), value });
    }
    for value in (0..9).chain([0]) {
        net.pass(1);
        net.apply(v1::AddDnsChallenge {
            node_id: node.0,
            name: "_acme-challenge.web.tn.example.org".into(),
            value: value.to_string(),
        });
    }
    while let Some(challenge) = net.state.dns_challenges_of(node).first().cloned() {
        net.ok(v1::DeleteDnsChallenge { node_id: node.0, challenge: Some(challenge) });
    }
    aliases_and_profiles(&mut net, node);
    net
}

fn aliases_and_profiles(net: &mut Tailnet, node: NodeId) {
    net.rename(node, "web");
    net.add_alias("git.example.org", "web");
    net.configure_alias("ci.example.org", "web");
    net.rename(node, "shop");
    net.delete(node);
    net.add_node(2);
    for (target, priority) in [("tag:a", 2), ("group:b", 1), ("", 0)] {
        let profile = Some(v1::DnsProfile {
            target: target.into(),
            priority,
            search: vec!["corp.example".into()],
            ..Default::default()
        });
        net.apply(v1::PutDnsProfile { profile });
    }
    for _ in 0..2 {
        let target = "tag:a".into();
        net.apply(v1::DeleteDnsProfile { target });
    }
}
