//! Copies of data directories, as the snapshot of a volume or of a virtual machine makes them.

use std::{fs, path::Path, time::Duration};

use anyhow::{Context as _, Result, ensure};
use tempfile::TempDir;
use tokio::process::Command;

use super::Cluster;
use crate::{process::Signal, wait};

/// Time limit for all threads of a process to pause. A thread in a disk sync takes a while.
const PAUSE_LIMIT: Duration = Duration::from_secs(30);

/// State of a replica while its directory is copied.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CopyOf {
    /// The replica is stopped with SIGTERM, and started again afterwards.
    Stopped,
    /// The replica is paused with SIGSTOP, and the same process continues afterwards.
    Running,
}

/// Copy of the data directory of a replica. It is deleted when it is dropped.
pub struct DirCopy {
    index: usize,
    dir: TempDir,
}

impl Cluster {
    /// Copies the data directory of a running replica, and waits until the replica is ready again.
    pub async fn copy_dir(&mut self, index: usize, of: CopyOf) -> Result<DirCopy> {
        let dir = tempfile::tempdir_in(self.context.scratch())?;
        let replica = self.replica(index)?;
        let data = replica.data();
        match of {
            CopyOf::Stopped => {
                self.terminate(index).await?;
                copy_contents(&data, dir.path()).await?;
                self.start_replica(index)?;
            }
            CopyOf::Running => {
                let pid = replica.pid().context("the replica is not running")?;
                replica.signal(Signal::Stop).await?;
                let paused = async || is_paused(pid).then_some(());
                wait::until("the replica is paused", PAUSE_LIMIT, paused).await?;
                copy_contents(&data, dir.path()).await?;
                replica.signal(Signal::Continue).await?;
            }
        }
        self.wait_ready(index).await?;
        Ok(DirCopy { index, dir })
    }

    /// Stops a replica with SIGTERM, and copies its data directory.
    pub async fn stop_and_copy(&mut self, index: usize) -> Result<DirCopy> {
        let dir = tempfile::tempdir_in(self.context.scratch())?;
        self.terminate(index).await?;
        copy_contents(&self.replica(index)?.data(), dir.path()).await?;
        Ok(DirCopy { index, dir })
    }

    /// Replaces the data directory of a stopped replica by its copy.
    pub async fn put_back(&self, copy: &DirCopy) -> Result<()> {
        let replica = self.replica(copy.index)?;
        ensure!(!replica.is_up(), "replica {} is running", replica.name());
        replica.wipe().context("empty the data directory")?;
        copy_contents(copy.dir.path(), &replica.data()).await
    }
}

async fn copy_contents(from: &Path, to: &Path) -> Result<()> {
    let mut command = Command::new("cp");
    let done = command.arg("-aT").arg(from).arg(to).output().await?;
    let error = String::from_utf8_lossy(&done.stderr);
    ensure!(done.status.success(), "copy {}: {error}", from.display());
    Ok(())
}

/// Returns true if all threads of a process are paused.
fn is_paused(pid: u32) -> bool {
    let Ok(threads) = fs::read_dir(format!("/proc/{pid}/task")) else {
        return false;
    };
    threads.flatten().all(|thread| {
        let status = fs::read_to_string(thread.path().join("status"));
        status.is_ok_and(|status| status.contains("\nState:\tT"))
    })
}
