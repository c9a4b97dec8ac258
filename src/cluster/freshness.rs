//! Bound on the age of the local state, for requests that a revoked credential must not make.

use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use hydrascale_raft::HEARTBEAT_INTERVAL;
use hydrascale_runtime::timers::ticks;
use parking_lot::Mutex;
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout};

use super::consensus::Consensus;
use super::error::ReadError;
use super::handle::Cluster;

/// Age up to which a confirmation by the leader is reused.
const CONFIRMATION_AGE_MAX: Duration = Duration::from_millis(500);
/// Timeout for a confirmation.
const CONFIRMATION_TIMEOUT: Duration = Duration::from_secs(2);
/// Time without a message of a leader after which none is asked.
const CONTACT_LOST: Duration = HEARTBEAT_INTERVAL.saturating_mul(3);
/// Age after which the local state no longer counts: longer than an election.
const STATE_AGE_MAX: Duration = Duration::from_secs(10);
/// Interval of the reads of a replica that gets no requests.
const READ_INTERVAL: Duration = Duration::from_secs(2);

/// Start of the latest read that the leader has confirmed.
#[derive(Clone, Debug, Default)]
pub(super) struct Freshness(Arc<Mutex<Option<Instant>>>);

impl Freshness {
    /// Starts a task that reads whenever no request does. A message of the leader cannot replace
    /// the read: a replica also gets messages while it lags.
    pub(super) fn spawn(consensus: Arc<dyn Consensus>, tasks: &mut JoinSet<()>) -> Self {
        let freshness = Self::default();
        let this = freshness.clone();
        tasks.spawn(async move {
            let mut ticks = ticks(READ_INTERVAL);
            loop {
                ticks.tick().await;
                let start = Instant::now();
                let is_due = this.age().is_none_or(|age| age >= CONFIRMATION_AGE_MAX);
                if is_due && consensus.refresh().await {
                    this.confirm(start);
                }
            }
        });
        freshness
    }

    /// Records the start of a read that the leader has confirmed.
    pub(super) fn confirm(&self, start: Instant) {
        let mut latest = self.0.lock();
        *latest = latest.max(Some(start));
    }

    fn age(&self) -> Option<Duration> {
        self.0.lock().map(|start| start.elapsed())
    }
}

impl Cluster {
    /// Returns the time for which [`Self::state`] may have missed changes. It has a meaning only
    /// if [`Self::knows_state_age`].
    pub fn state_age(&self) -> Duration {
        let leaderless = self.inner.consensus.time_without_leader();
        let replica = &self.inner.replica;
        let resumed = || replica.stale_service.resumed_age().filter(|_| !self.has_caught_up());
        leaderless.max(replica.freshness.age().or_else(resumed).unwrap_or_default())
    }

    /// Succeeds if [`Self::state`] contains all changes that are older than half a second, or if this
    /// replica has no leader and its state is at most ten seconds old.
    ///
    /// # Errors
    /// This replica lags behind an active leader, or has been cut off for longer.
    pub async fn confirm_fresh(&self) -> Result<(), ReadError> {
        self.check_serving()?;
        let leaderless = || self.inner.consensus.time_without_leader();
        let age = self.inner.replica.freshness.age();
        if leaderless() < CONTACT_LOST && age.is_some_and(|age| age < CONFIRMATION_AGE_MAX) {
            return Ok(());
        }
        let confirming = async {
            if self.linearizable().await.is_err() {
                // Only the rest of the timeout shows whether the leader is still active.
                pending::<()>().await;
            }
        };
        if leaderless() < CONTACT_LOST && timeout(CONFIRMATION_TIMEOUT, confirming).await.is_ok() {
            return Ok(());
        }
        let reason = match self.state_age() {
            _ if leaderless() < CONTACT_LOST => "it lags behind the leader".to_owned(),
            // The state on disk can be of any age.
            _ if !self.has_caught_up() => {
                "it has had no leader since it started or resumed".to_owned()
            }
            time if time <= STATE_AGE_MAX => return Ok(()),
            time => format!(
                "it has had no leader, or has lagged, for {} s and accepts no API keys; its local \
                 socket still answers `cluster status`",
                time.as_secs()
            ),
        };
        Err(ReadError { reason })
    }
}
