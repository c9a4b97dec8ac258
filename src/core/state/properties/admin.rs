//! Random operations on the audit log, on command line logins and on OAuth clients.

use hydrascale_proto::state::v1;
use hydrascale_proto::state::v1::command::Op;
use proptest::prelude::*;

use crate::testing::oauth;

pub(super) fn admin_op() -> impl Strategy<Value = Op> {
    let client = (0..9_u8, 1..3_usize, 1..4_usize).prop_map(|(kind, id, token)| match kind {
        0 => oauth::client(id),
        1 => oauth::update(id),
        2 => oauth::deletion(id),
        3 => oauth::secret_hash(id, ""),
        4 => oauth::identity(id, oauth::trust("1")),
        5 => oauth::identity_update(id, &token.to_string()),
        6 => oauth::exchange(id, token, "1", i64::MAX),
        _ => oauth::token(id, token),
    });
    let trim = (0..400_u64).prop_map(|bytes_max| {
        Op::TrimAudit(v1::TrimAudit {
            before_ms: 0,
            bytes_max,
            replica_id: 1,
        })
    });
    let uses = Just(Op::RecordApiKeyUses(v1::RecordApiKeyUses {
        key_ids: vec![1],
    }));
    prop_oneof![4 => audited_op(), 4 => client, 1 => trim, 1 => uses]
}

fn audited_op() -> impl Strategy<Value = Op> {
    let user = prop::option::of(1..3_u64);
    (0..4_u8, 1..3_u8, user).prop_map(|(kind, number, user_id)| {
        let id = number.to_string();
        let entry = v1::AuditEntry {
            action: id.clone(),
            refusal: (kind == 3).then(String::new),
            ..Default::default()
        };
        let op = match kind {
            0 => Op::StartCliLogin(v1::StartCliLogin {
                id,
                user_id,
                ..Default::default()
            }),
            1 => Op::DecideCliLogin(v1::DecideCliLogin { id, user_id }),
            2 => Op::RedeemCliLogin(v1::RedeemCliLogin {
                prefix: id.repeat(12),
                id,
                secret_hash: vec![number; 32].into(),
                lifetime_ms: 1000,
            }),
            _ => {
                return Op::RecordAudit(v1::RecordAudit {
                    entries: vec![entry],
                });
            }
        };
        Op::Audited(Box::new(v1::Audited {
            limit: None,
            command: Some(Box::new(v1::Command { op: Some(op) })),
            entry: Some(entry),
        }))
    })
}
