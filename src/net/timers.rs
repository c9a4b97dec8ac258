//! Deadlines of the timers that every connection has.

use std::sync::LazyLock;
use std::time::Duration;

use tokio::time::Instant;

static EPOCH: LazyLock<Instant> = LazyLock::new(Instant::now);

/// Returns a deadline that is up to one second earlier than `delay` from now. All such deadlines
/// are whole seconds apart, so that the timers of many connections expire together: waking an idle
/// process costs more than the work of one timer.
pub fn coarse_deadline(delay: Duration) -> Instant {
    let deadline = Instant::now() + delay;
    let fraction = deadline.saturating_duration_since(*EPOCH).subsec_nanos();
    deadline - Duration::from_nanos(fraction.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn deadlines_are_whole_seconds_apart_and_never_late() {
        let first = coarse_deadline(Duration::from_secs(50));
        for millis in [50_300, 51_000, 59_999] {
            let delay = Duration::from_millis(millis);
            let (exact, coarse) = (Instant::now() + delay, coarse_deadline(delay));
            assert!(coarse <= exact && exact - coarse < Duration::from_secs(1));
            assert_eq!((coarse - first).subsec_nanos(), 0);
        }
    }
}
