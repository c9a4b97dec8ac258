//! Transfers leadership away from a leader whose clock is off.

use crate::replication::core::Core;
use crate::replication::core::clock::CLOCK_OFF_MS;

impl Core {
    /// Asks a replica with a better clock to lead, if there is one. `attempts` counts the failed
    /// transfers.
    pub(super) async fn check_clock(&self, attempts: &mut usize) {
        let Some(successor) = nth_successor(&self.better_clocks(CLOCK_OFF_MS), *attempts) else {
            *attempts = 0;
            return;
        };
        tracing::warn!(replica.id = successor, "clock is off, transferring leadership");
        self.counters.clock_handovers.add_one();
        // Counted first: the attempt may be cancelled.
        *attempts = attempts.wrapping_add(1);
        match self.move_leadership(Some(successor), &[]).await {
            Ok(_) => *attempts = 0,
            Err(managed) => tracing::warn!(reason = %managed, "leadership transfer failed"),
        }
    }
}

/// Returns the replica to try after `attempts` failed transfers, each in turn.
fn nth_successor(successors: &[u64], attempts: usize) -> Option<u64> {
    let turn = attempts.checked_rem(successors.len())?;
    successors.get(turn).copied()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_next_replica_is_asked_if_one_does_not_take_over() {
        let asked = |attempts| nth_successor(&[3, 2], attempts);
        assert_eq!([asked(0), asked(1), asked(2)], [Some(3), Some(2), Some(3)]);
        assert_eq!(nth_successor(&[], 1), None);
    }
}
