//! Random operations on webhooks.

use hydrascale_proto::state::v1;
use hydrascale_proto::state::v1::command::Op;
use proptest::prelude::*;

use crate::testing::webhooks::{EVERYTHING, webhook};

pub(super) fn webhook_op() -> impl Strategy<Value = Op> {
    (0..9_u8, 1..3_u64, 0..9_u64, any::<bool>()).prop_map(|(kind, id, number, flag)| match kind {
        0 => Op::UpdateWebhook(v1::UpdateWebhook {
            id,
            subscriptions: vec!["nodeDeleted".into()],
            encrypted_secret: number.to_string().into(),
        }),
        1 => Op::DeleteWebhook(v1::DeleteWebhook { id }),
        2 => Op::TestWebhook(v1::TestWebhook { id }),
        3 => Op::DequeueEvents(v1::DequeueEvents {
            webhook_id: id,
            last_number: number,
            dropped: flag,
        }),
        4 => Op::UpdateNode(v1::UpdateNode {
            node_id: id,
            ip_forwarding_off: Some(flag),
            ..Default::default()
        }),
        _ => Op::CreateWebhook(webhook(EVERYTHING)),
    })
}
