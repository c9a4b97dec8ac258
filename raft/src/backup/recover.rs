//! Recovery from a lost quorum: the data of one stopped replica becomes a new cluster with that
//! replica as the only member. The replica may lack acknowledged changes, so [`examine`] reports
//! the possible loss first.
//!
//! The old store is only read. The new one is created beside it and then takes its place, so that
//! after a crash at any moment either one of them is in place, or the next call completes the
//! exchange.

pub(super) mod stopped;

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::{fs, io};

use futures::future::join_all;
use openraft::EntryPayload;
use rustls::time_provider::DefaultTimeProvider;

use super::contact::{self, ContactResult};
use super::new_cluster::{self, NewClusterError};
use crate::cause::Cause;
use crate::fatal::IoErrorHandler;
use crate::fatal_slot::FatalSlot;
use crate::log::codec::Membership;
use crate::log::engine::{Engine, EngineError, KeyRange, Read, Table, WriteBatch};
use crate::log::load::Position;
use crate::log::log_store::log_behind;
use crate::log::machine_store::{MachineStore, Published};
use crate::log::meta;
use crate::log::snapshot::SnapshotStore;
use crate::log::starts::Starts;
use crate::log::storage::{self, OpenError};
use crate::log::type_config::Command;
use crate::replication::network::{AddressBook, ConnectionPool, Dialer, Incarnations};
use crate::timing::Timing;
use crate::trust::identity::{DataDir, Identity, IdentityError};
use crate::trust::tls::{PeerName, Tls};
use crate::{Levels, ReplicaConfig, ReplicaId, StateMachine};

/// Data of a stopped replica, and the changes that it may lack.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Loss {
    /// UUID of its cluster.
    pub cluster_id: String,
    /// Id of the replica.
    pub replica: ReplicaId,
    /// The other members of the newest membership in its log.
    pub others: Vec<LostMember>,
    /// Last log index that it has applied.
    pub applied_index: u64,
    /// Last log index that it knows to be committed.
    pub committed_index: u64,
    /// Last log index that it has. Entries after the committed one may or may not have been
    /// acknowledged.
    pub last_index: u64,
    /// Term of that entry.
    pub last_term: u64,
    /// Time at which a leader accepted the newest command in its log, milliseconds since the Unix
    /// epoch.
    pub last_change_ms: i64,
    /// Last leader that it followed, and the leader's term.
    pub leader: Option<(ReplicaId, u64)>,
}

/// A member that a recovery abandons.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LostMember {
    /// Id of the member.
    pub id: ReplicaId,
    /// Name of the member.
    pub name: String,
    /// `host:port` of its peer listener.
    pub addr: String,
    /// True if the member votes.
    pub voter: bool,
    /// Result of contacting it just now.
    pub contact: ContactResult,
}

/// Result of a recovery: a replica that is the only member of a new cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Recovered {
    /// UUID of the new cluster.
    pub cluster_id: String,
    /// New id of the replica.
    pub replica: ReplicaId,
    /// Directory with the old identity and store.
    pub kept: PathBuf,
}

/// Reads the data of the stopped replica of `config` and contacts the other members. `before` is
/// as for [`recover`].
///
/// # Errors
/// The directory contains no replica that can be recovered, the replica is running, or its state is
/// not from before that entry.
pub async fn examine(config: &ReplicaConfig, before: Option<u64>) -> Result<Loss, RecoverError> {
    let dir = DataDir::new(&config.data_dir);
    let identity = read_identity(&dir)?;
    let mut loss = {
        let dir = dir.clone();
        let identity = identity.clone();
        let levels = config.levels;
        let looking = tokio::task::spawn_blocking(move || inspect(&dir, &identity, levels));
        looking.await.map_err(|error| RecoverError::failed(&config.data_dir, error))??
    };
    check_needed(&config.data_dir, &loss, before)?;
    let pool = connection_pool(config, &dir, &identity)?;
    let timing = Timing::new(config.timing_multiplier);
    let contact = loss.others.iter().map(|other| {
        contact::contact_member(&pool, &config.dial_overrides, other.id.0, &other.addr, timing)
    });
    let contact = join_all(contact).await;
    for (other, contact) in loss.others.iter_mut().zip(contact) {
        other.contact = contact;
    }
    Ok(loss)
}

