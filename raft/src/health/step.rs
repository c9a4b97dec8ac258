//! Timers of the steps of a write.
//!
//! They count the time in which this process runs, so a freeze or a leap of the monotonic clock does
//! not look like a step that waits.

use std::time::{Duration, Instant};

/// Number of durations of which the median is taken.
const SAMPLES: usize = 5;

/// A step that is tried again and again: a sync of the disk, or a large message to another replica.
#[derive(Clone, Debug, Default)]
pub(crate) struct Step {
    /// Durations of the last successes, the newest first; each includes the failures before it.
    samples: [Duration; SAMPLES],
    /// Time since the first attempt after the last success; `None` if there was none.
    waited: Option<Duration>,
    is_running: bool,
    attempts: u64,
    began_at: Option<Instant>,
    /// Start of the last attempt that succeeded.
    proven_at: Option<Instant>,
}

impl Step {
    /// Records the start of an attempt, unless one is running or began less than `interval` ago.
    pub(crate) fn begin(&mut self, now: Instant, interval: Duration) -> bool {
        let is_recent = |at| now.saturating_duration_since(at) < interval;
        if self.is_running || self.began_at.is_some_and(is_recent) {
            return false;
        }
        (self.is_running, self.began_at) = (true, Some(now));
        self.attempts = self.attempts.wrapping_add(1);
        self.waited.get_or_insert_default();
        true
    }

    /// Records the end of an attempt, with its duration if it succeeded.
    pub(crate) fn end(&mut self, took: Option<Duration>) {
        self.is_running = false;
        if let Some(took) = took {
            self.samples.rotate_right(1);
            self.samples[0] = took.max(self.waited.take().unwrap_or_default());
            self.proven_at = self.began_at;
        }
    }

    /// Lets time pass.
    pub(crate) fn advance(&mut self, by: Duration) {
        self.waited = self.waited.map(|waited| waited.saturating_add(by));
    }

    /// Forgets the failures so far, because the other replica has restarted or receives data.
    pub(crate) fn forgive(&mut self) {
        self.waited = self.is_running.then_some(Duration::ZERO);
    }

    /// Returns the number of attempts so far.
    pub(crate) fn attempts(&self) -> u64 {
        self.attempts
    }

    /// Returns the time for which the step has not succeeded.
    pub(crate) fn waited(&self) -> Duration {
        self.waited.unwrap_or_default()
    }

    /// Returns the median of the last durations.
    pub(crate) fn usual(&self) -> Duration {
        let mut sorted = self.samples;
        sorted.sort_unstable();
        sorted[SAMPLES / 2]
    }

    /// Returns the duration to expect of the next attempt. It rises with one slow attempt.
    pub(crate) fn expected(&self) -> Duration {
        self.usual().max(self.samples[0]).max(self.waited())
    }

    /// Returns true if the step waits, or its last durations differ by `margin`.
    pub(crate) fn is_changing(&self, margin: Duration) -> bool {
        let differs = |duration: &Duration| duration.abs_diff(self.usual()) >= margin;
        !self.waited().is_zero() || self.samples.iter().any(differs)
    }

    /// Returns the start of the last attempt that succeeded.
    pub(crate) fn proven_at(&self) -> Option<Instant> {
        self.proven_at
    }
}

/// A log index that must follow another one.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Progress {
    /// Index at the last observation, if it was behind.
    behind_at: Option<u64>,
    waited: Duration,
}

impl Progress {
    /// Records that the index is `reached` and should be `wanted`, `passed` after the last call.
    pub(crate) fn observe(&mut self, reached: u64, wanted: u64, passed: Duration) {
        let behind_at = Some(reached).filter(|index| *index < wanted);
        self.waited = match behind_at.is_some() && behind_at == self.behind_at {
            true => self.waited.saturating_add(passed),
            false => Duration::ZERO,
        };
        self.behind_at = behind_at;
    }

    /// Returns the time for which the index has been behind without moving.
    pub(crate) fn waited(&self) -> Duration {
        self.waited
    }
}
