//! Slows down large commands when a link cannot carry them, and reports that link.

use std::collections::BTreeMap;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::timeout;

use super::Core;
use crate::error::ProposeError;

/// Bytes of large commands in flight from one replica, which is the window of an append stream.
/// More would only delay the commands behind them. A larger command is sent alone.
const IN_FLIGHT_BYTES_MAX: u32 = 1 << 20;

/// Size below which a command, such as a revocation, never waits for room.
const LARGE_BYTES: usize = 16 << 10;

/// Backlog from which a link is reported.
const SATURATED_AFTER: Duration = Duration::from_secs(10);
/// Limit of the backlog, so that the report ends 5 s after the overload.
const BACKLOG_MAX: Duration = Duration::from_secs(15);

/// Room for large commands, and the load of each link.
#[derive(Debug)]
pub(crate) struct Backpressure {
    bytes: Semaphore,
    /// Time in which data waited for the link to each replica, less the time in which none did.
    backlogs: Mutex<BTreeMap<u64, Duration>>,
}

impl Default for Backpressure {
    fn default() -> Self {
        Self { bytes: Semaphore::new(IN_FLIGHT_BYTES_MAX as usize), backlogs: Mutex::default() }
    }
}

impl Backpressure {
    fn observe(&self, to: u64, is_full: bool, passed: Duration) {
        let mut backlogs = self.backlogs.lock();
        let backlog = backlogs.entry(to).or_default();
        *backlog = match is_full {
            true => backlog.saturating_add(passed).min(BACKLOG_MAX),
            false => backlog.saturating_sub(passed),
        };
    }

    /// Returns true if the link to a replica has been too slow for its entries for a while.
    pub(super) fn is_saturated(&self, to: u64) -> bool {
        self.backlogs.lock().get(&to).is_some_and(|backlog| *backlog >= SATURATED_AFTER)
    }
}

impl Core {
    /// Waits until there is room for a command of this size. Dropping the result frees the room.
    pub(super) async fn reserve_bytes(
        &self,
        bytes: usize,
    ) -> Result<Option<SemaphorePermit<'_>>, ProposeError> {
        if bytes < LARGE_BYTES {
            return Ok(None);
        }
        let needed = u32::try_from(bytes).unwrap_or(u32::MAX).min(IN_FLIGHT_BYTES_MAX);
        let room = &self.backpressure.bytes;
        if let Ok(permit) = room.try_acquire_many(needed) {
            return Ok(Some(permit));
        }
        self.counters.proposals_delayed.add_one();
        match timeout(self.config.request_timeout, room.acquire_many(needed)).await {
            Ok(Ok(permit)) => Ok(Some(permit)),
            Ok(Err(_)) | Err(_) => Err(ProposeError::NotProposed {
                reason: "earlier large changes are still being replicated; try again later, and \
                         see `cluster status` for a slow link"
                    .to_owned(),
            }),
        }
    }

    /// Records for each link whether data waits for it, `passed` after the last call.
    pub(super) fn observe_backlogs(&self, passed: Duration) {
        for to in self.others() {
            let is_full = self.pool.log_window(to).is_full()
                && self.delivered_within(to, self.timing.stall());
            self.backpressure.observe(to, is_full, passed);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_link_is_saturated_only_during_a_lasting_overload() {
        let backpressure = Backpressure::default();
        let after = |is_full, seconds| {
            backpressure.observe(2, is_full, Duration::from_secs(seconds));
            backpressure.is_saturated(2)
        };
        assert!(!after(true, 8));
        assert!(after(true, 3600));
        assert!(!backpressure.is_saturated(3));
        assert!(after(false, 1));
        assert!(!after(false, 5));
    }
}