/// Makes the stopped replica of `config` the only member of a new cluster, with everything in its
/// log, or with the entries below the index `before`. Uses no network; blocks on the disk. The caller must have verified with [`examine`] that no
/// other member runs. `accept` is called once `machine` has the complete state, and returns an
/// error if a replica could not start with it. An interrupted recovery was already accepted, and is
/// completed.
///
/// # Errors
/// The directory contains no replica that can be recovered, the replica is running, `machine`
/// cannot apply its log, or `accept` fails. The old store then stays in place.
pub fn recover(
    config: &ReplicaConfig,
    machine: &Arc<dyn StateMachine>,
    before: Option<u64>,
    accept: impl FnOnce() -> Result<(), Cause>,
) -> Result<Recovered, RecoverError> {
    let dir = DataDir::new(&config.data_dir);
    let making = DataDir::new(config.data_dir.join(RECOVERY_DIR));
    let failed = |error: NewClusterError| RecoverError::failed(&config.data_dir, error);
    let io = |error: io::Error| failed(error.into());
    if !is_recovery_interrupted(config)? {
        let identity = read_identity(&dir)?;
        // The lock prevents that the old replica is started or recovered by another process before
        // its identity is moved away.
        let locked = storage::open_stopped(dir.path(), &identity.cluster_id, config.levels);
        let old = locked.map_err(|error| RecoverError::opening(dir.path(), error))?;
        let identity = read_identity(&dir)?;
        make(config, &*old, &making, &identity, machine, before).map_err(failed)?;
        if let Err(source) = accept() {
            // The next attempt removes what is left.
            let _ = fs::remove_dir_all(making.path());
            return Err(RecoverError::refused(&config.data_dir, source));
        }
        let kept = making.kept_as(&dir).map_err(io)?;
        dir.move_identity(&making, &kept).map_err(io)?;
    }
    let made = making
        .identity()
        .map_err(RecoverError::identity)?
        .ok_or_else(|| RecoverError::no_replica(&config.data_dir))?;
    let kept = making.kept_as(&dir).map_err(io)?;
    dir.exchange(&making, &kept).map_err(io)?;
    Ok(Recovered { cluster_id: made.cluster_id, replica: ReplicaId(made.replica_id), kept })
}

/// Returns true if an earlier [`recover`] was interrupted after it had created the new store.
///
/// # Errors
/// The directory cannot be read.
pub fn is_recovery_interrupted(config: &ReplicaConfig) -> Result<bool, RecoverError> {
    let read = |dir: DataDir| dir.identity().map_err(RecoverError::identity);
    let own = read(DataDir::new(&config.data_dir))?;
    let made = read(DataDir::new(config.data_dir.join(RECOVERY_DIR)))?;
    Ok(own.is_none() && made.is_some())
}

fn read_identity(dir: &DataDir) -> Result<Identity, RecoverError> {
    let identity = dir
        .identity()
        .map_err(RecoverError::identity)?
        .ok_or_else(|| RecoverError::no_replica(dir.path()))?;
    if identity.removed {
        return Err(RecoverError::Removed { path: dir.path().to_owned() });
    }
    Ok(identity)
}

fn inspect(dir: &DataDir, identity: &Identity, levels: Levels) -> Result<Loss, RecoverError> {
    let opened = storage::open_stopped(dir.path(), &identity.cluster_id, levels);
    let engine = opened.map_err(|error| RecoverError::opening(dir.path(), error))?;
    loss_of(&*engine, identity).map_err(|error| RecoverError::failed(dir.path(), error))
}

/// Checks that a recovery would change anything, and that it can stop before the entry `before`.
fn check_needed(path: &Path, loss: &Loss, before: Option<u64>) -> Result<(), RecoverError> {
    let path = path.to_owned();
    let applied = loss.applied_index;
    let last = loss.last_index;
    match before {
        None if loss.others.is_empty() => Err(RecoverError::Alone { path, replica: loss.replica }),
        Some(index) if index <= applied || index > last => {
            Err(RecoverError::NoSuchEntry { path, index, applied, last })
        }
        None | Some(_) => Ok(()),
    }
}

