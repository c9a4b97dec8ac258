//! Stored bytes: an estimate of the memory that a tailnet's rows use on each replica.
//!
//! The estimate of a row depends only on its contents. Writing and loading both count it in
//! [`Storage::store`](crate::tables::Storage::store), so the totals are equal after a restart.

mod rows;

use crate::State;
use crate::tables::{Record, TABLE_COUNT};

/// Stored bytes of a tailnet.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct StoredBytes {
    /// Indexed by [`Record::POSITION`].
    by_table: [u64; TABLE_COUNT],
}

impl Default for StoredBytes {
    fn default() -> Self {
        Self { by_table: [0; TABLE_COUNT] }
    }
}

impl StoredBytes {
    /// Returns the bytes of one table.
    pub(crate) const fn of<R: Record>(&self) -> u64 {
        self.by_table[R::POSITION]
    }

    /// Records that `new` bytes have replaced `old` bytes in a table.
    pub(crate) const fn replace<R: Record>(&mut self, old: u64, new: u64) {
        self.by_table[R::POSITION] = (self.of::<R>() + new).saturating_sub(old);
    }

    fn total(&self) -> u64 {
        self.by_table.iter().sum()
    }
}

impl State {
    /// Returns the estimated memory of all rows and their indexes, including the audit log.
    pub fn stored_bytes(&self) -> u64 {
        self.stored.total()
    }
}
