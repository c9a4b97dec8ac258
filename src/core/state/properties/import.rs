//! Random rows of an import, many of which collide with existing ones.

use hydrascale_proto::state::v1;
use hydrascale_proto::state::v1::command::Op;
use hydrascale_proto::state::v1::import_step::Change;
use hydrascale_types::{MachineKey, UserId};
use proptest::prelude::*;
use prost::Message;

use crate::{User, node_origin};

pub(super) fn import_op() -> impl Strategy<Value = Op> {
    let parts = (
        0..4_u8,
        0..8_u64,
        0..6_u8,
        any::<bool>(),
        "alice|web|web-1|Web",
    );
    let step = parts.prop_map(|(kind, id, byte, ephemeral, name)| {
        let node = v1::NodeRow {
            id,
            machine_key: vec![byte; 32].into(),
            node_key: vec![byte; 32].into(),
            user_id: Some(1),
            given_name: name.clone(),
            ipv4: format!("10.0.0.{byte}"),
            ephemeral,
            ..Default::default()
        };
        let user = User {
            id: UserId(id),
            name,
            ..User::default()
        };
        v1::ImportStep {
            change: Some(match kind {
                0 => Change::from(&user),
                1 => Change::DeleteNode(id),
                _ => Change::Node(node.encode_to_vec().into()),
            }),
            origin: Some(v1::OriginRow {
                name: node_origin(MachineKey::from_bytes([byte; 32]), id),
                id,
                digests: vec![id],
            }),
            ..Default::default()
        }
    });
    prop::collection::vec(step, 1..3).prop_map(|steps| Op::ImportRows(v1::ImportRows { steps }))
}
