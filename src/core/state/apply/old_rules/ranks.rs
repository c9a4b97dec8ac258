//! At feature level 5, records have no rank, a webhook is not told about dropped events, and a
//! tailnet has no history of access.
//!
//! Audit records, events and the journal are written around the handlers and by deadlines, so the
//! dispatch cannot select these rules. Eviction reads only the stored ranks.

use hydrascale_machine::FEATURE_LEVELS;
use hydrascale_proto::state::v1::Rank;

use crate::State;
use crate::apply::txn::Txn;

impl Txn<'_> {
    /// Returns the value that a new row stores for this rank.
    pub(crate) fn stored_rank(&self, rank: Rank) -> Option<i32> {
        (self.level >= FEATURE_LEVELS.max).then_some(rank.into())
    }

    /// Returns true if a new tailnet gets a history of access, and reuses no ID of an audit record.
    pub(crate) const fn keeps_history(&self) -> bool {
        self.level >= FEATURE_LEVELS.max
    }

    /// Starts the history in the entry that creates a tailnet. The migration starts that of others.
    pub(crate) fn start_history_of_new_tailnet(&mut self, before: &State) {
        if before.tailnet.is_none() && self.keeps_history() {
            self.start_access_history();
        }
    }

    /// Returns true if dropped events cause an event.
    pub(crate) const fn reports_gaps(&self) -> bool {
        self.level >= FEATURE_LEVELS.max
    }
}
