//! Scenario of the recorded log about overrides, chosen addresses and attributes that expire.

use hydrascale_proto::state::v1;

use crate::testing::Tailnet;

pub(super) fn scenario() -> Tailnet {
    let mut net = Tailnet::new();
    let split = |domain: &str, servers| v1::SplitDomain {
        domain: domain.into(),
        servers: vec![
            v1::Nameserver { address: "192.0.2.1".into(), use_with_exit_node: true };
            servers
        ],
    };
    for update in [split("a.test", 1), split("b.test", 0)] {
        net.ok(v1::PatchSplitDns { updates: vec![update], configured: vec![split("b.test", 2)] });
    }
    let set = Some(v1::DnsOverrides { magic_dns: Some(false), ..Default::default() });
    net.ok(v1::OverrideDns { set });
    net.ok(v1::OverrideSettings {
        auto_update: Some(true),
        node_expiry_ms: Some(1000),
        ..Default::default()
    });
    let id = net.add_node(1);
    let node_id = id.0;
    net.ok(v1::SetNodeIpv4 { node_id, address: u32::from_be_bytes([100, 64, 0, 77]) });
    net.ok(v1::RevokeNodeApproval { node_id });
    let expires_at = net.state.node(id).unwrap().expires_at.unwrap();
    let updates = vec![v1::Attribute {
        kind: v1::AttributeKind::Assigned.into(),
        name: "custom:a".into(),
        json: "1".into(),
        expires_at_ms: Some(expires_at.unix_ms()),
    }];
    net.ok(v1::SetNodeAttributes { node_id, updates });
    net.tick_after(1000);
    assert!(net.state.node(id).unwrap().attributes.is_empty());
    net.ok(v1::OverrideDns { set: None });
    net.ok(v1::OverrideSettings { reset: true, ..Default::default() });
    net
}
