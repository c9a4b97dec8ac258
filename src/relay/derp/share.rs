//! Share of an additional tailnet in a relay. Packets stay within their tailnet, and count towards
//! its quota.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use hydrascale_runtime::rate::TokenBucket;
use hydrascale_types::TailnetId;
use parking_lot::Mutex;
use tokio::time::Instant;

/// Time whose bytes can be sent at once after a pause.
const BURST: Duration = Duration::from_secs(1);
/// Highest cost of one packet, so that a tiny quota does not block the tailnet for hours.
const COST_MAX: Duration = Duration::from_secs(60);

/// Identity and quota that all connections of one tailnet share.
#[derive(Debug)]
pub struct TailnetShare {
    pub(super) id: TailnetId,
    bytes_per_second: AtomicU64,
    bucket: Mutex<TokenBucket>,
}

impl TailnetShare {
    /// Creates the share of a tailnet, without a quota.
    pub fn new(id: TailnetId) -> Self {
        Self { id, bytes_per_second: u64::MAX.into(), bucket: Mutex::default() }
    }

    /// Sets the quota `relayed_bytes_per_second`.
    pub fn set_quota(&self, bytes_per_second: u64) {
        self.bytes_per_second.store(bytes_per_second.max(1), Ordering::Relaxed);
    }

    /// Counts a packet. Returns false if it exceeds the quota.
    pub(super) fn try_take(&self, bytes: usize, now: Instant) -> bool {
        let nanos = bytes as u64 * 1_000_000_000 / self.bytes_per_second.load(Ordering::Relaxed);
        let cost = Duration::from_nanos(nanos).min(COST_MAX);
        self.bucket.lock().try_overdraw(cost, BURST, now)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_tailnet_sends_its_quota_in_each_second() {
        let share = TailnetShare::new(TailnetId(2));
        share.set_quota(10_000);
        let start = Instant::now();
        for second in 0..3 {
            let now = start + Duration::from_secs(second);
            assert_eq!((0..100).filter(|_| share.try_take(1000, now)).count(), 10);
        }
    }
}
