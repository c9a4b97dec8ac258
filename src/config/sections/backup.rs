//! The `backup:` block: automatic backups by this replica.

use std::path::PathBuf;
use std::time::Duration;

use crate::reader::Reader;

/// Minimum interval: shorter ones would keep a replica busy with backups.
const INTERVAL_MIN: Duration = Duration::from_secs(60);
const INTERVAL: Duration = Duration::from_secs(24 * 3600);
const KEEP: usize = 7;
const KEEP_MAX: usize = 10_000;

/// Automatic backups at a regular interval.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BackupConfig {
    /// Directory of the backup files (`backup.directory`), on a disk of this replica.
    pub directory: PathBuf,
    /// Interval between backups (`backup.interval`), default 24 h.
    pub interval: Duration,
    /// Number of backups that are kept (`backup.keep`), default 7.
    pub keep: usize,
}

impl BackupConfig {
    /// Returns `None` if no directory is set.
    pub(crate) fn read(reader: &mut Reader<'_>) -> Option<Self> {
        let directory = reader.path("backup.directory");
        let interval = reader.duration("backup.interval");
        let keep = reader.integer("backup.keep", 1, KEEP_MAX);
        let Some(directory) = directory else {
            if interval.is_some() || keep.is_some() {
                reader.fail_key("backup.directory", "must be set to a directory for backups");
            }
            return None;
        };
        let interval = interval.unwrap_or(INTERVAL);
        if interval < INTERVAL_MIN {
            reader.fail_key("backup.interval", "must be a minute or more");
        }
        Some(Self { directory, interval, keep: keep.unwrap_or(KEEP) })
    }
}
