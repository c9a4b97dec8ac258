//! Wall clocks of replicas, and the time of the cluster.
//!
//! A replica with its own clock runs with `libfaketime` preloaded, which reads the error of the clock
//! from a file.

use std::time::Duration;

use anyhow::{Context as _, Result};
use serde_json::Value;
use time::{OffsetDateTime, format_description::well_known::Rfc3339};

use super::Cluster;

/// Time after which a running replica has a changed clock. The library keeps the content of the file
/// for the rest of the current second and for one more.
pub const CLOCK_DELAY: Duration = Duration::from_millis(2100);
/// Documented limit for the effect of one wrong clock on the time of the cluster.
pub const TIME_TOLERANCE: Duration = Duration::from_secs(10);

/// Error of a wall clock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Skew {
    /// Offset in ms; positive values are ahead.
    pub offset_ms: i64,
    /// Speed in percent of the correct speed.
    pub rate_percent: u32,
}

impl Skew {
    /// Correct clock.
    pub const NONE: Self = Self::step(0);

    /// Returns the error of a clock that has the correct speed and this offset.
    pub const fn step(offset_ms: i64) -> Self {
        Self { offset_ms, rate_percent: 100 }
    }

    /// Returns the error in the syntax of `libfaketime`.
    pub(super) fn text(self) -> String {
        let sign = if self.offset_ms < 0 { '-' } else { '+' };
        let size = self.offset_ms.unsigned_abs();
        format!(
            "{sign}{}.{:03} x{}.{:02}",
            size / 1000,
            size % 1000,
            self.rate_percent / 100,
            self.rate_percent % 100
        )
    }
}

impl Cluster {
    /// Creates a user through a replica. Returns by how many ms its creation time, which is the
    /// replicated time, is ahead of the system clock.
    pub async fn replicated_ahead_ms(&self, index: usize) -> Result<i64> {
        let name = format!("time-{}", rand::random::<u32>());
        let asked = OffsetDateTime::now_utc();
        let user = self.retry_command(index, &["users", "create", &name]).await?;
        Ok(ms_ahead(time_of(&user["createdAt"])?, asked))
    }
}

/// Parses a time in the output of a replica.
pub fn time_of(value: &Value) -> Result<OffsetDateTime> {
    let time = OffsetDateTime::parse(value.as_str().unwrap_or_default(), &Rfc3339);
    time.with_context(|| format!("{value} is not a time"))
}

/// Returns by how many ms `time` is ahead of the system clock, negative if it is behind, and 0 if it
/// is between `asked` and now.
pub fn ms_ahead(time: OffsetDateTime, asked: OffsetDateTime) -> i64 {
    let nearest = time.max(asked).min(OffsetDateTime::now_utc());
    i64::try_from((time - nearest).whole_milliseconds()).unwrap_or(i64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_skew_is_written_as_the_library_reads_it() {
        let text = |offset_ms, rate_percent| {
            let skew = Skew { offset_ms, rate_percent };
            skew.text()
        };
        assert_eq!(text(2_050, 105), "+2.050 x1.05");
        assert_eq!(text(-90_000, 80), "-90.000 x0.80");
    }

    #[test]
    fn the_duration_of_a_request_is_no_error_of_the_time() {
        let minute = Duration::from_secs(60);
        let asked = OffsetDateTime::now_utc() - 2 * minute;
        assert_eq!(ms_ahead(asked + minute, asked), 0);
        assert_eq!(ms_ahead(asked - minute, asked), -60_000);
        assert!((1..=60_000).contains(&ms_ahead(asked + 3 * minute, asked)));
    }
}
