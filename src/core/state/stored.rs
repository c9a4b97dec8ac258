//! Stored bytes: an estimate of the memory that a tailnet's rows use on each replica.
//!
//! The estimate of a row depends only on its contents. Writing and loading both count it in
//! [`Storage::store`](crate::tables::Storage::store), so the totals are equal after a restart.

mod owners;
pub(crate) mod quota;
mod rows;

use hydrascale_proto::state::v1::{AccessChangeRow, AccessHistoryRow, AuditRow, RestorePartRow};
use imbl::OrdMap;

use self::owners::Owner;
use crate::State;
use crate::tables::{Record, TABLE_COUNT, Table};

/// Tables that do not count towards the quota.
const UNCOUNTED: [usize; 4] = [
    AuditRow::POSITION,
    AccessChangeRow::POSITION,
    AccessHistoryRow::POSITION,
    RestorePartRow::POSITION,
];

/// Stored bytes of a tailnet.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct StoredBytes {
    /// Indexed by [`Record::POSITION`].
    by_table: [u64; TABLE_COUNT],
    /// Bytes of each owner's nodes; empty in the first tailnet, which has no quota to share.
    by_owner: OrdMap<Owner, u64>,
}

impl Default for StoredBytes {
    fn default() -> Self {
        Self { by_table: [0; TABLE_COUNT], by_owner: OrdMap::new() }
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

    /// Returns the bytes that count towards the quota. The audit log, the history of access and a
    /// staged restore have limits of their own.
    pub(crate) fn usage(&self) -> u64 {
        self.total() - UNCOUNTED.iter().map(|position| self.by_table[*position]).sum::<u64>()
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

    /// Returns the name and the bytes of the table that uses most of the quota `stored_bytes`.
    pub fn largest_table(&self) -> (&'static str, u64) {
        let counted = (0..TABLE_COUNT).filter(|position| !UNCOUNTED.contains(position));
        let largest = counted.max_by_key(|position| self.stored.by_table[*position]).unwrap_or(0);
        (Table::at(largest).name, self.stored.by_table[largest])
    }
}
