//! Restores a backup: an empty directory becomes the first replica of a new cluster.

use std::io;
use std::path::Path;

use prost::Message;

use super::new_cluster::{self, NewClusterError};
use super::{BackupError, BackupInfo};
use crate::cause::Cause;
use crate::log::engine::{Engine, Table, WriteBatch};
use crate::log::{meta, storage};
use crate::trust::identity::DataDir;
use crate::{InitError, Levels, ReplicaConfig, ReplicaId, StateMachine};

/// A new cluster with the state of a backup.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Restored {
    /// UUID of the new cluster.
    pub cluster_id: String,
    /// Id of its first replica, greater than every id in the backup. The old cluster may have
    /// assigned the same id after the backup.
    pub replica: ReplicaId,
    /// Metadata of the backup.
    pub backup: BackupInfo,
}

/// Makes the empty data directory of `config` the first replica, and only voter, of a new cluster
/// with the state of the backup `input`. Uses no network; blocks on the disk. `machine` loads the
/// rows once, so that a replica that could not start is not created.
///
/// # Errors
/// The directory is in use, or the backup is invalid. The directory is then empty again. The next
/// attempt removes the files of an interrupted one.
pub fn restore(
    config: &ReplicaConfig,
    input: impl io::Read,
    machine: &dyn StateMachine,
) -> Result<Restored, RestoreError> {
    let dir = DataDir::new(&config.data_dir);
    dir.claim_for_restore()?;
    let unusable = |source| InitError::DataDir { path: config.data_dir.clone(), source };
    let unfinished = dir.begin_restore().map_err(unusable)?;
    let restored = fill(config, &dir, input, machine);
    if restored.is_err() {
        // The next attempt removes what is left.
        let _ = unfinished.discard();
        return restored;
    }
    unfinished.finish().map_err(unusable)?;
    restored
}

fn fill(
    config: &ReplicaConfig,
    dir: &DataDir,
    input: impl io::Read,
    machine: &dyn StateMachine,
) -> Result<Restored, RestoreError> {
    let failed = |error: NewClusterError| RestoreError::of(dir.path(), error);
    let engine = storage::create(dir.path()).map_err(|error| failed(error.into()))?;
    let backup = copy_rows(input, config.levels, &*engine).map_err(|error| match error {
        CopyError::Backup(error) => RestoreError::Backup(error),
        CopyError::NewCluster(error) => failed(error),
    })?;
    let created =
        new_cluster::create(config, dir, &engine, machine, &backup.cluster_id).map_err(failed)?;
    Ok(Restored { cluster_id: created.cluster_id, replica: ReplicaId(created.replica_id), backup })
}

enum CopyError {
    Backup(BackupError),
    NewCluster(NewClusterError),
}

impl<E: Into<BackupError>> From<E> for CopyError {
    fn from(error: E) -> Self {
        Self::Backup(error.into())
    }
}

/// Writes the rows and the position of the backup. The footer is verified last, so that the rows
/// must not be used before this returns.
fn copy_rows(
    input: impl io::Read,
    levels: Levels,
    engine: &dyn Engine,
) -> Result<BackupInfo, CopyError> {
    let stored = |error: crate::log::engine::EngineError| CopyError::NewCluster(error.into());
    let mut reader = super::open(input, levels)?;
    while let Some((table, rows)) = reader.next_block()? {
        let mut batch = WriteBatch::new();
        for (key, value) in rows {
            batch.put(table, key, value);
        }
        engine.write(batch).map_err(stored)?;
    }
    let mut batch = WriteBatch::new();
    let position = reader.header().position.to_proto().encode_to_vec();
    batch.put(Table::StateMeta, meta::POSITION, position);
    engine.write(batch).map_err(stored)?;
    Ok(BackupInfo::of(&reader))
}

/// Error of restoring a backup.
#[derive(Debug, thiserror::Error)]
pub enum RestoreError {
    /// The data directory or the configuration is invalid.
    #[error(transparent)]
    DataDir(#[from] InitError),
    /// The backup is invalid.
    #[error(transparent)]
    Backup(#[from] BackupError),
    /// The new cluster cannot be created.
    #[error("cannot create the new cluster in {}", path.display())]
    NewCluster {
        /// Path of the directory.
        path: std::path::PathBuf,
        /// Cause.
        #[source]
        source: Cause,
    },
}

impl RestoreError {
    fn of(path: &Path, error: NewClusterError) -> Self {
        Self::NewCluster { path: path.to_owned(), source: error.into() }
    }
}
