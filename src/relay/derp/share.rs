//! Share of an additional tailnet in a relay. Packets stay within their tailnet, and count towards
//! its quota.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use hydrascale_types::TailnetId;
use parking_lot::Mutex;
use tokio::time::Instant;

/// Time whose bytes can be sent at once after a pause.
const BURST: Duration = Duration::from_secs(1);

/// Identity and quota that all connections of one tailnet share.
#[derive(Debug)]
pub struct TailnetShare {
    pub(super) id: TailnetId,
    bytes_per_second: AtomicU64,
    /// Time up to which the quota is used.
    used_until: Mutex<Instant>,
}

impl TailnetShare {
    /// Creates the share of a tailnet, without a quota.
    pub fn new(id: TailnetId) -> Self {
        Self { id, bytes_per_second: u64::MAX.into(), used_until: Mutex::new(Instant::now()) }
    }

    /// Sets the quota `relayed_bytes_per_second`.
    pub fn set_quota(&self, bytes_per_second: u64) {
        self.bytes_per_second.store(bytes_per_second.max(1), Ordering::Relaxed);
    }

    /// Counts a packet. Returns false if it exceeds the quota.
    pub(super) fn try_take(&self, bytes: usize, now: Instant) -> bool {
        let nanos = bytes as u64 * 1_000_000_000 / self.bytes_per_second.load(Ordering::Relaxed);
        let mut used_until = self.used_until.lock();
        let is_allowed = *used_until < now + BURST;
        if is_allowed {
            *used_until = now.max(*used_until) + Duration::from_nanos(nanos).min(BURST * 60);
        }
        is_allowed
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
