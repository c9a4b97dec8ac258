//! Random sign-ins and token refreshes.

use hydrascale_proto::state::v1;
use hydrascale_proto::state::v1::command::Op;
use hydrascale_proto::state::v1::refresh_user::Answer;
use proptest::prelude::*;

pub(super) fn sign_in_op() -> impl Strategy<Value = Op> {
    let answer = prop_oneof![
        (0..5).prop_map(Answer::Denial),
        (0..60_000_u64).prop_map(Answer::GraceMs),
    ];
    (0..5_u8, 0..2_u8, 1..4_u64, answer).prop_map(|(kind, id, user_id, answer)| {
        let (id, provider_id) = (id.to_string(), "https://id.example/ann".to_owned());
        match kind {
            0 => Op::StartSignIn(v1::StartSignIn {
                id,
                provider_id,
                details: "details".into(),
                refresh_token: "token".into(),
            }),
            1 => Op::FinishSignIn(v1::FinishSignIn {
                id,
                user: Some(v1::SyncUser {
                    provider_id,
                    ..Default::default()
                }),
                decision: None,
            }),
            2 => Op::DecideGrace(v1::DecideGrace { lift: user_id == 1 }),
            _ => Op::RefreshUser(v1::RefreshUser {
                read: Some(v1::RefreshTokenRow {
                    user_id,
                    token: "token".into(),
                    sign_in_id: id,
                    ended_keys: Vec::new(),
                }),
                answer: Some(answer),
            }),
        }
    })
}
