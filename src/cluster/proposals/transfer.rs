//! Time for which large entries occupy the links between replicas, and a tailnet's share of it.
//!
//! An entry's *delay* is the time from the leader's stamp to its apply at this replica. The delay of
//! small entries covers the distance and the error of the clock. What a large entry needs beyond that
//! is its transfer time. Every replica sees every entry, so it does not matter where a tailnet writes.

#[cfg(test)]
mod tests;

use std::collections::VecDeque;
use std::sync::{Arc, Weak};
use std::time::Duration;

use hydrascale_runtime::cpu_share::Account;
use hydrascale_types::Timestamp;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, sleep, timeout_at};

use super::{BATCH_BYTES_MAX, IN_FLIGHT_MAX, QUEUE_WAIT_MAX};
use crate::consensus::Consensus;
use crate::error::ProposeError;
use crate::metrics::{ClusterMetrics, Limit};

/// Size from which the transfer of an entry can be told from jitter.
pub(super) const LARGE_BYTES: usize = 16 << 10;
/// Number of small entries whose shortest delay counts as normal.
const SMALL_DELAYS_KEPT: usize = 16;
/// Additional delay that is free, because a busy disk or a lost packet can cause it.
const TOLERANCE: Duration = Duration::from_millis(200);
/// Highest price of a byte, which is 50 kB/s. It limits what a tailnet pays for a fault.
const MICROS_PER_BYTE_MAX: u64 = 20;
/// Delay from which this replica is catching up, so that the entry is free.
const DELAY_MAX: Duration = Duration::from_secs(60);
/// Time whose share can be used at once: enough for TCP's slow start between continents.
const BURST: Duration = Duration::from_secs(20);
/// Longest debt: enough for a large policy from each of seven replicas at 250 kB/s.
const DEBT_MAX: Duration = Duration::from_mins(5);
/// Bytes of large proposals that can be in progress before their cost is known. A larger one goes alone.
const UNPAID_BYTES_MAX: usize = IN_FLIGHT_MAX * BATCH_BYTES_MAX;

/// Measures the transfer times of the entries that a replica applies.
pub(crate) struct TransferMeter {
    /// Source of the cluster time. It owns the state machine, and thus this meter.
    consensus: Weak<dyn Consensus>,
    small_delays: VecDeque<Duration>,
    /// End of the last transfer. An entry does not pay for waiting behind another.
    busy_until: Timestamp,
}

impl TransferMeter {
    pub(crate) fn new(consensus: &Arc<dyn Consensus>) -> Self {
        Self {
            consensus: Arc::downgrade(consensus),
            small_delays: VecDeque::new(),
            busy_until: Timestamp::default(),
        }
    }

    /// Returns the transfer time of an entry that is applied now; `None` if the entry is free.
    pub(crate) fn observe(&mut self, stamp: Timestamp, bytes: usize) -> Option<Duration> {
        let now = self.consensus.upgrade()?.now();
        // An operator can set the cluster time back.
        self.busy_until = self.busy_until.min(now);
        let delay = now.saturating_since(stamp);
        let normal = self.small_delays.iter().min().copied();
        if bytes < LARGE_BYTES {
            if stamp >= self.busy_until || Some(delay) < normal {
                self.small_delays.truncate(SMALL_DELAYS_KEPT - 1);
                self.small_delays.push_front(delay);
            }
            return None;
        }
        let start = stamp.saturating_add(normal? + TOLERANCE).max(self.busy_until);
        if now <= start || delay > DELAY_MAX {
            return None;
        }
        let longest = Duration::from_micros(bytes as u64 * MICROS_PER_BYTE_MAX);
        let time = now.saturating_since(start).min(longest);
        self.busy_until = start.saturating_add(time);
        Some(time)
    }
}

/// Share of one of a tailnet's queues in the time of the links.
pub(super) struct TransferShare {
    account: Account,
    unpaid_bytes: Arc<Semaphore>,
}

impl Default for TransferShare {
    fn default() -> Self {
        Self {
            account: Account::new(BURST, DEBT_MAX),
            unpaid_bytes: Arc::new(Semaphore::new(UNPAID_BYTES_MAX)),
        }
    }
}

impl TransferShare {
    pub(super) fn charge(&self, time: Duration) {
        self.account.charge(time);
    }

    /// Returns the recent fraction of the links' time; at least a full share while there is a debt.
    pub(super) fn load(&self) -> f64 {
        let owed = if self.is_overdrawn() { Account::SHARE } else { 0.0 };
        self.account.load().max(owed)
    }

    pub(super) fn is_overdrawn(&self) -> bool {
        !self.account.debt().is_zero()
    }

    /// Waits until a large proposal may be queued. The permit must live until it is applied.
    pub(super) async fn reserve(
        &self,
        bytes: usize,
        metrics: &ClusterMetrics,
    ) -> Result<OwnedSemaphorePermit, ProposeError> {
        let deadline = Instant::now() + QUEUE_WAIT_MAX;
        let refuse = |reason: String| {
            metrics.limit_hit(Limit::TransferShare);
            ProposeError::Unavailable { reason }
        };
        let needed = bytes.min(UNPAID_BYTES_MAX) as u32;
        let acquiring = Arc::clone(&self.unpaid_bytes).acquire_many_owned(needed);
        let Ok(Ok(permit)) = timeout_at(deadline, acquiring).await else {
            return Err(refuse("the tailnet's last large change is still in progress".to_owned()));
        };
        loop {
            let debt = self.account.debt();
            if debt.is_zero() {
                return Ok(permit);
            }
            if Instant::now() + debt > deadline {
                return Err(refuse(format!(
                    "the tailnet has used its share of the links between replicas, so a change of \
                     {bytes} bytes must wait {} s",
                    debt.as_secs() + 1
                )));
            }
            metrics.limit_hit(Limit::LogShare);
            sleep(debt).await;
        }
    }
}
