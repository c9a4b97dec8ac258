//! Random operations on overrides, chosen addresses and revoked approvals.

use hydrascale_proto::state::v1;
use hydrascale_proto::state::v1::command::Op;
use proptest::prelude::*;

pub(super) fn override_op() -> impl Strategy<Value = Op> {
    let parts = (0..5_u8, 1..4_u64, 0..17_u8, any::<Option<bool>>(), "[ab]");
    parts.prop_map(|(kind, node_id, number, flag, domain)| match kind {
        0 => Op::OverrideDns(v1::OverrideDns {
            set: flag.map(|_| v1::DnsOverrides {
                magic_dns: flag,
                ..Default::default()
            }),
        }),
        1 => Op::PatchSplitDns(v1::PatchSplitDns {
            updates: vec![v1::SplitDomain {
                domain,
                servers: vec![v1::Nameserver::default(); usize::from(number % 2)],
            }],
            configured: Vec::new(),
        }),
        2 => Op::OverrideSettings(v1::OverrideSettings {
            reset: flag.is_none(),
            auto_update: flag,
            node_expiry_ms: flag.map(|_| u64::from(number) * 1000),
            device_approval: flag,
        }),
        3 => Op::RevokeNodeApproval(v1::RevokeNodeApproval { node_id }),
        _ => Op::SetNodeIpv4(v1::SetNodeIpv4 {
            node_id,
            address: u32::from_be_bytes([10, 0, 0, number]),
        }),
    })
}
