//! The time for which a voter must be healthy before leadership is moved to it.

use std::time::{Duration, Instant};

/// Long enough for a restarted replica to catch up and to measure its links.
const SHORTEST: Duration = Duration::from_secs(15);
const LONGEST: Duration = Duration::from_hours(1);

/// Time after which a loss of leadership no longer counts. It exceeds the longest probation.
const MEMORY: Duration = Duration::from_hours(2);

/// Probation of one voter. It doubles each time that the voter loses leadership again.
#[derive(Clone, Copy, Debug)]
pub(super) struct Probation {
    length: Duration,
    healthy_for: Duration,
    lost_at: Option<Instant>,
}

impl Default for Probation {
    fn default() -> Self {
        Self { length: SHORTEST, healthy_for: Duration::ZERO, lost_at: None }
    }
}

impl Probation {
    /// Records that the voter has lost leadership, or has failed to take it.
    pub(super) fn note_loss(&mut self, now: Instant) {
        self.length = match self.has_lost_recently(now) {
            true => self.length.saturating_mul(2).min(LONGEST),
            false => SHORTEST,
        };
        self.lost_at = Some(now);
    }

    /// Discards the time for which the voter has been healthy.
    pub(super) fn restart(&mut self) {
        self.healthy_for = Duration::ZERO;
    }

    /// Records that the voter was healthy for another `interval`.
    pub(super) fn advance(&mut self, interval: Duration) {
        self.healthy_for = self.healthy_for.saturating_add(interval);
    }

    /// Returns true if the voter has been healthy for long enough.
    pub(super) fn is_over(&self, now: Instant) -> bool {
        self.remaining(now).is_zero()
    }

    /// Returns true if the voter is healthy, and the probation is over or will be within seconds.
    pub(super) fn ends_soon(&self, now: Instant) -> bool {
        self.remaining(now) < SHORTEST
    }

    fn remaining(&self, now: Instant) -> Duration {
        let length = if self.has_lost_recently(now) { self.length } else { SHORTEST };
        length.saturating_sub(self.healthy_for)
    }

    fn has_lost_recently(&self, now: Instant) -> bool {
        self.lost_at.is_some_and(|at| now.saturating_duration_since(at) < MEMORY)
    }
}
