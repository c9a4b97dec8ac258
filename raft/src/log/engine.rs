//! Interface of the storage engine: tables of ordered rows, atomic batches, one global write order,
//! and an explicit sync after which writes survive a power loss.
//!
//! Guarantees that all users rely on:
//! - a batch is atomic, and visible to readers once `write` has returned;
//! - batches reach the disk in the order of their `write` calls, across all tables, so that a crash
//!   leaves a prefix of them;
//! - once `sync` returns, every batch whose `write` returned before the call survives a power loss.
//!
//! RocksDB implements it in production, [`sim::SimEngine`] in tests that choose which unsynced
//! batches survive a crash.

mod error;
#[cfg(test)]
pub(crate) mod fault;
mod framing;
pub(crate) mod rocks;
#[cfg(any(test, feature = "testing"))]
pub(crate) mod sim;
pub(crate) mod synced;
#[cfg(test)]
mod tests;

use bytes::Bytes;
use hydrascale_machine::RowWrite;

pub(crate) use self::error::{Damage, EngineError, is_damage};
pub(crate) use self::framing::check_present;

/// Table of rows ordered by key; a column family in RocksDB.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum Table {
    /// Values of this replica only: format, identity, vote, log bounds, install marker.
    Meta,
    /// Log entries by big-endian index.
    RaftLog,
    /// Rows of the application's state machine.
    State,
    /// Outcomes of applied commands, for deduplication.
    Dedup,
    /// Position of the state machine in the log.
    StateMeta,
    /// Records about the cluster itself.
    Cluster,
}

impl Table {
    /// All tables.
    pub(crate) const ALL: [Self; 6] =
        [Self::Meta, Self::RaftLog, Self::State, Self::Dedup, Self::StateMeta, Self::Cluster];

    /// Tables that a snapshot replaces.
    pub(crate) const REPLICATED: [Self; 4] =
        [Self::State, Self::Dedup, Self::StateMeta, Self::Cluster];

    /// Returns the table's name on disk, which must never change.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Meta => "meta",
            Self::RaftLog => "raft_log",
            Self::State => "state",
            Self::Dedup => "dedup",
            Self::StateMeta => "state_meta",
            Self::Cluster => "cluster",
        }
    }
}

/// Range of keys from `lower` (included) to `upper` (excluded; `None`: no bound).
///
/// The lower bound is explicit because seeking to the first key of a purged log iterates over every
/// tombstone.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct KeyRange {
    pub(crate) lower: Vec<u8>,
    pub(crate) upper: Option<Vec<u8>>,
}

impl KeyRange {
    /// Returns the range of all keys.
    pub(crate) fn all() -> Self {
        Self::default()
    }
}

/// Single write of a [`WriteBatch`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Write {
    /// Writes a row and replaces an existing one with the same key.
    Put(Table, Bytes, Bytes),
    /// Deletes a row if it exists.
    Delete(Table, Bytes),
    /// Deletes the rows from the first key (included) to the second (excluded).
    DeleteRange(Table, Bytes, Bytes),
}

/// Writes that the engine applies atomically.
#[derive(Clone, Debug, Default)]
pub(crate) struct WriteBatch {
    writes: Vec<Write>,
    bytes: usize,
}

impl WriteBatch {
    /// Creates an empty batch.
    pub(crate) fn new() -> Self {
        Self::default()
    }

    /// Adds a put.
    pub(crate) fn put(&mut self, table: Table, key: impl Into<Bytes>, value: impl Into<Bytes>) {
        let key = key.into();
        let value = value.into();
        self.bytes = self.bytes.saturating_add(key.len()).saturating_add(value.len());
        self.writes.push(Write::Put(table, key, value));
    }

    /// Adds a deletion.
    pub(crate) fn delete(&mut self, table: Table, key: impl Into<Bytes>) {
        let key = key.into();
        self.bytes = self.bytes.saturating_add(key.len());
        self.writes.push(Write::Delete(table, key));
    }

    /// Adds puts and deletions of rows.
    pub(crate) fn write_rows(&mut self, table: Table, rows: Vec<RowWrite>) {
        for row in rows {
            match row {
                RowWrite::Delete(key) => self.delete(table, key),
                RowWrite::Put(row) => self.put(table, row.key, row.value),
            }
        }
    }

    /// Adds the deletion of a range of keys, the upper one excluded.
    pub(crate) fn delete_range(
        &mut self,
        table: Table,
        lower: impl Into<Bytes>,
        upper: impl Into<Bytes>,
    ) {
        self.writes.push(Write::DeleteRange(table, lower.into(), upper.into()));
    }

    /// Returns the size of the batch's keys and values in bytes.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Returns true if the batch has no writes.
    pub(crate) fn is_empty(&self) -> bool {
        self.writes.is_empty()
    }

    /// Returns the writes in the order in which they take effect.
    pub(crate) fn into_writes(self) -> Vec<Write> {
        self.writes
    }
}

/// Key and value of a stored row.
pub(crate) type KeyValue = (Bytes, Bytes);

/// Iterator over rows; it ends after the first error.
pub(crate) type Rows<'a> = Box<dyn Iterator<Item = Result<KeyValue, EngineError>> + 'a>;

/// Read access to the engine or to a view of it at one point in time.
pub(crate) trait Read {
    /// Returns the value of a key.
    fn value(&self, table: Table, key: &[u8]) -> Result<Option<Bytes>, EngineError>;

    /// Returns the rows of a range in key order. The whole iteration sees the same point in time.
    fn rows(&self, table: Table, range: KeyRange) -> Rows<'_>;

    /// Returns the last row of a range.
    fn last(&self, table: Table, range: KeyRange) -> Result<Option<KeyValue>, EngineError>;
}

/// Storage engine. See the module documentation for its guarantees.
pub(crate) trait Engine: Read + Send + Sync + 'static {
    /// Applies a batch without waiting for the disk.
    fn write(&self, batch: WriteBatch) -> Result<(), EngineError>;

    /// Waits until all earlier writes survive a power loss.
    fn sync(&self) -> Result<(), EngineError>;

    /// Returns the number of the newest write. Numbers grow with every write, also across restarts.
    fn written(&self) -> u64;

    /// Returns the number of the newest write that is known to survive a power loss.
    fn synced(&self) -> u64;

    /// Returns a view of all tables at the current point in time.
    fn view(&self) -> Box<dyn Read + '_>;

    /// Flushes all tables to disk and stops background work, for a fast next start.
    fn close(&self) -> Result<(), EngineError>;

    /// Checks by their paths that the engine's files still exist; open descriptors hide a deletion.
    fn check_files(&self) -> Result<(), EngineError> {
        Ok(())
    }

    /// Opens the files again as the next start would, without any cache, and passes the result to
    /// `read`. Changes no file.
    fn reread(&self, read: &mut dyn FnMut(&dyn Read)) -> Result<(), EngineError> {
        read(&*self.view());
        Ok(())
    }
}
