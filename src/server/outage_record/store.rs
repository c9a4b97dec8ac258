//! File of the outage record, and the checks that it describes the loaded state.

#[cfg(test)]
mod tests;

use std::fs::{self, File};
use std::io::{self, ErrorKind, Write as _};
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use hydrascale_types::Timestamp;
use serde::{Deserialize, Serialize};

use super::host_time::HostTime;

const FILE: &str = "outage.json";

/// Age of a state at one moment of an outage.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Record {
    pub(super) state: StateId,
    pub(super) age: Duration,
    pub(super) cluster_time: Timestamp,
    pub(super) written_at: HostTime,
}

/// Identity of a replica's state.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct StateId {
    pub(super) cluster_id: String,
    pub(super) replica_id: u64,
    pub(super) applied_index: u64,
}

#[derive(Serialize, Deserialize)]
struct Contents {
    record: Record,
    file: FileId,
}

/// Attributes that a copy of a file does not keep, but a change of its owner does.
#[derive(PartialEq, Eq, Serialize, Deserialize)]
struct FileId {
    inode: u64,
    created: Option<SystemTime>,
}

impl FileId {
    fn of(file: &File) -> io::Result<Self> {
        let metadata = file.metadata()?;
        Ok(Self { inode: metadata.ino(), created: metadata.created().ok() })
    }
}

/// Location of the record.
#[derive(Clone)]
pub(super) struct Store {
    dir: PathBuf,
    /// File with the end of the last outage. It is beside the local socket, where a snapshot of the
    /// data volume does not revert it.
    end_marker: PathBuf,
}

impl Store {
    pub(super) fn new(data_dir: &Path, socket: &Path) -> Self {
        Self { dir: data_dir.to_owned(), end_marker: socket.with_extension("outage-end") }
    }

    /// Returns the stored record, advanced to `now`.
    pub(super) fn load(
        &self,
        state: &StateId,
        now: HostTime,
        period: Duration,
    ) -> Result<Option<Record>, LoadError> {
        let file = match File::open(self.dir.join(FILE)) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
            opened => opened?,
        };
        let Contents { record, file: original } =
            serde_json::from_str(&io::read_to_string(&file)?)?;
        if FileId::of(&file)? != original {
            return Err(LoadError::Copied);
        }
        if self.last_end().is_some_and(|end| end.since_in_same_boot(&record.written_at).is_some()) {
            return Err(LoadError::Reverted);
        }
        if record.state != *state {
            return Err(LoadError::OtherState);
        }
        let elapsed = now.since(&record.written_at).ok_or(LoadError::Clock)?;
        let age = record.age.saturating_add(elapsed);
        if age > period {
            return Err(LoadError::Expired);
        }
        let cluster_time = record.cluster_time.saturating_add(elapsed);
        Ok(Some(Record { age, cluster_time, written_at: now, ..record }))
    }

    fn last_end(&self) -> Option<HostTime> {
        serde_json::from_slice(&fs::read(&self.end_marker).ok()?).ok()
    }

    /// Replaces the record atomically and durably.
    pub(super) fn write(&self, record: Record) -> io::Result<()> {
        let path = self.dir.join(FILE);
        let temporary = path.with_extension("tmp");
        let mut file =
            File::options().write(true).create(true).truncate(true).mode(0o600).open(&temporary)?;
        let contents = Contents { record, file: FileId::of(&file)? };
        file.write_all(&serde_json::to_vec(&contents)?)?;
        file.sync_all()?;
        fs::rename(temporary, path)?;
        File::open(&self.dir)?.sync_all()
    }

    /// Deletes the record durably, if there is one.
    pub(super) fn delete(&self, now: &HostTime) -> io::Result<()> {
        match fs::remove_file(self.dir.join(FILE)) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
            removed => removed?,
        }
        File::open(&self.dir)?.sync_all()?;
        fs::write(&self.end_marker, serde_json::to_vec(now)?)
    }
}

/// Reason why a recorded outage is not resumed.
#[derive(Debug, thiserror::Error)]
pub(super) enum LoadError {
    #[error("cannot read {FILE} in the data directory")]
    Read(#[from] io::Error),
    #[error("{FILE} in the data directory is damaged")]
    Damaged(#[from] serde_json::Error),
    #[error("the data directory is a copy")]
    Copied,
    #[error("the data directory was reverted to an outage that has ended")]
    Reverted,
    #[error("the stored state differs from the state that was served")]
    OtherState,
    #[error("the clock is behind, or the data directory comes from another host")]
    Clock,
    #[error("the outage has lasted longer than cluster.serve_without_quorum")]
    Expired,
}
