//! Writes. One call records the row for storage, marks the change, and updates the state and its
//! indexes. Handlers can only read the state, so they cannot do one of these without the others.

use std::ops::Deref;
use std::sync::Arc;

use bytes::Bytes;
use hydrascale_machine::{Row, RowWrite};
use hydrascale_proto::state::v1::TailnetEntry;
use hydrascale_types::NodeId;

use super::Txn;
use crate::lock::state::LockUpdate;
use crate::lock::{Authority, LockError, Update};
use crate::tables::{Codec, Direct, Record, Storage, row_bytes};
use crate::{State, Tailnet};

/// State of a transaction, which handlers can read but not change.
pub(crate) struct TxnState(pub(super) State);

impl Deref for TxnState {
    type Target = State;

    #[inline]
    fn deref(&self) -> &State {
        &self.0
    }
}

/// None of these methods changes a stored row.
impl TxnState {
    pub(crate) fn into_inner(self) -> State {
        self.0
    }

    pub(crate) fn point_to(&mut self, first: &State, entry: &Arc<TailnetEntry>) {
        self.0.point_to(first, entry);
    }

    pub(crate) fn refresh_node_deadlines(&mut self, id: NodeId) {
        self.0.refresh_node_deadlines(id);
    }

    pub(crate) fn refresh_all_deadlines(&mut self) {
        self.0.refresh_all_deadlines();
    }
}

impl Txn<'_> {
    /// Inserts or replaces a row.
    pub(crate) fn put<R: Storage<Writes = Direct>>(&mut self, row: R) {
        let key = row.key();
        if let Some(entity) = R::entity(&key) {
            self.touch(|| entity);
        }
        self.write(key, Some(row));
    }

    /// Deletes the row with this key.
    pub(crate) fn delete<R: Storage<Writes = Direct>>(&mut self, key: R::Key) {
        let entity = R::entity(&key);
        self.write::<R>(key, None);
        if let Some(entity) = entity {
            self.touch(|| entity.clone());
            self.forget(entity);
        }
    }

    /// Stores the tailnet's row, which [`Self::finish`] encodes.
    pub(crate) fn put_tailnet(&mut self, tailnet: Tailnet) {
        Tailnet::mark(&mut self.change, &self.state, &(), Some(&tailnet));
        Tailnet::store(&mut self.state.0, (), Some(tailnet));
    }

    /// Replaces the chain of Tailnet Lock with one that contains only its first update.
    pub(crate) fn start_lock_chain(&mut self, chain: Authority) {
        self.delete_lock_chain();
        self.record_lock_update(0, Some(chain.genesis().clone()));
        self.state.0.lock.chain = Some(Arc::new(chain));
        self.state.0.count_lock_chain();
    }

    /// Makes an update the head of the chain, in place of any updates after its parent.
    pub(crate) fn push_lock_update(&mut self, update: Update) -> Result<(), LockError> {
        let chain = self.state.0.lock.chain.as_mut().ok_or(LockError::Outdated)?;
        let old = Arc::clone(chain);
        let position = Arc::make_mut(chain).push(update.clone())? as u64;
        let bytes =
            |update: &Update| row_bytes(Some(&LockUpdate { position, update: update.clone() }));
        for (index, replaced) in (position..).zip(old.updates().skip(position as usize)) {
            self.state.0.stored.replace::<LockUpdate>(bytes(replaced), 0);
            self.record_lock_update(index, None);
        }
        self.state.0.stored.replace::<LockUpdate>(0, bytes(&update));
        self.record_lock_update(position, Some(update));
        Ok(())
    }

    pub(crate) fn delete_lock_chain(&mut self) {
        let chain = self.state.0.lock.chain.take();
        self.state.0.count_lock_chain();
        for position in 0..chain.map_or(0, |chain| chain.updates().len() as u64) {
            self.record_lock_update(position, None);
        }
    }

    /// Writes a row of any table, without its rules; `None` deletes the row.
    pub(super) fn write<R: Storage>(&mut self, key: R::Key, row: Option<R>) {
        R::mark(&mut self.change, &self.state, &key, row.as_ref());
        let is_stored = |value: &Bytes| !value.is_empty() || R::stores_empty_row(&self.state);
        let value = row.as_ref().map(R::to_bytes).filter(is_stored);
        self.push_write(R::stored_key(&key), value);
        R::store(&mut self.state.0, key, row);
    }

    fn record_lock_update(&mut self, position: u64, update: Option<Update>) {
        let row = update.map(|update| LockUpdate { position, update });
        LockUpdate::mark(&mut self.change, &self.state, &position, row.as_ref());
        self.push_write(LockUpdate::stored_key(&position), row.map(|row| row.to_bytes()));
    }

    fn push_write(&mut self, key: Bytes, value: Option<Bytes>) {
        self.work.add_row(value.as_ref().map_or(0, Bytes::len));
        self.count_rebuilt_indexes(key.first().copied().unwrap_or_default());
        self.writes.push(match value {
            Some(value) => RowWrite::Put(Row { key, value }),
            None => RowWrite::Delete(key),
        });
    }
}
