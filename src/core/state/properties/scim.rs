//! Random operations of SCIM.

use hydrascale_proto::state::v1::command::Op;
use proptest::prelude::*;
use proptest::sample::{select, subsequence};

use crate::testing::scim::{Status, delete_group, group, login, new_group, user};

pub(super) fn scim_op() -> impl Strategy<Value = Op> {
    let name = || select(vec!["a", "ops"]);
    let status = select(vec![Status::Active, Status::Inactive, Status::Deleted]);
    let members = subsequence(vec![1_u64, 2], 0..=2);
    let parts = (
        0..8_u8,
        (1..3_u64, 0..2_u64),
        name(),
        name(),
        status,
        members,
    );
    parts.prop_map(|(kind, key, subject, name, status, members)| match kind {
        0 => Op::PutScimGroup(new_group(key.0, name, &members)),
        1 => Op::PutScimGroup(group(key.0, name, &members)),
        2 => Op::DeleteScimGroup(delete_group(key.0)),
        3 | 4 => Op::SyncUser(login(subject, name, &[name])),
        _ => Op::PutScimUser(user(key, subject, name, status)),
    })
}
