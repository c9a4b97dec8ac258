//! Traits of the types that are rows of a table.

use bytes::Bytes;
use hydrascale_machine::Row;
use hydrascale_proto::footprint::Footprint;
use prost::Message;

use super::Codec;
use super::key::Key;
use super::load_error::RowError;
use crate::{Change, Entity, State};

/// Row of a table, in memory. Only the table's declaration implements this trait.
#[diagnostic::on_unimplemented(note = "declare a table for `{Self}` in tables.rs")]
pub(crate) trait Record: Codec + Footprint {
    /// First byte of the stored keys.
    const TAG: u8;
    /// Position of the table among all tables.
    const POSITION: usize;
    /// Primary key; `()` for a table with at most one row.
    type Key: Key;
    /// [`Direct`] or [`Rules`].
    type Writes;

    fn key(&self) -> Self::Key;

    /// Adds a write to the change; `new` is `None` for a deletion.
    fn mark(change: &mut Change, before: &State, key: &Self::Key, new: Option<&Self>);

    /// Returns the estimated memory of the index entries that [`Key::ENTRY_BYTES`] does not cover.
    fn index_bytes(&self) -> u64 {
        0
    }

    /// Validates a stored row against the rows that were loaded before it.
    fn check(&self, _state: &State) -> Result<(), RowError> {
        Ok(())
    }

    /// Returns the credential that the row with this key represents.
    fn entity(_key: &Self::Key) -> Option<Entity> {
        None
    }

    /// Returns the tag, followed by the encoded key.
    fn stored_key(key: &Self::Key) -> Bytes {
        key.with_tag(Self::TAG)
    }

    fn to_row(&self) -> Row {
        Row { key: Self::stored_key(&self.key()), value: self.to_bytes() }
    }

    /// Decodes a stored row, which must be stored under its own key.
    fn from_row(row: &Row) -> Result<Self, RowError> {
        let message = Message::decode(row.value.clone()).map_err(RowError::Decode)?;
        let record = Self::from_message(message)?;
        if !record.key().is_stored_as(Self::TAG, &row.key) {
            return Err(RowError::Field("id"));
        }
        Ok(record)
    }
}

/// Returns the [stored bytes](crate::stored) of a row; zero for none.
pub(crate) fn row_bytes<R: Record>(row: Option<&R>) -> u64 {
    row.map_or(0, |row| <R::Key as Key>::ENTRY_BYTES + row.index_bytes() + row.heap_bytes())
}

/// Marks a table that handlers write with `put` and `delete`.
pub(crate) enum Direct {}

/// Marks a table whose writes must pass the rules of a method such as `put_node`.
pub(crate) enum Rules {}

/// Location of a table's rows in the state.
#[diagnostic::on_unimplemented(
    note = "declare a table for `{Self}` in tables.rs, with `in` or `at`"
)]
pub(crate) trait Storage: Record {
    /// Inserts, replaces or removes a row, and updates the indexes and deadlines. Returns the
    /// [`row_bytes`] of the old row.
    fn set(state: &mut State, key: Self::Key, row: Option<Self>) -> u64;

    /// Like [`Self::set`], and counts the stored bytes. Writing and loading both use it.
    fn store(state: &mut State, key: Self::Key, row: Option<Self>) {
        let new = row_bytes(row.as_ref());
        let old = Self::set(state, key, row);
        state.stored.replace::<Self>(old, new);
    }

    /// Returns the encoded rows in key order.
    fn rows(state: &State) -> impl Iterator<Item = Row>;

    /// Returns false if writing an empty message deletes the stored row.
    fn stores_empty_row(_state: &State) -> bool {
        true
    }
}

/// Conversion between a table and its stored rows. A table implements this trait instead of
/// [`Storage`] if its rows cannot be set one by one.
pub(crate) trait Loadable: Record {
    /// Validates a stored row and adds it to the state.
    fn load(self, state: &mut State) -> Result<(), RowError>;

    /// Removes a stored row from the state of a removed tailnet.
    fn unload(self, state: &mut State);

    /// Returns the encoded rows in key order.
    fn stored_rows(state: &State) -> impl Iterator<Item = Row>;
}

impl<R: Storage> Loadable for R {
    fn load(self, state: &mut State) -> Result<(), RowError> {
        self.check(state)?;
        Self::store(state, self.key(), Some(self));
        Ok(())
    }

    fn stored_rows(state: &State) -> impl Iterator<Item = Row> {
        Self::rows(state)
    }

    fn unload(self, state: &mut State) {
        Self::store(state, self.key(), None);
    }
}
