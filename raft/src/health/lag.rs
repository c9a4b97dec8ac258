//! How far the state of a replica is behind that of the leader, in time.

use std::collections::VecDeque;
use std::time::Duration;

/// Maximum number of stored indexes; more than are observed within any limit.
const TARGETS_MAX: usize = 1024;

/// Age of the applied state. Like a [step](super::Step), it counts the time in which this process runs.
#[derive(Debug, Default)]
pub(crate) struct Lag {
    clock: Duration,
    /// Last time at which the leader had applied no more than this replica has now.
    current_at: Option<Duration>,
    /// Indexes of the leader that this replica has yet to apply, with their times; oldest first.
    targets: VecDeque<(u64, Duration)>,
}

impl Lag {
    /// Records the applied indexes of this replica and of the leader, `passed` after the last call.
    pub(crate) fn observe(&mut self, applied: u64, leader: Option<u64>, passed: Duration) {
        self.clock = self.clock.saturating_add(passed);
        if let Some(index) = leader {
            if self.targets.len() == TARGETS_MAX {
                self.targets.pop_front();
            }
            self.targets.push_back((index, self.clock));
        }
        while self.targets.front().is_some_and(|(index, _)| *index <= applied) {
            self.current_at = self.targets.pop_front().map(|(_, at)| at);
        }
    }

    /// Returns true if entries are missing, and the state is older than `limit`. The age of the state
    /// that a replica starts with is unknown, so it has only `at_start` to catch up.
    pub(crate) fn exceeds(&self, limit: Duration, at_start: Duration) -> bool {
        self.targets.front().is_some_and(|(_, missing_since)| match self.current_at {
            Some(at) => self.clock.saturating_sub(at) > limit,
            None => self.clock.saturating_sub(*missing_since) > at_start,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    fn is_behind(lag: &mut Lag, applied: u64, leader: Option<u64>) -> bool {
        lag.observe(applied, leader, SECOND);
        lag.exceeds(30 * SECOND, 2 * SECOND)
    }

    #[test]
    fn a_replica_that_returns_after_a_minute_is_behind_until_it_has_caught_up() {
        let mut lag = Lag::default();
        assert!(!is_behind(&mut lag, 10, Some(10)));
        assert!(!(0..60).any(|_| is_behind(&mut lag, 10, None)));
        assert!((10..20).all(|applied| is_behind(&mut lag, applied, Some(20))));
        assert!(!is_behind(&mut lag, 20, Some(21)));
    }

    #[test]
    fn a_constant_delay_is_no_fault_and_a_growing_one_is() {
        let first_fault = |applied: fn(u64) -> u64| {
            let mut lag = Lag::default();
            (0..5000).find(|second| is_behind(&mut lag, applied(*second), Some(*second)))
        };
        assert_eq!(first_fault(|second| second.saturating_sub(25)), None);
        assert_eq!(first_fault(|second| second / 2), Some(61));
    }

    #[test]
    fn a_restart_does_not_make_an_old_state_new() {
        let mut lag = Lag::default();
        let seen = [1, 2, 3, 4, 9].map(|applied| is_behind(&mut lag, applied, Some(9)));
        assert_eq!(seen, [false, false, false, true, false]);
    }
}
