//! Bound on the age of the local state, for requests that a revoked credential must not make.

use std::future::pending;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::{Instant, timeout};

use super::error::ReadError;
use super::handle::Cluster;

/// Age up to which a confirmation by the leader is reused.
const CONFIRMATION_AGE_MAX: Duration = Duration::from_millis(500);
/// Timeout for a confirmation.
const CONFIRMATION_TIMEOUT: Duration = Duration::from_secs(2);
/// Time without a message of a leader after which none is asked.
const CONTACT_LOST: Duration = Duration::from_millis(500);
/// Time without a leader after which the local state no longer counts: longer than an election.
const LEADERLESS_MAX: Duration = Duration::from_secs(10);

/// Start of the latest read that the leader has confirmed.
#[derive(Debug, Default)]
pub(super) struct Freshness(Mutex<Option<Instant>>);

impl Cluster {
    /// Succeeds if [`Self::state`] contains all changes that are older than half a second, or if this
    /// replica has lost its leader less than ten seconds ago.
    ///
    /// # Errors
    /// This replica lags behind an active leader, or has been cut off for longer.
    pub async fn confirm_fresh(&self) -> Result<(), ReadError> {
        if let Some(reason) = self.halted() {
            let reason = reason.to_owned();
            return Err(ReadError { reason });
        }
        let (confirmed_at, start) = (&self.inner.freshness.0, Instant::now());
        let confirmed = *confirmed_at.lock();
        if confirmed.is_some_and(|at| start - at < CONFIRMATION_AGE_MAX) {
            return Ok(());
        }
        let leaderless = || Duration::from_millis(self.status().leaderless_ms);
        let confirming = async {
            if self.linearizable().await.is_err() {
                // Only the rest of the timeout shows whether the leader is still active.
                pending::<()>().await;
            }
        };
        if leaderless() < CONTACT_LOST && timeout(CONFIRMATION_TIMEOUT, confirming).await.is_ok() {
            *confirmed_at.lock() = Some(start);
            return Ok(());
        }
        let reason = match leaderless() {
            time if time < CONTACT_LOST => "it lags behind the leader".to_owned(),
            // The state on disk can be of any age.
            _ if !self.has_caught_up() => {
                "it has had no leader since it started or resumed".to_owned()
            }
            time if time <= LEADERLESS_MAX => return Ok(()),
            time => format!(
                "it has had no leader for {} s and accepts no API keys; its local socket still \
                 answers `cluster status`",
                time.as_secs()
            ),
        };
        Err(ReadError { reason })
    }
}
