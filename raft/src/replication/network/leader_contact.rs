//! Time of the last contact with a leader.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use tokio::sync::Notify;

use crate::timing::now;

/// Time of the last accepted message of a leader; cheap to update with each message.
#[derive(Debug)]
pub(crate) struct LeaderContact {
    start: Instant,
    after_ms: AtomicU64,
    renewed: Notify,
}

impl LeaderContact {
    /// Starts from now, as if a leader had just sent a message.
    pub(crate) fn new() -> Self {
        Self { start: now(), after_ms: AtomicU64::new(0), renewed: Notify::new() }
    }

    /// Records a message from a leader now.
    pub(crate) fn renew(&self) {
        self.renew_at(now());
        self.renewed.notify_waiters();
    }

    /// Waits for the next message from a leader.
    pub(crate) async fn renewed(&self) {
        self.renewed.notified().await;
    }

    /// Records a message from a leader at that time.
    pub(crate) fn renew_at(&self, at: Instant) {
        let after =
            u64::try_from(at.saturating_duration_since(self.start).as_millis()).unwrap_or(u64::MAX);
        self.after_ms.fetch_max(after, Ordering::Relaxed);
    }

    /// Returns true once there was a contact.
    pub(crate) fn has_begun(&self) -> bool {
        self.after_ms.load(Ordering::Relaxed) > 0
    }

    /// Returns the time since the last message.
    pub(crate) fn silence(&self) -> Duration {
        now().saturating_duration_since(self.last())
    }

    /// Returns the time of the last message.
    pub(crate) fn last(&self) -> Instant {
        let after = Duration::from_millis(self.after_ms.load(Ordering::Relaxed));
        self.start.checked_add(after).unwrap_or(self.start)
    }
}
