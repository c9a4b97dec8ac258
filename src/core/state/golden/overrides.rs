//! Scenario of the recorded log about overrides, chosen addresses and attributes that expire.

use hydrascale_proto::state::v1;

use crate::testing::Tailnet;

pub(super) fn scenario() -> Tailnet {
    let mut world = Tailnet::new();
    let split = |domain: &str, servers| v1::SplitDomain {
        domain: domain.into(),
        servers: vec![
            v1::Nameserver {
                address: "192.0.2.1".into(),
                use_with_exit_node: true
            };
            servers
        ],
    };
    for update in [split("a.test", 1), split("b.test", 0)] {
        world.ok(v1::PatchSplitDns {
            updates: vec![update],
            configured: vec![split("b.test", 2)],
        });
    }
    let set = Some(v1::DnsOverrides {
        magic_dns: Some(false),
        ..Default::default()
    });
    world.ok(v1::OverrideDns { set });
    world.ok(v1::OverrideSettings {
        auto_update: Some(true),
        node_expiry_ms: Some(1000),
        ..Default::default()
    });
    let id = world.add_node(1);
    let node_id = id.0;
    world.ok(v1::SetNodeIpv4 {
        node_id,
        address: u32::from_be_bytes([100, 64, 0, 77]),
    });
    world.ok(v1::RevokeNodeApproval { node_id });
    let expires_at = world.state.node(id).unwrap().expires_at.unwrap();
    let updates = vec![v1::Attribute {
        kind: v1::AttributeKind::Assigned.into(),
        name: "custom:a".into(),
        json: "1".into(),
        expires_at_ms: Some(expires_at.unix_ms()),
    }];
    world.ok(v1::SetNodeAttributes { node_id, updates });
    world.tick_after(1000);
    assert!(world.state.node(id).unwrap().attributes.is_empty());
    world.ok(v1::OverrideDns { set: None });
    world.ok(v1::OverrideSettings {
        reset: true,
        ..Default::default()
    });
    world
}
