//! Time limit that several checkers share, and the time unit of histories.

use std::time::Duration;

use hydrascale_kit::cluster::TIMING_MULTIPLIER;

/// Time limit for an open map stream to show a change, counted from the later of the change and the
/// end of the last fault: 5 s with unstretched timers.
pub const SHOWN: Duration = Duration::from_secs(5).saturating_mul(TIMING_MULTIPLIER);

/// Converts a duration to nanoseconds, the time unit of histories.
pub(crate) fn nanos(time: Duration) -> u64 {
    u64::try_from(time.as_nanos()).unwrap_or(u64::MAX)
}
