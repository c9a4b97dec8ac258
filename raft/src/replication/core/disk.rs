//! Monitors free disk space: long before a write fails, this replica stops accepting proposals and
//! another one leads.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use hydrascale_runtime::timers::ticks;
use parking_lot::Mutex;

use super::Core;
use crate::{Fatal, blocking};
use crate::{FreeSpace, free_space};

/// Interval between checks.
const INTERVAL: Duration = Duration::from_secs(2);

/// Result of the last check of the disk.
#[derive(Debug, Default)]
pub(crate) struct Disk {
    low: AtomicBool,
    space: Mutex<Option<FreeSpace>>,
}

impl Disk {
    /// Returns true if there is too little space to accept proposals.
    pub(crate) fn is_low(&self) -> bool {
        self.low.load(Ordering::Relaxed)
    }

    /// Returns the space at the last check.
    pub(crate) fn space(&self) -> Option<FreeSpace> {
        *self.space.lock()
    }

    fn note_space(&self, space: FreeSpace) {
        let before = self.space.lock().replace(space);
        if space.is_scarce() && !before.is_some_and(FreeSpace::is_scarce) {
            tracing::warn!(%space, "little free space on the disk of the data directory");
        }
    }

    /// Stores the result of a check and logs it if it changed.
    pub(crate) fn note(&self, low: bool) {
        if self.low.swap(low, Ordering::Relaxed) != low {
            if low {
                tracing::error!("disk nearly full, proposals rejected");
            } else {
                tracing::info!("disk space available again");
            }
        }
    }
}

/// Monitors the disk of the data directory until the replica stops.
pub(crate) async fn watch_disk(core: Arc<Core>) {
    let mut ticks = ticks(INTERVAL);
    loop {
        ticks.tick().await;
        let path = core.config.data_dir.clone();
        let space = blocking::run(move || free_space(&path)).await;
        let Ok(Ok(space)) = space else { continue };
        core.disk.note_space(space);
        if space.is_critical() {
            let reason = format!("the disk is full ({space}); free some space or enlarge it");
            core.fatal.report(Fatal::Storage { reason });
        }
        core.disk.note(space.is_low());
    }
}
