//! Polling for a condition with a time limit.

use std::time::{Duration, Instant};

use anyhow::{Result, bail};

/// The pause between two looks is a twentieth of the time waited so far, within these bounds. A long
/// wait thus costs little CPU time, and a measured time is at most 5 % too long.
const PAUSE_MIN: Duration = Duration::from_millis(10);
const PAUSE_MAX: Duration = Duration::from_millis(250);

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
        tokio::time::sleep((begin.elapsed() / 20).clamp(PAUSE_MIN, PAUSE_MAX)).await;
    }
}

/// Calls `attempt` until it succeeds. After the time limit, the error includes the last one.
pub async fn until_ok<T>(
    what: &str,
    limit: Duration,
    mut attempt: impl AsyncFnMut() -> Result<T>,
) -> Result<T> {
    let mut last = String::new();
    let look = async || attempt().await.map_err(|error| last = format!("{error:#}")).ok();
    match until(what, limit, look).await {
        Ok((found, _)) => Ok(found),
        Err(error) => bail!("{error}: {last}"),
    }
}
