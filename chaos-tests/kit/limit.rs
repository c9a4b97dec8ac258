//! Time limits for a server that does not respond.

use std::time::Duration;

use anyhow::{Context as _, Result};
use tokio::time::timeout;

/// Time limit for opening a connection, as in the official client.
pub const DIAL_LIMIT: Duration = Duration::from_secs(10);
/// Time limit for a response and for the next message of a stream, as in the official client.
pub const SILENCE_LIMIT: Duration = Duration::from_secs(120);

/// Runs `work`, and fails if it takes longer than `limit`.
pub async fn within<T>(limit: Duration, work: impl Future<Output = Result<T>>) -> Result<T> {
    let done = timeout(limit, work).await.ok();
    done.with_context(|| format!("no response within {limit:?}"))?
}
