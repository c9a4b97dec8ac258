//! Scenario of the recorded log about attributes, web clients and the key of identity tokens.

use hydrascale_proto::state::v1;

use crate::AttributeKind::{Assigned, Capability, Reported};
use crate::testing::Tailnet;

pub(super) fn scenario() -> Tailnet {
    let mut net = Tailnet::new();
    let node_id = net.add_node(1).0;
    for (kind, name, json) in [
        (Reported, "custom:tier", "1"),
        (Capability, "custom:tier", "[]"),
        (Reported, "custom:disk", "true"),
        (Assigned, "custom:tier", "2"),
        (Reported, "custom:tier", "3"),
        (Assigned, "custom:disk", ""),
    ] {
        let kind = kind.into();
        let name = name.into();
        let json = json.into();
        let updates = vec![v1::Attribute { kind, name, json, expires_at_ms: None }];
        net.apply(v1::SetNodeAttributes { node_id, updates });
    }
    let auth_id = format!("hskey-authreq-{:024x}", 1);
    net.ok(v1::StartWebClientCheck {
        auth_id: auth_id.clone(),
        src_node_id: node_id,
        dst_node_id: node_id,
    });
    assert!(!net.decide_ssh_check(&auth_id, true).change.ssh_approvals);
    for revoke in [false, true] {
        for id in ["first", "late"] {
            let key = Some(v1::TokenKey {
                id: id.into(),
                public_jwk: "{}".into(),
                encrypted_private_key: vec![1; 8].into(),
            });
            net.ok(v1::InitTokenKey { key });
        }
        net.ok(v1::RetireTokenKey { revoke });
    }
    net
}
