//! The state directory: one file for each report that the server has not confirmed, and the
//! checkpoint that belongs to the newest.

use std::collections::VecDeque;
use std::fs::{self, DirBuilder, File, TryLockError};
use std::io::{self, Write as _};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};

use hydrascale_types::uploads::{FLOWS_MAX, REPORTS_BYTES_MAX, Report};
use serde::Serialize;

use crate::checkpoint::Checkpoint;
use crate::metrics::Metrics;
use crate::view::Identity;

const CHECKPOINT: &str = "checkpoint.json";
const NEW_CHECKPOINT: &str = "checkpoint.new";
const REPORT: &str = "report";
/// Extension of a report until the checkpoint that goes with it is in place.
const STAGED: &str = "staged";
/// Unit in which files take space.
const BLOCK_BYTES: u64 = 4096;
/// Room in a request for the JSON around its reports.
const ENVELOPE_BYTES: u64 = 1024;

/// Reason why the agent cannot use its state directory.
#[derive(Debug, thiserror::Error)]
pub enum SpoolError {
    /// Another process has the lock.
    #[error("another agent uses {}; stop it, or set --state-dir", .0.display())]
    Locked(PathBuf),
    /// The operating system has refused an access.
    #[error("cannot use {}: {error}; make it writable and free some space, or set --state-dir", dir.display())]
    Io {
        /// The state directory.
        dir: PathBuf,
        /// Error of the operating system.
        error: io::Error,
    },
}

/// Reports for one request.
#[derive(Debug, Default)]
pub(crate) struct Batch {
    pub(crate) reports: Vec<Report>,
    /// Number of the last one.
    pub(crate) last: u64,
    /// Node that they are about.
    pub(crate) owner: Option<Identity>,
}

#[derive(Clone, Copy)]
struct Stored {
    number: u64,
    bytes: u64,
}

impl Stored {
    const fn space(self) -> u64 {
        self.bytes.next_multiple_of(BLOCK_BYTES)
    }
}

/// All methods block.
pub(crate) struct Spool {
    dir: PathBuf,
    /// The directory, which is locked.
    handle: File,
    /// The oldest first.
    reports: VecDeque<Stored>,
    space: u64,
    space_max: u64,
    /// Highest number that a report has had.
    last: u64,
    owner: Option<Identity>,
    metrics: Metrics,
}

impl Spool {
    /// Locks the directory, and completes or undoes a commit that was interrupted.
    pub(crate) fn open(
        dir: &Path,
        space_max: u64,
        metrics: Metrics,
    ) -> Result<(Self, Checkpoint), SpoolError> {
        let failed = |error| SpoolError::Io { dir: dir.to_owned(), error };
        DirBuilder::new().recursive(true).mode(0o700).create(dir).map_err(failed)?;
        let handle = File::open(dir).map_err(failed)?;
        handle.try_lock().map_err(|error| match error {
            TryLockError::WouldBlock => SpoolError::Locked(dir.to_owned()),
            TryLockError::Error(error) => failed(error),
        })?;
        let (last, checkpoint) = read_checkpoint(dir).map_err(failed)?;
        let reports = VecDeque::new();
        let owner = checkpoint.view.as_ref().map(|view| view.identity.clone());
        let mut spool = Self {
            dir: dir.to_owned(),
            handle,
            reports,
            space: 0,
            space_max,
            last,
            owner,
            metrics,
        };
        spool.recover().map_err(failed)?;
        Ok((spool, checkpoint))
    }

    fn recover(&mut self) -> io::Result<()> {
        // An empty file also fits on a full disk, so this fails only for a lack of rights.
        let probe = self.dir.join(NEW_CHECKPOINT);
        File::create(&probe).and_then(|_| fs::remove_file(probe))?;
        let mut found = Vec::new();
        for file in fs::read_dir(&self.dir)?.collect::<io::Result<Vec<_>>>()? {
            let name = file.file_name();
            let Some((Ok(number), extension)) =
                (name.to_str().and_then(|name| name.split_once('.')))
                    .map(|(number, extension)| (number.parse(), extension))
            else {
                continue;
            };
            let stored = Stored { number, bytes: file.metadata()?.len() };
            match extension {
                STAGED if number > self.last => fs::remove_file(file.path())?,
                STAGED | REPORT => {
                    fs::rename(file.path(), self.path(number, REPORT))?;
                    found.push(stored);
                }
                _ => {}
            }
        }
        found.sort_by_key(|stored| stored.number);
        found.into_iter().for_each(|stored| self.push(stored));
        Ok(())
    }

