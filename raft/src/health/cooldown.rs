//! The time for which a replica that has given up leadership does not seek it again.

use std::time::{Duration, Instant};

const FIRST: Duration = Duration::from_secs(30);
const LONGEST: Duration = Duration::from_secs(60 * 60);

/// Cooldown of one replica. It doubles each time, and starts anew after [`LONGEST`] without one.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Cooldown {
    length: Duration,
    until: Option<Instant>,
}

impl Cooldown {
    /// Begins a cooldown and returns its length.
    pub(crate) fn begin(&mut self, now: Instant) -> Duration {
        let is_recent = |until| now.saturating_duration_since(until) < LONGEST;
        self.length = match self.until.is_some_and(is_recent) {
            true => self.length.saturating_mul(2).min(LONGEST),
            false => FIRST,
        };
        self.until = now.checked_add(self.length);
        self.length
    }

    /// Returns true during a cooldown.
    pub(crate) fn lasts(&self, now: Instant) -> bool {
        self.until.is_some_and(|until| now < until)
    }
}
