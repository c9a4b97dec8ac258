//! Takes snapshots of a log that grows slowly, and builds the current snapshot file again if it is
//! damaged. The state itself is in the database, so damage loses no data.

use std::sync::Arc;
use std::time::Duration;

use hydrascale_runtime::chain;
use openraft::async_runtime::watch::WatchReceiver;
use tokio::time::{Instant, sleep, timeout};

use super::Core;
use crate::blocking;

/// Shortest interval between verifications while no transfer fails.
const VERIFY_INTERVAL: Duration = Duration::from_secs(60);

/// Interval between snapshots of a log that grows too slowly to trigger one; keeps restarts short.
const SNAPSHOT_INTERVAL: Duration = Duration::from_secs(15 * 60);

/// Takes a snapshot at each interval in which the log has grown, until the replica stops.
pub(crate) async fn take_snapshots(core: Arc<Core>) {
    loop {
        sleep(SNAPSHOT_INTERVAL).await;
        core.snapshot_if_grown().await;
    }
}

/// Verifies the snapshot regularly and whenever its transfer has failed, until the replica stops.
pub(crate) async fn verify_snapshots(core: Arc<Core>) {
    let mut took = Duration::ZERO;
    loop {
        // Regular verifications take at most a thousandth of the time, all of them a tenth.
        let pause = VERIFY_INTERVAL.max(took.saturating_mul(1000));
        let _ = timeout(pause, core.snapshot_failed.notified()).await;
        let began = Instant::now();
        core.verify_snapshot().await;
        took = began.elapsed().min(VERIFY_INTERVAL);
        sleep(core.timing.answer().max(took.saturating_mul(10))).await;
    }
}

impl Core {
    async fn snapshot_if_grown(&self) {
        let grown = {
            let receiver = self.raft.data_metrics();
            let metrics = receiver.borrow_watched();
            metrics.last_applied > metrics.snapshot
        };
        if grown && let Err(fatal) = self.raft.trigger().snapshot().await {
            tracing::debug!(error = %fatal, "cannot take a snapshot");
        }
    }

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
