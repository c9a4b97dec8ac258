//! Evidence for a condition that noisy measurements show only most of the time.

use std::time::{Duration, Instant};

/// Time in which a condition held, less the time in which it did not.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Evidence {
    surplus: Duration,
    since: Option<Instant>,
}

impl Evidence {
    /// Records whether the condition held in the `interval` before `now`.
    pub(crate) fn note(&mut self, holds: bool, interval: Duration, now: Instant) {
        self.surplus = match holds {
            true => self.surplus.saturating_add(interval),
            false => self.surplus.saturating_sub(interval),
        };
        self.since = (!self.surplus.is_zero()).then(|| self.since.unwrap_or(now));
    }

    /// Returns the time at which the evidence began, once it exceeds `needed`.
    pub(crate) fn since_if(&self, needed: Duration) -> Option<Instant> {
        self.since.filter(|_| self.surplus > needed)
    }
}
