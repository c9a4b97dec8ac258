//! Slow disks: a preloaded library delays the syncs of a replica.

use std::{
    fs,
    path::{Path, PathBuf},
    time::Duration,
};

use anyhow::Result;

use super::preload;
use crate::wait;

const SOURCE: &str = include_str!("slow_sync.c");
/// Time limit for the first delayed sync; the workloads cause many per second.
const SYNC_LIMIT: Duration = Duration::from_secs(30);

/// Delay of the syncs of one replica.
pub struct SlowSync {
    /// Library that the replica must preload.
    pub(super) library: PathBuf,
    /// File with the delay, which the library finds in `SLOW_SYNC_FILE`.
    pub(super) file: PathBuf,
}

impl SlowSync {
    /// Delay that lasts until [`Self::end`].
    pub const HUNG: Duration = Duration::from_secs(24 * 3600);

    /// Compiles the library in the directory of a replica.
    pub(super) fn prepare(dir: &Path) -> Result<Self> {
        let library = preload::compile(dir, "slow_sync", SOURCE)?;
        let file = dir.join("sync-delay");
        Ok(Self { library, file })
    }

    /// Delays all further syncs.
    pub fn set(&self, delay: Duration) -> Result<()> {
        Ok(fs::write(&self.file, format!("{}\n", delay.as_millis()))?)
    }

    /// Like [`Self::set`], and waits until the replica has begun a sync.
    pub async fn begin(&self, delay: Duration) -> Result<()> {
        self.set(delay)?;
        let delayed = async || self.count().ok().filter(|count| *count > 0);
        wait::until("a sync is delayed", SYNC_LIMIT, delayed).await?;
        Ok(())
    }

    /// Ends the delay, also of syncs that have begun. Returns the number of delayed syncs.
    pub fn end(&self) -> Result<usize> {
        let count = self.count()?;
        fs::remove_file(&self.file)?;
        Ok(count)
    }

    fn count(&self) -> Result<usize> {
        Ok(fs::read_to_string(&self.file)?.lines().skip(1).count())
    }
}