    /// Stores reports together with the checkpoint after them. After a crash there are both or
    /// neither, so no connection is counted twice.
    pub(crate) fn commit(
        &mut self,
        reports: &[Report],
        checkpoint: &Checkpoint,
    ) -> Result<(), SpoolError> {
        let numbers = self.last + 1..=self.last + reports.len() as u64;
        self.last = *numbers.end();
        let stage = || {
            let sizes = (numbers.clone().zip(reports))
                .map(|(number, report)| write(&self.path(number, STAGED), report))
                .collect::<io::Result<Vec<_>>>()?;
            write(&self.dir.join(NEW_CHECKPOINT), &(self.last, checkpoint))?;
            self.handle.sync_all()?;
            fs::rename(self.dir.join(NEW_CHECKPOINT), self.dir.join(CHECKPOINT))?;
            self.handle.sync_all()?;
            for number in numbers.clone() {
                fs::rename(self.path(number, STAGED), self.path(number, REPORT))?;
            }
            Ok(sizes)
        };
        match stage() {
            Ok(sizes) => {
                numbers.zip(sizes).for_each(|(number, bytes)| self.push(Stored { number, bytes }));
                Ok(())
            }
            Err(error) => {
                let staged = numbers.map(|number| self.path(number, STAGED));
                for path in staged.chain([self.dir.join(NEW_CHECKPOINT)]) {
                    // Most of these files do not exist.
                    let _ = fs::remove_file(path);
                }
                self.metrics.dropped.inc_by(reports.len() as u64);
                Err(SpoolError::Io { dir: self.dir.clone(), error })
            }
        }
    }

    fn push(&mut self, stored: Stored) {
        self.last = self.last.max(stored.number);
        self.space += stored.space();
        self.reports.push_back(stored);
        while self.space > self.space_max && self.reports.len() > 1 {
            tracing::warn!("dropped the oldest report, because --spool-size is reached");
            self.metrics.dropped.inc();
            self.remove_oldest();
        }
        self.update_gauges();
    }

    /// Returns as many of the oldest reports as fit into a request, and at most `count`.
    pub(crate) fn oldest(&mut self, count: usize) -> Batch {
        let mut batch = Batch { owner: self.owner.clone(), ..Batch::default() };
        let mut flows = 0;
        let mut bytes = ENVELOPE_BYTES;
        while batch.reports.len() < count
            && let Some(&stored) = self.reports.get(batch.reports.len())
        {
            let path = self.path(stored.number, REPORT);
            let read =
                fs::read(&path).and_then(|json| Ok(serde_json::from_slice::<Report>(&json)?));
            match read {
                Ok(report) => {
                    flows += report.flows.len();
                    bytes += stored.bytes;
                    let fits = flows <= FLOWS_MAX && bytes <= REPORTS_BYTES_MAX as u64;
                    if !fits && !batch.reports.is_empty() {
                        break;
                    }
                    batch.reports.push(report);
                    batch.last = stored.number;
                }
                Err(_) if !batch.reports.is_empty() => break,
                Err(error) => {
                    tracing::warn!(path = %path.display(), %error, "dropped an unreadable report");
                    self.metrics.dropped.inc();
                    self.remove_oldest();
                }
            }
        }
        batch
    }

    /// Drops the reports of any other node, which may be in another tailnet.
    pub(crate) fn set_owner(&mut self, owner: Identity) {
        if self.owner.replace(owner.clone()).is_some_and(|old| old != owner) {
            let reports = self.clear();
            self.metrics.dropped.inc_by(reports);
            tracing::warn!(reports, "tailscaled is another node now; dropped the unsent reports");
        }
    }

    /// Deletes the reports up to this number, and returns how many there were.
    pub(crate) fn remove_through(&mut self, number: u64) -> u64 {
        let mut count = 0;
        while self.reports.front().is_some_and(|stored| stored.number <= number) {
            self.remove_oldest();
            count += 1;
        }
        count
    }

    /// Deletes all reports, and returns how many there were.
    pub(crate) fn clear(&mut self) -> u64 {
        self.remove_through(u64::MAX)
    }

    fn remove_oldest(&mut self) {
        let Some(stored) = self.reports.pop_front() else { return };
        self.space -= stored.space();
        self.update_gauges();
        // A report that stays is sent again by the next run, with the same ID.
        if let Err(error) = fs::remove_file(self.path(stored.number, REPORT)) {
            tracing::warn!(%error, "cannot delete a report");
        }
    }

    fn update_gauges(&self) {
        self.metrics.spooled.set(self.reports.len() as i64);
        self.metrics.spool_bytes.set(self.space.cast_signed());
    }

    fn path(&self, number: u64, extension: &str) -> PathBuf {
        self.dir.join(format!("{number:012}.{extension}"))
    }
}

/// Returns the number of the last committed report, and the checkpoint.
fn read_checkpoint(dir: &Path) -> io::Result<(u64, Checkpoint)> {
    match fs::read(dir.join(CHECKPOINT)) {
        Ok(json) => Ok(serde_json::from_slice(&json).unwrap_or_else(|error| {
            tracing::warn!(%error, "the checkpoint is invalid, so open connections count again");
            Default::default()
        })),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Default::default()),
        Err(error) => Err(error),
    }
}

/// Writes a file durably, and returns its size.
fn write(path: &Path, value: &impl Serialize) -> io::Result<u64> {
    let json = serde_json::to_vec(value)?;
    let mut file = File::create(path)?;
    file.write_all(&json)?;
    file.sync_data()?;
    Ok(json.len() as u64)
}

#[cfg(test)]
mod tests;
