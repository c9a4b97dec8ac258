//! Reads the state of a stopped replica without recovering it.

use std::fs;
use std::path::Path;
use std::sync::Arc;

use hydrascale_peer_proto::raft::v1::proposal::Body;
use openraft::EntryPayload;

use super::{RecoverError, copy_state, open_machine, read_identity};
use crate::backup::ancestor::{self, Ancestor};
use crate::backup::new_cluster::{NewClusterError, rows};
use crate::log::engine::Read;
use crate::log::load::{self, Position};
use crate::log::log_store::log_behind;
use crate::log::records::ClusterRecords;
use crate::log::storage;
use crate::log::type_config::Command;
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

/// Description of the state in a data directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoppedState {
    /// Cluster and log position.
    pub version: StateVersion,
    /// Feature level of the cluster.
    pub level: u32,
    /// Clusters from which this one descends, the nearest first.
    pub ancestors: Vec<Ancestor>,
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
) -> Result<StoppedState, RecoverError> {
    let stored = DataDir::new(path).identity().map_err(RecoverError::identity)?;
    let cluster_id = stored.ok_or_else(|| RecoverError::no_replica(path))?.cluster_id;
    let old = storage::open_stopped(path, &cluster_id, config.levels)
        .map_err(|error| RecoverError::opening(path, error))?;
    let (position, records) = read_state(config, path, &*old, machine)
        .map_err(|error| RecoverError::failed(path, error))?;
    Ok(StoppedState {
        version: StateVersion { cluster_id, index: position.index(), now_ms: position.now_ms },
        level: records.level(),
        ancestors: ancestor::list(records.origin().clone()),
    })
}

/// Passes the commands that the stopped replica of `config` has not applied to `visit`, each with
/// its log index. Blocks on the disk.
///
/// # Errors
/// As for [`read_stopped`].
pub fn read_unapplied(
    config: &ReplicaConfig,
    visit: impl FnMut(u64, &[u8]),
) -> Result<(), RecoverError> {
    let path = &config.data_dir;
    let identity = read_identity(&DataDir::new(path))?;
    let store = storage::open_stopped(path, &identity.cluster_id, config.levels)
        .map_err(|error| RecoverError::opening(path, error))?;
    visit_unapplied(&*store, visit).map_err(|error| RecoverError::failed(path, error))
}

fn visit_unapplied(
    store: &dyn Read,
    mut visit: impl FnMut(u64, &[u8]),
) -> Result<(), NewClusterError> {
    for stored in log_behind(store, Position::read(store)?.applied) {
        let entry = stored?;
        if let EntryPayload::Normal(Command(proposal)) = &entry.payload
            && let Some(Body::Command(command)) = &proposal.body
        {
            visit(entry.log_id.index(), &command[..]);
        }
    }
    Ok(())
}

fn read_state(
    config: &ReplicaConfig,
    path: &Path,
    old: &dyn Read,
    machine: &Arc<dyn StateMachine>,
) -> Result<(Position, ClusterRecords), NewClusterError> {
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
    Ok((applied, ClusterRecords::load(rows(old)?)?))
}

fn replay(
    config: &ReplicaConfig,
    scratch: &DataDir,
    old: &dyn Read,
    before: Option<u64>,
    machine: &Arc<dyn StateMachine>,
) -> Result<(Position, ClusterRecords), NewClusterError> {
    scratch.create()?;
    let engine = storage::create(scratch.path())?;
    copy_state(old, &*engine)?;
    open_machine(config, scratch, &engine, Arc::clone(machine))?.replay(old, before)?;
    Ok((Position::read(&*engine)?, ClusterRecords::load(rows(&*engine)?)?))
}
