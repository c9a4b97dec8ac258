//! Loading of the rows of Tailnet Lock.

use std::sync::Arc;

use hydrascale_machine::Row;
use hydrascale_proto::state::v1;
use hydrascale_types::{LockKey, NodeId};

use super::{Loader, check_key, message};
use crate::load_error::RowError;
use crate::lock::{Authority, KeySignature, Update};
use crate::lock_state::NodeLock;
use crate::rows::Table;

impl Loader {
    pub(super) fn lock_update(&mut self, row: &Row) -> Result<(), RowError> {
        let stored: v1::LockUpdateRow = message(row)?;
        let invalid = |_| RowError::Field("update");
        let update = Update::decode(&stored.update).map_err(invalid)?;
        let position = match &mut self.state.lock.chain {
            Some(chain) => Arc::make_mut(chain).push(update).map_err(invalid)?,
            none => {
                *none = Some(Arc::new(Authority::new(update).map_err(invalid)?));
                0
            }
        };
        check_key(row, &Table::LockUpdates.id_key(position as u64))
    }

    pub(super) fn pending_lock(&mut self, row: &Row) -> Result<(), RowError> {
        let v1::PendingLockRow { node_id } = message(row)?;
        self.state.lock.pending_by = Some(NodeId(node_id));
        check_key(row, &Table::PendingLock.name_key(""))
    }

    pub(super) fn node_lock(&mut self, row: &Row) -> Result<(), RowError> {
        let v1::NodeLockRow { node_id, lock } = message(row)?;
        let v1::NodeLock { key, signature } = lock.ok_or(RowError::Field("lock"))?;
        if !self.has_node(NodeId(node_id)) {
            return Err(RowError::Missing("node_id"));
        }
        let mut values = NodeLock::default();
        if !key.is_empty() {
            values.key = Some(LockKey::from_slice(&key).ok_or(RowError::Field("key"))?);
        }
        if !signature.is_empty() {
            let decoded = KeySignature::decode(&signature).map(Arc::new);
            values.signature = Some(decoded.map_err(|_| RowError::Field("signature"))?);
        }
        self.state.lock.nodes.insert(NodeId(node_id), values);
        check_key(row, &Table::NodeLocks.id_key(node_id))
    }

    pub(super) fn disabled_lock(&mut self, row: &Row) -> Result<(), RowError> {
        let lock: v1::DisabledLockRow = message(row)?;
        check_key(row, &Table::DisabledLocks.id_key(lock.number))?;
        self.state.lock.disabled.insert(lock.number, Arc::new(lock));
        Ok(())
    }
}
