//! Deletion of all rows of a removed tailnet, in parts that each fit into a log entry.

use hydrascale_machine::RowWrite;

use super::{Record, State, TABLES};
use crate::apply::work::{ROW_STEPS, Work};
use crate::lock::state::LockUpdate;

impl State {
    /// Removes as many rows as one log entry can, and returns their deletions. It starts with the last
    /// table, so the remaining rows can be loaded. They are good for nothing but the next call.
    pub fn purge(&mut self) -> Vec<RowWrite> {
        let work = Work::new();
        let before = self.clone();
        let mut deletions = Vec::new();
        for table in TABLES.iter().rev().filter(|table| (table.is_stored)(&before)) {
            for row in (table.rows)(&before) {
                // The chain of Tailnet Lock is valid only from its first update.
                if work.is_spent() && table.tag != LockUpdate::TAG {
                    return deletions;
                }
                work.add(ROW_STEPS + row.value.len());
                let unloaded = (table.unload)(self, &row);
                debug_assert!(unloaded.is_ok(), "the row was just encoded");
                deletions.push(RowWrite::Delete(row.key));
            }
        }
        deletions
    }
}
