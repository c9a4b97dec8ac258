//! Reads the state of a stopped replica without recovering it.

use std::fs;
use std::path::Path;
use std::sync::Arc;

use super::{RecoverError, copy_state, open_machine};
use crate::backup::new_cluster::NewClusterError;
use crate::log::engine::Read;
use crate::log::load::{self, Position};
use crate::log::log_store::log_behind;
use crate::log::storage;
use crate::trust::identity::DataDir;
use crate::{ReplicaConfig, StateMachine, UnfinishedEntry};

/// Subdirectory in which the end of the log is applied to a copy of the state.
const SCRATCH_DIR: &str = "reading";

/// Position of a state in the history of a cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StateVersion {
    /// UUID of the cluster.
    pub cluster_id: String,
    /// Log index of the last entry.
    pub index: u64,
    /// Replicated time of the last command, milliseconds since the Unix epoch.
    pub now_ms: i64,
}

/// Loads the data directory at `path` into `machine`. If the end of its log cannot be applied, the
/// result is the state that the replica had applied. Blocks on the disk.
///
/// # Errors
/// The directory has no readable replica, or the replica is running.
pub fn read_stopped(
    config: &ReplicaConfig,
    path: &Path,
    machine: &Arc<dyn StateMachine>,
) -> Result<StateVersion, RecoverError> {
    let stored = DataDir::new(path).identity().map_err(RecoverError::identity)?;
    let cluster_id = stored.ok_or_else(|| RecoverError::no_replica(path))?.cluster_id;
    let old = storage::open_stopped(path, &cluster_id, config.levels)
        .map_err(|error| RecoverError::opening(path, error))?;
    let position = read_state(config, path, &*old, machine)
        .map_err(|error| RecoverError::failed(path, error))?;
    Ok(StateVersion { cluster_id, index: position.index(), now_ms: position.now_ms })
}

fn read_state(
    config: &ReplicaConfig,
    path: &Path,
    old: &dyn Read,
    machine: &Arc<dyn StateMachine>,
) -> Result<Position, NewClusterError> {
    let applied = Position::read(old)?;
    if log_behind(old, applied.applied).next().is_some() {
        let scratch = DataDir::new(path.join(SCRATCH_DIR));
        // The directory exists only after an interrupted attempt, and the next attempt removes it.
        let _ = fs::remove_dir_all(scratch.path());
        // An entry that stopped the replica would stop this process too.
        let before = UnfinishedEntry::read(path).map(|entry| entry.index);
        let replayed = replay(config, &scratch, old, before, machine);
        let _ = fs::remove_dir_all(scratch.path());
        if replayed.is_ok() {
            return replayed;
        }
    }
    load::load(old, &**machine)?;
    Ok(applied)
}

fn replay(
    config: &ReplicaConfig,
    scratch: &DataDir,
    old: &dyn Read,
    before: Option<u64>,
    machine: &Arc<dyn StateMachine>,
) -> Result<Position, NewClusterError> {
    scratch.create()?;
    let engine = storage::create(scratch.path())?;
    copy_state(old, &*engine)?;
    open_machine(config, scratch, &engine, Arc::clone(machine))?.replay(old, before)?;
    Ok(Position::read(&*engine)?)
}
