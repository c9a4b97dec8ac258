//! Notices that tailnets within their share wait for a processor, so that the others slow down.
//!
//! A low priority is not enough: a tailnet also causes work that it does not run itself, such as the
//! encryption and the transmission of its netmaps.

use std::time::{Duration, Instant};

use parking_lot::Mutex;

/// Waiting time of a thread that shows a lack of processors. On a free one it starts ten times faster.
const WAIT_MAX: Duration = Duration::from_millis(1);
/// Time for which one such wait counts. It is short, so that rare requests cost a busy tailnet little.
const MEMORY: Duration = Duration::from_millis(400);
/// Pause as a multiple of the processor time before it, which leaves a tenth of each thread.
const PAUSE_FACTOR: u32 = 9;
/// Longest pause, so that the tailnet's own revocations still arrive in time.
const PAUSE_MAX: Duration = Duration::from_millis(500);

/// Time of the last long wait.
pub(super) struct Contention(Mutex<Option<Instant>>);

impl Contention {
    pub(super) const fn new() -> Self {
        Self(Mutex::new(None))
    }

    /// Records how long a request of a tailnet within its share has waited for a thread.
    pub(super) fn note_wait(&self, wait: Duration, now: Instant) {
        if wait > WAIT_MAX {
            *self.0.lock() = Some(now);
        }
    }

    pub(super) fn occurred_within(&self, period: Duration, now: Instant) -> bool {
        self.0.lock().is_some_and(|at| now < at + period)
    }

    /// Returns the pause of a thread that has used this processor time beyond its share.
    pub(super) fn pause_after(&self, used: Duration, now: Instant) -> Option<Duration> {
        self.occurred_within(MEMORY, now).then(|| (used * PAUSE_FACTOR).min(PAUSE_MAX))
    }
}

/// Returns the factor for the pauses of concurrent threads, with which they together use no more than
/// one thread for every two processors would.
pub(super) fn pause_weight(threads: usize, processors: usize) -> u32 {
    u32::try_from(threads.div_ceil(processors.div_ceil(2))).unwrap_or(u32::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn more_threads_do_not_give_a_busy_tailnet_more_of_a_small_host() {
        assert_eq!([1, 2, 4].map(|threads| pause_weight(threads, 2)), [1, 2, 4]);
        assert_eq!([1, 8, 16].map(|threads| pause_weight(threads, 16)), [1, 1, 2]);
    }

    #[test]
    fn a_busy_tailnet_pauses_only_while_others_wait_for_a_processor() {
        let ms = Duration::from_millis;
        let contention = Contention::new();
        let start = Instant::now();
        contention.note_wait(Duration::from_micros(100), start);
        assert_eq!(contention.pause_after(ms(2), start), None);
        contention.note_wait(ms(3), start);
        assert_eq!(contention.pause_after(ms(2), start + ms(100)), Some(ms(18)));
        assert_eq!(contention.pause_after(ms(60_000), start + ms(100)), Some(ms(500)));
        assert_eq!(contention.pause_after(ms(2), start + ms(1000)), None);
    }
}
