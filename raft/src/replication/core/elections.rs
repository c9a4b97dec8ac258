//! Decides whether openraft's election timer runs. A leadership transfer does not depend on it.

use std::collections::BTreeSet;

use parking_lot::Mutex;

use super::Core;

/// Reason why a replica starts no election.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum ElectionPause {
    /// It leads, or has a leader that was not silent for too long.
    HasLeader,
    /// Another replica would be a healthier leader.
    Abstains,
    #[cfg(test)]
    Test,
}

/// Reasons that apply now.
#[derive(Debug, Default)]
pub(crate) struct ElectionPauses(Mutex<BTreeSet<ElectionPause>>);

impl Core {
    /// Adds or removes a reason. The election timer runs while there is none.
    pub(crate) fn pause_elections(&self, reason: ElectionPause, applies: bool) {
        let mut reasons = self.election_pauses.0.lock();
        let has_changed = if applies { reasons.insert(reason) } else { reasons.remove(&reason) };
        // Each call wakes openraft's core.
        if has_changed {
            self.raft.runtime_config().elect(reasons.is_empty());
        }
    }
}