fn loss_of(engine: &dyn Read, identity: &Identity) -> Result<Loss, NewClusterError> {
    let position = Position::read(engine)?;
    let mut last = position.applied;
    let mut last_change_ms = position.now_ms;
    let mut membership: Membership = position.membership.membership().clone();
    for entry in log_behind(engine, position.applied) {
        let entry = entry?;
        last = Some(entry.log_id);
        match entry.payload {
            EntryPayload::Blank => {}
            EntryPayload::Normal(Command(proposal)) => {
                last_change_ms = last_change_ms.max(proposal.stamped_ms);
            }
            EntryPayload::Membership(newer) => membership = newer,
        }
    }
    let voters: Vec<u64> = membership.voter_ids().collect();
    let others = membership.nodes().map(|(id, member)| LostMember {
        id: ReplicaId(*id),
        name: member.name.clone(),
        addr: member.addr.clone(),
        voter: voters.contains(id),
        contact: ContactResult::NoConnection { reason: "not contacted".to_owned() },
    });
    let vote = meta::vote(engine).map_err(OpenError::from)?;
    let committed = meta::log_id(engine, meta::COMMITTED).map_err(OpenError::from)?;
    let applied_index = position.index();
    Ok(Loss {
        cluster_id: identity.cluster_id.clone(),
        replica: ReplicaId(identity.replica_id),
        others: others.filter(|other| other.id.0 != identity.replica_id).collect(),
        applied_index,
        committed_index: committed.map_or(0, |id| id.index()).max(applied_index),
        last_index: last.map_or(0, |id| id.index()),
        last_term: last.map_or(0, |id| id.committed_leader_id().term),
        last_change_ms,
        leader: vote
            .filter(|vote| vote.committed)
            .map(|vote| (ReplicaId(vote.leader_id.node_id), vote.leader_id.term)),
    })
}

/// Creates the connections that the replica itself would use.
fn connection_pool(
    config: &ReplicaConfig,
    dir: &DataDir,
    identity: &Identity,
) -> Result<ConnectionPool, RecoverError> {
    let credentials = dir.credentials().map_err(RecoverError::identity)?;
    let tls = Tls::new(&credentials, Arc::new(DefaultTimeProvider))
        .map_err(|error| RecoverError::failed(dir.path(), error))?;
    let name = PeerName::new(identity.cluster_id.clone(), identity.replica_id);
    let addresses = AddressBook::default();
    let dialer = Dialer::new(
        name.clone(),
        tls,
        addresses.clone(),
        config.dial_overrides.clone(),
        Timing::new(config.timing_multiplier),
    );
    Ok(ConnectionPool::new(
        name,
        config.advertise_addr.clone(),
        Arc::new(dialer),
        addresses,
        // Not a start of the directory: members that know it refuse the request, which shows that
        // they run.
        Incarnations::new(identity.replica_id, Arc::default(), FatalSlot::new()),
        FatalSlot::new(),
        Arc::default(),
    ))
}

/// Creates the new store beside the old one.
fn make(
    config: &ReplicaConfig,
    old: &dyn Read,
    making: &DataDir,
    identity: &Identity,
    machine: &Arc<dyn StateMachine>,
    before: Option<u64>,
) -> Result<(), NewClusterError> {
    match fs::remove_dir_all(making.path()) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error.into()),
        Ok(()) | Err(_) => {}
    }
    making.create()?;
    making.keep_as(&format!("lost-{}", identity.cluster_id))?;
    let engine = storage::create(making.path())?;
    copy_state(old, &*engine)?;
    open_machine(config, making, &engine, Arc::clone(machine))?.replay(old, before)?;
    new_cluster::create(config, making, &engine, &**machine, &identity.cluster_id)?;
    Ok(())
}

fn copy_state(old: &dyn Read, new: &dyn Engine) -> Result<(), EngineError> {
    let mut batch = WriteBatch::new();
    for table in Table::REPLICATED {
        for row in old.rows(table, KeyRange::all()) {
            let (key, value) = row?;
            batch.put(table, key, value);
            if batch.bytes() >= COPY_BYTES {
                new.write(std::mem::take(&mut batch))?;
            }
        }
    }
    new.write(batch)
}

