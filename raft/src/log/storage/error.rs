//! Errors of opening a replica's storage.

use std::error::Error;
use std::io;
use std::path::PathBuf;

use hydrascale_machine::LevelError;

use crate::log::codec::CodecError;
use crate::log::dedup::DedupError;
use crate::log::engine::{EngineError, is_damage};
use crate::log::load::LoadError;
use crate::log::machine_store::install::InstallError;
use crate::log::meta::MetaError;
use crate::log::records::{LevelRowError, RecordsError};
use crate::log::snapshot::SnapshotError;

/// Version of the database layout that this program reads and writes.
pub(super) const FORMAT: u32 = 1;

/// Error opening or using a replica's storage.
#[derive(Debug, thiserror::Error)]
pub(crate) enum OpenError {
    /// The directory cannot be created.
    #[error("cannot use data directory {}", dir.display())]
    DataDir {
        /// Path of the directory.
        dir: PathBuf,
        /// Cause.
        #[source]
        source: io::Error,
    },
    /// The database cannot be opened or read; another process may have it open.
    #[error("cannot open or read the database of the data directory")]
    Engine(#[from] EngineError),
    /// A version with another database layout wrote the directory.
    #[error("data directory has format {found}, this version reads format {}", FORMAT)]
    Format {
        /// Format of the directory.
        found: u32,
    },
    /// The directory belongs to another cluster.
    #[error("data directory belongs to cluster {found}, not to cluster {expected}")]
    WrongCluster {
        /// Cluster of the directory.
        found: String,
        /// Expected cluster.
        expected: String,
    },
    /// An earlier start found that the directory must not be used, for this reason.
    #[error("{0}")]
    Refused(String),
    /// A row is damaged.
    #[error("damaged row in the data directory")]
    Codec(#[from] CodecError),
    /// The log has a gap that no snapshot covers.
    #[error("log has entry {found} where entry {expected} must be: the data directory is damaged")]
    LogGap {
        /// Index of the missing entry.
        expected: u64,
        /// Index of the entry found instead.
        found: u64,
    },
    /// The log ends before the last committed or applied entry.
    #[error("log ends at {last} but entry {known} was {what}: the data directory is damaged")]
    LogShort {
        /// Last index of the log.
        last: u64,
        /// Index of an entry that must exist.
        known: u64,
        /// Reason: `committed` or `applied`.
        what: &'static str,
    },
    /// The rows on the disk are not the rows that were written.
    #[error("the stored rows differ from the state in memory at log index {index}")]
    Digest {
        /// Index of the last applied entry.
        index: u64,
    },
    /// An interrupted snapshot install cannot be finished.
    #[error("cannot finish an interrupted snapshot install")]
    Install(#[from] InstallError),
    /// The snapshot directory cannot be used.
    #[error("cannot use the snapshot directory")]
    Snapshots(#[from] SnapshotError),
    /// The applied state cannot be loaded.
    #[error("cannot load the applied state")]
    Load(#[from] LoadError),
    /// The program does not support the cluster's feature level.
    #[error(transparent)]
    Level(#[from] LevelError),
    /// The cluster's feature level cannot be read.
    #[error("cannot read the cluster's feature level")]
    LevelRow(#[from] LevelRowError),
    /// A thread cannot be started or joined.
    #[error("cannot start or join a storage thread")]
    Thread(#[source] io::Error),
}

impl OpenError {
    /// Returns true if files are damaged, so that every further start fails as well.
    pub(crate) fn is_damage(&self) -> bool {
        let mut cause: Option<&(dyn Error + 'static)> = Some(self);
        while let Some(error) = cause {
            let log = error.downcast_ref::<Self>();
            let row = error.downcast_ref::<CodecError>();
            let record = error.downcast_ref::<RecordsError>();
            if matches!(log, Some(Self::LogGap { .. } | Self::LogShort { .. } | Self::Digest { .. }))
                // An unknown payload is not damage: a newer version wrote it.
                || row.is_some_and(|row| !matches!(row, CodecError::UnknownPayload { .. }))
                || matches!(record, Some(RecordsError::Unreadable { .. }))
                || error.is::<DedupError>()
                || is_damage(error)
            {
                return true;
            }
            cause = error.source();
        }
        false
    }
}

impl From<MetaError> for OpenError {
    fn from(error: MetaError) -> Self {
        match error {
            MetaError::Engine(error) => Self::Engine(error),
            MetaError::Codec(error) => Self::Codec(error),
        }
    }
}
