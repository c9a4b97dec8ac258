//! Delays between the attempts of a client.

use std::time::Duration;

use anyhow::{Error, Result};
use tokio::time::{Instant, sleep};

use crate::noise::Overload;

/// Delay after the first failure, and longest delay, as in the official client.
const DELAY_MIN: Duration = Duration::from_millis(10);
const DELAY_MAX: Duration = Duration::from_secs(30);

/// Consecutive failures of one operation.
pub(super) struct Backoff {
    limit: Duration,
    first_failure: Option<Instant>,
    failures: u32,
}

impl Backoff {
    /// Creates a backoff that gives up `limit` after the first failure.
    pub(super) const fn new(limit: Duration) -> Self {
        Self { limit, first_failure: None, failures: 0 }
    }

    /// Waits until the next attempt is due. Unless the server sets the delay, it grows with the
    /// square of the number of failures, and varies by half.
    pub(super) async fn wait(&mut self, failure: Error) -> Result<()> {
        let overload = failure.downcast_ref::<Overload>();
        let delay = overload.and_then(|overload| overload.retry_after).unwrap_or_else(|| {
            self.failures += 1;
            let mean = DELAY_MAX.min(DELAY_MIN * self.failures.saturating_pow(2));
            mean.mul_f64(rand::random_range(0.5..1.5))
        });
        let first_failure = self.first_failure.get_or_insert_with(Instant::now);
        if first_failure.elapsed() + delay > self.limit {
            return Err(failure);
        }
        sleep(delay).await;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use anyhow::anyhow;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn retries_slow_down_until_the_limit() {
        let begin = Instant::now();
        let limit = Duration::from_secs(10);
        let mut backoff = Backoff::new(limit);
        let mut starts = Vec::new();
        while backoff.wait(anyhow!("failed")).await.is_ok() {
            starts.push(begin.elapsed());
        }
        assert!(starts[0] < 2 * DELAY_MIN);
        assert!((11..=17).contains(&starts.len()), "{starts:?}");
    }
}
