//! Snapshots: the applied state in one file, in a format that does not depend on the storage
//! engine.
//!
//! Parts of a file, in order: magic and format version; a header (cluster, position in the log,
//! membership, replicated time); blocks of rows, table by table in key order, each compressed and
//! with its own checksum; a footer with row counts and a digest of all preceding bytes. A file with
//! its final name is complete and synced. The database row `snapshot` contains the name of
//! openraft's current snapshot.

pub(crate) mod builder;
mod format;
mod reader;
mod receiver;
mod store;
#[cfg(test)]
mod tests;
mod writer;

use std::io;
use std::path::{Path, PathBuf};
use std::time::Instant;

use hydrascale_machine::LevelError;
use hydrascale_peer_proto::raft::v1 as pb;
use openraft::alias::SnapshotOf;

pub(crate) use self::builder::{
    SnapshotBuilder, build as build_snapshot, position as snapshot_position,
};
pub(crate) use self::reader::SnapshotReader;
pub(crate) use self::store::SnapshotStore;
pub(crate) use self::writer::SnapshotWriter;
use crate::log::codec::{CodecError, SnapshotMeta};
use crate::log::engine::EngineError;
use crate::log::load::Position;
use crate::log::records::LevelRowError;
use crate::log::type_config::TypeConfig;

/// Complete snapshot file on disk.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct SnapshotFile {
    path: PathBuf,
    meta: SnapshotMeta,
}

impl SnapshotFile {
    /// Creates the handle of the file at `path`, whose header contains `meta`.
    pub(crate) fn new(path: PathBuf, meta: SnapshotMeta) -> Self {
        Self { path, meta }
    }

    /// Returns the file's path. The file can be deleted once two newer ones exist; an open file
    /// stays readable.
    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    /// Returns the position and membership of the snapshot.
    pub(crate) fn meta(&self) -> &SnapshotMeta {
        &self.meta
    }

    /// Returns the file name without its directory.
    pub(crate) fn name(&self) -> String {
        self.path.file_name().unwrap_or_default().to_string_lossy().into_owned()
    }

    /// Logs that the operation `done`, started at `began`, has finished, with the file's size and
    /// the time taken.
    pub(crate) fn note(&self, done: &str, began: Instant) {
        let bytes = std::fs::metadata(&self.path).map_or(0, |file| file.len());
        tracing::info!(
            snapshot = self.name(),
            raft.index = self.meta.last_log_id.map_or(0, |id| id.index),
            bytes,
            took_ms = began.elapsed().as_secs_f64() * 1000.0,
            "snapshot {done}"
        );
    }

    /// Converts the handle to openraft's type.
    pub(crate) fn into_raft(self) -> SnapshotOf<TypeConfig, Self> {
        SnapshotOf::<TypeConfig, Self> { meta: self.meta.clone(), snapshot: self }
    }
}

/// Header of a snapshot.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct SnapshotHeader {
    /// Id of the cluster that wrote the file; empty before the cluster has an id.
    pub(crate) cluster_id: String,
    /// Position of the state in the log.
    pub(crate) position: Position,
    /// Time of a backup in milliseconds since the Unix epoch, by the clock of its writer; 0 in
    /// snapshots that replicas send to each other.
    pub(crate) taken_at_ms: i64,
    /// Feature level of the rows.
    pub(crate) level: u32,
}

impl SnapshotHeader {
    /// Returns the part of the header that openraft uses.
    pub(crate) fn meta(&self) -> SnapshotMeta {
        SnapshotMeta {
            last_log_id: self.position.applied,
            last_membership: self.position.membership.clone(),
        }
    }

    fn to_proto(&self) -> pb::SnapshotFileHeader {
        pb::SnapshotFileHeader {
            cluster_id: self.cluster_id.clone(),
            state: Some(self.position.to_proto()),
            created_by: concat!(env!("CARGO_PKG_NAME"), " ", env!("CARGO_PKG_VERSION")).to_owned(),
            taken_at_ms: self.taken_at_ms,
            level: self.level,
        }
    }

    fn from_proto(header: pb::SnapshotFileHeader) -> Result<Self, CodecError> {
        let state = header.state.ok_or(CodecError::Missing("snapshot_header.state"))?;
        Ok(Self {
            cluster_id: header.cluster_id,
            position: Position::from_proto(state)?,
            taken_at_ms: header.taken_at_ms,
            level: header.level,
        })
    }
}

/// Error writing, reading or accepting a snapshot.
#[derive(Debug, thiserror::Error)]
pub(crate) enum SnapshotError {
    /// A file operation failed.
    #[error("cannot {step}")]
    Io {
        /// Operation that failed.
        step: &'static str,
        /// Cause.
        #[source]
        source: io::Error,
    },
    /// The database failed.
    #[error("cannot access the database")]
    Engine(#[from] EngineError),
    /// The file ends before its footer, or continues after it.
    #[error("file is truncated or has trailing bytes")]
    Length,
    /// The file does not start with the magic bytes.
    #[error("not a snapshot file")]
    Magic,
    /// This version does not support the file's format.
    #[error("format version {0} is not supported")]
    Version(u32),
    /// A part's length exceeds the limit that writers comply with.
    #[error("{part} of {bytes} bytes exceeds the size limit")]
    Oversized {
        /// Header, block, record or footer.
        part: &'static str,
        /// Length in bytes.
        bytes: u64,
    },
    /// A checksum or the digest does not match.
    #[error("{0} is corrupted")]
    Corrupted(&'static str),
    /// A part has an unknown tag.
    #[error("unknown part {0:#04x}")]
    Part(u8),
    /// Tables or keys are not in order.
    #[error("rows are out of order")]
    Order,
    /// The footer's row counts differ from the blocks.
    #[error("row counts in the footer do not match the file")]
    Count,
    /// Header or footer cannot be decoded.
    #[error("malformed header or footer")]
    Codec(#[from] CodecError),
    /// The snapshot belongs to another cluster.
    #[error("snapshot belongs to cluster {found}, this replica to cluster {expected}")]
    WrongCluster {
        /// Cluster in the file.
        found: String,
        /// Cluster of this replica.
        expected: String,
    },
    /// The state is being replaced by a snapshot from another replica.
    #[error("the state is being replaced by a snapshot: try again in a moment")]
    Installing,
    /// The program does not support the snapshot's feature level.
    #[error(transparent)]
    Level(#[from] LevelError),
    /// The feature level of the rows cannot be read.
    #[error("cannot read the feature level")]
    LevelRow(#[from] LevelRowError),
    /// The builder was used twice, or its task was cancelled.
    #[error("snapshot build was cancelled")]
    Cancelled,
}

impl SnapshotError {
    fn io(step: &'static str) -> impl FnOnce(io::Error) -> Self {
        move |source| Self::Io { step, source }
    }
}

impl From<SnapshotError> for io::Error {
    fn from(error: SnapshotError) -> Self {
        Self::other(error)
    }
}
