//! Random operations on DNS records and challenges.

use hydrascale_proto::state::v1;
use hydrascale_proto::state::v1::command::Op;
use proptest::prelude::*;

pub(super) fn dns_op() -> impl Strategy<Value = Op> {
    let text = || (1..3_u8).prop_map(|number| number.to_string());
    (0..4_u8, 1..3_u64, text(), text()).prop_map(|(kind, node_id, name, value)| match kind {
        0 => Op::AddDnsRecord(v1::AddDnsRecord {
            name,
            kind: "A".into(),
            value,
        }),
        1 => Op::DeleteDnsRecords(v1::DeleteDnsRecords {
            name,
            value: Some(value).filter(|value| value == "1"),
        }),
        2 => Op::AddDnsChallenge(v1::AddDnsChallenge {
            node_id,
            name,
            value,
        }),
        _ => Op::DeleteDnsChallenge(v1::DeleteDnsChallenge {
            node_id,
            challenge: Some(v1::DnsChallenge {
                name,
                value,
                expires_at_ms: 1_700_000_600_000,
            }),
        }),
    })
}
