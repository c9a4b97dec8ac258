//! Periodic timers that expire together.
//!
//! Waking an idle process costs more than the work of most timers. All ticks are therefore multiples
//! of their period after one instant: timers of 250 ms, 500 ms and 2 s wake the process four times a
//! second in all. That instant is a full minute of the wall clock, so a follower's timers expire when
//! the leader's heartbeat arrives. A wrong clock only costs further wake-ups.

use std::sync::LazyLock;
use std::time::{Duration, SystemTime};

use tokio::time::{Instant, Interval, MissedTickBehavior, Sleep, interval_at, sleep_until};

/// Waits for the next tick, which is at most `period` away.
pub fn next_tick(period: Duration) -> Sleep {
    sleep_until(last_tick(Instant::now(), period) + period)
}

/// Returns an interval that expires at once, and then at each tick.
pub fn ticks(period: Duration) -> Interval {
    let mut ticks = interval_at(last_tick(Instant::now(), period), period);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Skip);
    ticks
}

/// Returns the last tick of a second that is at most `delay` from now.
pub fn coarse_deadline(delay: Duration) -> Instant {
    last_tick(Instant::now() + delay, Duration::from_secs(1))
}

/// Returns the last tick that is not after `at`.
pub fn last_tick(at: Instant, period: Duration) -> Instant {
    let elapsed = at.saturating_duration_since(epoch()).as_nanos();
    let rest = elapsed.checked_rem(period.as_nanos()).unwrap_or(0);
    at - Duration::from_nanos(u64::try_from(rest).unwrap_or(0))
}

fn last_full_minute(wall: SystemTime) -> Instant {
    let unix = wall.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
    let since = Duration::new(unix.as_secs() % 60, unix.subsec_nanos());
    let now = Instant::now();
    now.checked_sub(since).unwrap_or(now)
}

fn epoch() -> Instant {
    static EPOCH: LazyLock<Instant> = LazyLock::new(|| last_full_minute(SystemTime::now()));
    // The ticks of a test with a paused clock must not depend on the tests before it.
    #[cfg(any(test, feature = "testing"))]
    {
        use tokio::runtime::{Handle, RuntimeFlavor};
        thread_local!(static OF_TEST: Instant = Instant::now());
        if Handle::current().runtime_flavor() == RuntimeFlavor::CurrentThread {
            return OF_TEST.with(|epoch| *epoch);
        }
    }
    *EPOCH
}

#[cfg(test)]
mod tests {
    use tokio::time::sleep;

    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[tokio::test(start_paused = true)]
    async fn timers_that_start_at_different_times_expire_together() {
        let start = ticks(SECOND).tick().await;
        sleep(Duration::from_millis(730)).await;
        assert_eq!(next_tick(SECOND / 2).deadline(), start + SECOND);
        assert_eq!(coarse_deadline(SECOND), start + SECOND);
        let mut later = ticks(SECOND);
        later.tick().await;
        assert!(start.elapsed() < SECOND, "the first tick is immediate");
        assert_eq!(later.tick().await, start + SECOND);
        assert_eq!(next_tick(SECOND).deadline(), start + 2 * SECOND);
    }

    #[tokio::test(start_paused = true)]
    async fn replicas_that_start_at_different_times_have_the_same_ticks() {
        let at = |ms| SystemTime::UNIX_EPOCH + Duration::from_millis(ms);
        let first = last_full_minute(at(121_100));
        sleep(Duration::from_millis(730)).await;
        assert_eq!(last_full_minute(at(121_830)), first);
    }
}
