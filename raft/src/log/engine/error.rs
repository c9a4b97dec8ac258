//! Errors of a storage engine.

use std::error::Error;
use std::io;
use std::path::PathBuf;

/// Name of the file beside the database that contains the number of its newest synced write.
pub(super) const FILE: &str = "SYNCED";

/// Failed operation of the storage engine.
#[derive(Debug, thiserror::Error)]
#[error("storage engine cannot {step}")]
pub(crate) struct EngineError {
    /// Operation that failed.
    pub(crate) step: &'static str,
    /// Error of the engine.
    #[source]
    pub(crate) source: Box<dyn Error + Send + Sync>,
}

impl EngineError {
    /// Creates the error of the operation `step` with its cause.
    pub(crate) fn new(step: &'static str, source: impl Into<Box<dyn Error + Send + Sync>>) -> Self {
        Self { step, source: source.into() }
    }

    /// Returns true if another process has the database open.
    pub(crate) fn is_in_use(&self) -> bool {
        self.source.is::<InUse>()
    }
}

impl From<EngineError> for io::Error {
    fn from(error: EngineError) -> Self {
        Self::other(error)
    }
}

/// The database is open already.
#[derive(Debug, thiserror::Error)]
#[error("another process has it open")]
pub(super) struct InUse;

/// Damage because of which a database must not be opened.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Damage {
    /// The database has lost synced writes.
    #[error(
        "the database ends at write {found}, but write {synced} was synced: its write-ahead log is \
         damaged, and entries that this replica has acknowledged are lost; replace this replica"
    )]
    Short {
        /// Number of the database's newest write.
        found: u64,
        /// Number of the newest synced write.
        synced: u64,
    },
    /// The file with the mark is damaged.
    #[error(
        "the file {FILE} of the database is damaged, so the write-ahead log cannot be checked for \
         lost writes; replace this replica"
    )]
    Mark,
    /// RocksDB's list of the database's files is damaged.
    #[error("the manifest of the database is damaged at byte {offset}; replace this replica")]
    Manifest {
        /// Position of the damaged record.
        offset: u64,
    },
    /// A write-ahead log has an invalid record that no power loss explains.
    #[error("the write-ahead log {} is damaged at byte {offset}", path.display())]
    Log {
        /// Path of the file.
        path: PathBuf,
        /// Position of the damaged record.
        offset: u64,
    },
    /// A file was deleted, replaced or shortened.
    #[error("{} is missing or incomplete", path.display())]
    Missing {
        /// Path of the file.
        path: PathBuf,
    },
}

/// Returns true if an error of RocksDB, or of the [`synced`] mark, means that files are damaged.
pub(crate) fn is_damage(error: &(dyn Error + 'static)) -> bool {
    let native = error.downcast_ref::<rocksdb::Error>();
    let is_corruption = |error: &rocksdb::Error| {
        // RocksDB has no kind of error for a missing file, or for a manifest that lacks a table.
        error.kind() == rocksdb::ErrorKind::Corruption
            || ["No such file or directory", "Column family not found"]
                .iter()
                .any(|text| error.as_ref().contains(text))
    };
    error.is::<Damage>() || native.is_some_and(is_corruption)
}
