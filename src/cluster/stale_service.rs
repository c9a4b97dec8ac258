//! Period in which a replica without a quorum serves clients from its last state.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use hydrascale_config::SERVE_WITHOUT_QUORUM;
use hydrascale_net::reloadable::Reloadable;
use hydrascale_types::Timestamp;
use tokio::time::Instant;

use super::handle::Cluster;

/// Length of the period, and the part of it that had passed before this process started.
pub(super) struct StaleService {
    period: Reloadable<Duration>,
    resumed: OnceLock<Resumed>,
    has_ended: AtomicBool,
}

/// Age of the state and cluster time at an instant.
struct Resumed {
    at: Instant,
    age: Duration,
    time: Timestamp,
}

impl StaleService {
    pub(super) fn new() -> Self {
        Self {
            period: SERVE_WITHOUT_QUORUM.into(),
            resumed: OnceLock::new(),
            has_ended: AtomicBool::new(false),
        }
    }

    /// Returns the age of the state during an outage that began before this process started.
    pub(super) fn resumed_age(&self) -> Option<Duration> {
        self.resumed().map(|resumed| resumed.age.saturating_add(resumed.at.elapsed()))
    }

    /// Corrects the cluster time during such an outage. Consensus continues from the time of the
    /// last command, at which keys that have expired since were still valid.
    pub(super) fn correct(&self, now: Timestamp) -> Timestamp {
        self.resumed()
            .map_or(now, |resumed| now.max(resumed.time.saturating_add(resumed.at.elapsed())))
    }

    fn resumed(&self) -> Option<&Resumed> {
        self.resumed.get().filter(|_| !self.has_ended.load(Ordering::Relaxed))
    }
}

impl Cluster {
    /// Returns the greatest [`Self::state_age`] at which this replica serves connecting clients.
    pub fn stale_service_period(&self) -> &Reloadable<Duration> {
        &self.inner.replica.stale_service.period
    }

    /// Returns true if the state is older than [`Self::stale_service_period`].
    pub fn is_too_stale(&self) -> bool {
        self.state_age() > *self.stale_service_period().get()
    }

    /// Returns true if [`Self::state_age`] is valid: this replica has caught up, or it has resumed an
    /// outage and has looked for a leader in vain. Any replica that it can reach has told it by then
    /// if it was removed or has an old data directory.
    pub fn knows_state_age(&self) -> bool {
        let has_resumed = self.inner.replica.stale_service.resumed().is_some();
        self.has_caught_up() || (has_resumed && self.refuses_requests())
    }

    /// Continues the outage of the previous process. `age` is the current age of the loaded state,
    /// and `time` the current cluster time.
    pub fn resume_outage(&self, age: Duration, time: Timestamp) {
        let resumed = &self.inner.replica.stale_service.resumed;
        resumed.get_or_init(|| Resumed { at: Instant::now(), age, time });
    }

    /// Ends the effect of [`Self::resume_outage`] permanently.
    pub fn end_resumed_outage(&self) {
        self.inner.replica.stale_service.has_ended.store(true, Ordering::Relaxed);
    }
}
