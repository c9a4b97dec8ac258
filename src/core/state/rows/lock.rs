//! Encoding of the rows of Tailnet Lock.

use hydrascale_machine::Row;
use hydrascale_proto::state::v1;
use hydrascale_types::NodeId;

use super::table::{Table, row};
use crate::lock::Update;
use crate::lock_state::{Lock, NodeLock};

/// Returns all rows in key order.
pub(super) fn all(lock: &Lock) -> impl Iterator<Item = Row> {
    let updates = lock.chain.iter().flat_map(|chain| chain.updates());
    (0..)
        .zip(updates)
        .map(|(position, one)| update(position, one))
        .chain(lock.pending_by.map(pending))
        .chain(lock.nodes.iter().map(|(id, values)| node(*id, values)))
        .chain(lock.disabled.values().map(|one| disabled(one)))
}

pub(crate) fn update(position: u64, update: &Update) -> Row {
    let update = update.bytes().clone();
    let message = v1::LockUpdateRow { position, update };
    row(Table::LockUpdates.id_key(position), &message)
}

pub(crate) fn pending(by: NodeId) -> Row {
    let message = v1::PendingLockRow { node_id: by.0 };
    row(Table::PendingLock.name_key(""), &message)
}

pub(crate) fn node(id: NodeId, values: &NodeLock) -> Row {
    let key = values.key.map(|key| key.as_bytes().to_vec());
    let signature = values.signature.as_ref().map(|it| it.bytes().clone());
    let message = v1::NodeLockRow {
        node_id: id.0,
        lock: Some(v1::NodeLock {
            key: key.unwrap_or_default().into(),
            signature: signature.unwrap_or_default(),
        }),
    };
    row(Table::NodeLocks.id_key(id.0), &message)
}

pub(crate) fn disabled(lock: &v1::DisabledLockRow) -> Row {
    row(Table::DisabledLocks.id_key(lock.number), lock)
}