/// Loads the copied state, so that the entries after it can be applied.
fn open_machine(
    config: &ReplicaConfig,
    making: &DataDir,
    engine: &Arc<dyn Engine>,
    machine: Arc<dyn StateMachine>,
) -> Result<MachineStore, NewClusterError> {
    let snapshots = storage::snapshot_dir(making.path());
    let levels = config.levels.offline();
    let snapshots = SnapshotStore::open(Arc::clone(engine), snapshots, levels, Arc::default())?;
    Ok(MachineStore::load(
        Arc::clone(engine),
        machine,
        Arc::new(snapshots),
        Published::new(config.clock.clone(), Starts::default()),
        levels,
        IoErrorHandler::new(Arc::new(|_: &str, _: &str| ())),
        Arc::default(),
    )?)
}

/// Error of recovering a replica.
#[derive(Debug, thiserror::Error)]
pub enum RecoverError {
    /// The directory belongs to no replica.
    #[error("data directory {} contains no replica data; there is nothing to recover or convert", path.display())]
    NoReplica {
        /// Path of the directory.
        path: PathBuf,
    },
    /// The cluster removed the replica.
    #[error(
        "data directory {} belongs to a replica that was permanently removed from its cluster and \
         may lack all later changes; recover another replica",
        path.display()
    )]
    Removed {
        /// Path of the directory.
        path: PathBuf,
    },
    /// The replica is the only member of its cluster and has a quorum.
    #[error(
        "replica {replica} in {} is the only member of its cluster and needs no recovery; start it \
         with `serve`",
        path.display()
    )]
    Alone {
        /// Path of the directory.
        path: PathBuf,
        /// Replica that the directory belongs to.
        replica: ReplicaId,
    },
    /// The entry before which the recovery is to stop is already applied, or not in the log.
    #[error(
        "the replica in {} has applied the log up to index {applied} and its log ends at {last}, so \
         it cannot be recovered up to the entry before {index}; use the index in the error with \
         which the replica stopped, on a replica that has logged that error",
        path.display()
    )]
    NoSuchEntry {
        /// Path of the directory.
        path: PathBuf,
        /// Index of the entry.
        index: u64,
        /// Last index that the replica has applied.
        applied: u64,
        /// Last index in its log.
        last: u64,
    },
    /// A replica could not start with the recovered state.
    #[error("the replica in {} was not recovered and is unchanged", path.display())]
    Refused {
        /// Path of the directory.
        path: PathBuf,
        /// Cause.
        #[source]
        source: Cause,
    },
    /// The identity or the certificates cannot be read.
    #[error("cannot read the identity of the data directory")]
    Identity(#[source] Cause),
    /// The database cannot be opened; a running replica holds its lock.
    #[error("cannot recover the replica in {}; stop it first if it is running", path.display())]
    Database {
        /// Path of the directory.
        path: PathBuf,
        /// Cause.
        #[source]
        source: Cause,
    },
    /// The old store cannot be read, or the new one cannot be created.
    #[error("cannot recover the replica in {}", path.display())]
    Failed {
        /// Path of the directory.
        path: PathBuf,
        /// Cause.
        #[source]
        source: Cause,
    },
}

impl RecoverError {
    fn failed(path: &Path, source: impl Into<Cause>) -> Self {
        Self::Failed { path: path.to_owned(), source: source.into() }
    }

    fn opening(path: &Path, error: OpenError) -> Self {
        if matches!(error, OpenError::Engine(_)) && !error.is_damage() {
            let path = path.to_owned();
            let source = error.into();
            return Self::Database { path, source };
        }
        Self::failed(path, error)
    }

    fn refused(path: &Path, source: Cause) -> Self {
        Self::Refused { path: path.to_owned(), source }
    }

    fn identity(error: IdentityError) -> Self {
        Self::Identity(error.into())
    }

    fn no_replica(path: &Path) -> Self {
        Self::NoReplica { path: path.to_owned() }
    }
}

/// Subdirectory of the data directory in which the new store is created.
pub(crate) const RECOVERY_DIR: &str = "recovering";
/// Size of a batch of copied rows in bytes.
const COPY_BYTES: usize = 1 << 20;
