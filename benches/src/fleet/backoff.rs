//! Delays between the attempts of a client.

use std::time::Duration;

use anyhow::{Error, Result};
use tokio::time::{Instant, sleep};

/// Delay before the third attempt; the second starts at once.
const DELAY_MIN: Duration = Duration::from_millis(50);
const DELAY_MAX: Duration = Duration::from_secs(30);

/// Consecutive failures of one operation.
pub(super) struct Backoff {
    limit: Duration,
    first_failure: Option<Instant>,
    delay: Duration,
}

impl Backoff {
    /// Creates a backoff that gives up `limit` after the first failure.
    pub(super) const fn new(limit: Duration) -> Self {
        Self {
            limit,
            first_failure: None,
            delay: Duration::ZERO,
        }
    }

    /// Waits until the next attempt is due. The delay doubles each time, and varies by half.
    ///
    /// # Errors
    /// Returns `failure` if the next attempt would start after the time limit.
    pub(super) async fn wait(&mut self, failure: Error) -> Result<()> {
        let delay = self.delay.mul_f64(rand::random_range(0.5..1.5));
        let first_failure = self.first_failure.get_or_insert_with(Instant::now);
        if first_failure.elapsed() + delay > self.limit {
            return Err(failure);
        }
        self.delay = (self.delay * 2).clamp(DELAY_MIN, DELAY_MAX);
        if !delay.is_zero() {
            sleep(delay).await;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use anyhow::anyhow;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn the_first_retry_is_immediate_and_later_ones_slow_down_until_the_limit() {
        let (begin, limit) = (Instant::now(), Duration::from_secs(10));
        let mut backoff = Backoff::new(limit);
        let mut starts = Vec::new();
        while backoff.wait(anyhow!("failed")).await.is_ok() {
            starts.push(begin.elapsed());
        }
        assert_eq!(starts[0], Duration::ZERO);
        assert!((8..=9).contains(&starts.len()), "{starts:?}");
    }
}
