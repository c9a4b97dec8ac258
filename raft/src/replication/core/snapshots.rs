//! Verifies the current snapshot file, and builds it again if it is damaged. The state itself is in
//! the database, so no data is lost.

use std::sync::Arc;
use std::time::Duration;

use hydrascale_runtime::chain;
use tokio::time::{Instant, sleep, timeout};

use super::Core;
use crate::blocking;

/// Shortest interval between verifications while no transfer fails.
const INTERVAL: Duration = Duration::from_secs(60);

/// Verifies the snapshot regularly and whenever its transfer has failed, until the replica stops.
pub(crate) async fn verify_snapshots(core: Arc<Core>) {
    let mut took = Duration::ZERO;
    loop {
        // Regular verifications take at most a thousandth of the time, all of them a tenth.
        let pause = INTERVAL.max(took.saturating_mul(1000));
        let _ = timeout(pause, core.snapshot_failed.notified()).await;
        let began = Instant::now();
        core.verify_snapshot().await;
        took = began.elapsed().min(INTERVAL);
        sleep(core.timing.answer().max(took.saturating_mul(10))).await;
    }
}

impl Core {
    async fn verify_snapshot(&self) {
        let Some(store) = self.snapshots.load_full() else {
            return;
        };
        let Ok(Err(error)) = blocking::run(move || store.verify_current()).await else {
            return;
        };
        tracing::warn!(error = chain(&error), "snapshot file damaged, building it again");
        self.counters.snapshots_damaged.add_one();
        // Fails only if consensus has ended, which `observe` reports.
        let _ = self.raft.trigger().snapshot().await;
    }
}
