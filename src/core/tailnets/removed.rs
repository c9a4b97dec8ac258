//! Removed tailnets with more rows than one log entry can delete. No lookup finds them, and each `Tick`
//! that names one deletes more of its rows.

use bytes::Bytes;
use hydrascale_machine::{Row, RowWrite};
use hydrascale_state::State;
use hydrascale_types::TailnetId;

use super::Tailnets;

/// Key of the first row of a removed tailnet. Without this row, a tailnet that has no entry is
/// damaged, and is not loaded.
pub(super) const MARKER_KEY: &[u8] = &[0];

/// Remaining rows of a removed tailnet.
#[derive(Clone, Debug)]
pub(super) struct Remains(pub(super) Box<State>);

impl Remains {
    pub(super) fn rows(&self) -> impl Iterator<Item = Row> {
        std::iter::once(marker()).chain(self.0.rows())
    }
}

/// Compares only the rows, because the indexes are no longer maintained.
impl PartialEq for Remains {
    fn eq(&self, other: &Self) -> bool {
        self.rows().eq(other.rows())
    }
}

impl Tailnets {
    /// Returns the first deletions for a tailnet that has lost its entry. If the log entry has other
    /// `followers`, ticks delete all rows.
    pub(super) fn start_removal(&mut self, id: TailnetId, followers: usize) -> Vec<RowWrite> {
        let Some(state) = self.additional.get(&id) else { return Vec::new() };
        let remains = Remains(Box::new(State::clone(state)));
        if followers > 1 {
            self.removed.insert(id, remains);
            return vec![RowWrite::Put(marker())];
        }
        let mut writes = self.purge(id, remains);
        writes.extend(self.removed.contains_key(&id).then(|| RowWrite::Put(marker())));
        writes
    }

    /// Returns the next deletions for a removed tailnet; `None` if it has no rows.
    pub(super) fn continue_removal(&mut self, id: TailnetId) -> Option<Vec<RowWrite>> {
        let remains = self.removed.remove(&id)?;
        let mut writes = self.purge(id, remains);
        writes.extend((!self.removed.contains_key(&id)).then(|| RowWrite::Delete(marker().key)));
        Some(writes)
    }

    fn purge(&mut self, id: TailnetId, mut remains: Remains) -> Vec<RowWrite> {
        let deletions = remains.0.purge();
        if remains.0.rows().next().is_some() {
            self.removed.insert(id, remains);
        }
        deletions
    }
}

const fn marker() -> Row {
    Row { key: Bytes::from_static(MARKER_KEY), value: Bytes::from_static(b"removed") }
}
