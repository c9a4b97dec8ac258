//! Polling for a condition with a time limit.

use std::time::{Duration, Instant};

use anyhow::{Result, bail};

/// Poll interval. Short compared with everything that is measured with it.
const LOOK_EVERY: Duration = Duration::from_millis(10);

/// Calls `look` until it returns a value. Returns the value and the time that this took.
pub async fn until<T>(
    what: &str,
    limit: Duration,
    mut look: impl AsyncFnMut() -> Option<T>,
) -> Result<(T, Duration)> {
    let begin = Instant::now();
    loop {
        if let Some(found) = look().await {
            return Ok((found, begin.elapsed()));
        }
        if begin.elapsed() >= limit {
            bail!("condition not met within {limit:?}: {what}");
        }
        tokio::time::sleep(LOOK_EVERY).await;
    }
}
