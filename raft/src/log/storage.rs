//! Storage of a replica: the database with log and state, the snapshot directory, the sync thread,
//! and values that only this replica needs ("facts").
//!
//! Steps of opening: check version and cluster, finish an interrupted install, find the current
//! snapshot, check the log, count the start, load the state. Inconsistent data is rejected with an
//! [`OpenError`]; nothing is repaired by guessing.

mod check;
mod error;
#[cfg(test)]
mod power_loss;
#[cfg(test)]
mod tests;
mod verify;

use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};
use std::{fmt, fs, io};

use arc_swap::ArcSwap;
use bytes::Bytes;
use hydrascale_machine::{FEATURE_LEVELS, Levels, StateMachine};
use tokio::sync::watch;

pub(crate) use self::error::OpenError;
pub(crate) use self::verify::verify;
use crate::counters::Counters;
use crate::fatal::{IoErrorHandler, IoErrorHook};
use crate::log::engine::rocks::RocksEngine;
use crate::log::engine::{Engine, EngineError, Table, WriteBatch};
use crate::log::log_store::LogStore;
use crate::log::log_store::sync::SyncThread;
use crate::log::machine_store::{MachineStore, Published, install};
use crate::log::meta;
use crate::log::records::ClusterRecords;
use crate::log::snapshot::SnapshotStore;
use crate::log::starts::Starts;
use crate::trust::identity::{DATABASE_DIR, SNAPSHOT_DIR};
use crate::{WallClock, blocking};

/// Configuration of a replica's storage.
#[derive(Clone)]
pub(crate) struct StorageConfig {
    /// Directory that only this replica uses; created if missing.
    pub(crate) dir: PathBuf,
    /// True if every append waits for its own fsync (`raft.log.sync_append`).
    pub(crate) sync_append: bool,
    /// Id of the cluster that the directory must belong to, if known.
    pub(crate) cluster_id: Option<String>,
    /// Called when the disk fails; [`IoErrorHandler::exit`] in production.
    pub(crate) on_fatal: IoErrorHook,
    /// Counters for the replica's metrics.
    pub(crate) counters: Arc<Counters>,
    /// Feature levels that the replica supports.
    pub(crate) levels: Levels,
    /// Wall clock of the host.
    pub(crate) clock: WallClock,
}

impl StorageConfig {
    /// Returns the production settings for `dir`.
    pub(crate) fn new(dir: impl Into<PathBuf>) -> Self {
        Self {
            dir: dir.into(),
            sync_append: false,
            cluster_id: None,
            on_fatal: IoErrorHandler::exit(),
            counters: Arc::default(),
            levels: FEATURE_LEVELS,
            clock: WallClock::default(),
        }
    }
}

impl fmt::Debug for StorageConfig {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("StorageConfig")
            .field("dir", &self.dir)
            .field("sync_append", &self.sync_append)
            .field("cluster_id", &self.cluster_id)
            .finish_non_exhaustive()
    }
}

/// Open storage of a replica.
pub(crate) struct Storage {
    engine: Arc<dyn Engine>,
    log: LogStore,
    machine: Option<MachineStore>,
    published: Published,
    snapshots: Arc<SnapshotStore>,
    sync: SyncThread,
}

impl Storage {
    /// Opens the directory's database and loads its rows into `machine`. Blocks on the disk,
    /// possibly for seconds.
    ///
    /// # Errors
    /// The directory cannot be used, belongs to another cluster, or is inconsistent.
    pub(crate) fn open(
        config: &StorageConfig,
        machine: Arc<dyn StateMachine>,
    ) -> Result<Self, OpenError> {
        let unusable = |source| OpenError::DataDir { dir: config.dir.clone(), source };
        fs::create_dir_all(&config.dir).map_err(unusable)?;
        let database = config.dir.join(DATABASE_DIR);
        check::version(&database, config.levels)?;
        let storage = Self::open_on(open_engine(&database)?, config, machine)?;
        if let Some(store) = &storage.machine {
            store.start_monitor(&config.dir).map_err(OpenError::Thread)?;
        }
        Ok(storage)
    }

    /// Opens the storage on a given engine, with snapshots in the configured directory.
    pub(crate) fn open_on(
        engine: Arc<dyn Engine>,
        config: &StorageConfig,
        machine: Arc<dyn StateMachine>,
    ) -> Result<Self, OpenError> {
        let counters = &config.counters;
        let written = engine.written();
        check::format(&*engine)?;
        check::cluster(&*engine, config.cluster_id.as_deref())?;
        check::refusal(&*engine)?;
        let snapshots = snapshot_dir(&config.dir);
        let snapshots = Arc::new(SnapshotStore::open(
            Arc::clone(&engine),
            snapshots,
            config.levels,
            Arc::clone(counters),
        )?);
        install::resume(&*engine, &snapshots)?;
        check::level(&*engine, config.levels)?;
        snapshots.recover()?;
        check::log(&*engine, snapshots.current().as_ref())?;
        check::drop_unsupported_history(&*engine, &snapshots, config.levels)?;
        let published = Published::new(config.clock.clone(), Starts::begin(&engine, written)?);
        let fatal = IoErrorHandler::new(Arc::clone(&config.on_fatal));
        let store = MachineStore::load(
            Arc::clone(&engine),
            machine,
            Arc::clone(&snapshots),
            published.clone(),
            config.levels,
            fatal.clone(),
            Arc::clone(counters),
        )?;
        let sync = SyncThread::spawn(Arc::clone(&engine), fatal.clone(), Arc::clone(counters))
            .map_err(OpenError::Thread)?;
        let log = LogStore::open(Arc::clone(&engine), sync.queue(), fatal, config.sync_append)?;
        Ok(Self { engine, log, published, machine: Some(store), snapshots, sync })
    }

    /// Returns the log for openraft.
    pub(crate) fn log_store(&self) -> LogStore {
        self.log.clone()
    }

    /// Returns the state machine for openraft; `None` after the first call.
    pub(crate) fn machine_store(&mut self) -> Option<MachineStore> {
        self.machine.take()
    }

    /// Returns the index of the last applied entry whose effects readers see; 0 before the first.
    pub(crate) fn applied(&self) -> watch::Receiver<u64> {
        self.published.applied.subscribe()
    }

    /// Returns the cluster's records as of [`Self::applied`] or slightly newer.
    pub(crate) fn records(&self) -> Arc<ArcSwap<ClusterRecords>> {
        Arc::clone(&self.published.records)
    }

    /// Returns the values that follow the applied state.
    pub(crate) fn published(&self) -> &Published {
        &self.published
    }

    /// Returns the store of snapshot files, to send and to receive them.
    pub(crate) fn snapshots(&self) -> Arc<SnapshotStore> {
        Arc::clone(&self.snapshots)
    }

    /// Returns how often this directory was opened, including this time. The number is durable
    /// before any caller can see it.
    pub(crate) fn incarnation(&self) -> u64 {
        self.published.starts.incarnation()
    }

    /// Binds the directory permanently to a cluster; durable on return. Blocks on the disk.
    ///
    /// # Errors
    /// The directory is bound to another cluster, or the database failed.
    pub(crate) fn bind_cluster(&self, cluster_id: &str) -> Result<(), OpenError> {
        check::cluster(&*self.engine, Some(cluster_id))?;
        let mut batch = WriteBatch::new();
        batch.put(Table::Meta, meta::CLUSTER_ID, cluster_id.to_owned());
        self.write_synced(batch)
    }

    /// Returns the value of a fact; `None` if it was never stored.
    ///
    /// # Errors
    /// The database failed.
    pub(crate) fn fact(&self, name: &str) -> Result<Option<Bytes>, EngineError> {
        self.engine.value(Table::Meta, &meta::fact_key(name))
    }

    /// Stores facts atomically; durable on return. Blocks on the disk.
    ///
    /// # Errors
    /// The database failed.
    pub(crate) fn put_facts(&self, facts: &[(&str, &[u8])]) -> Result<(), OpenError> {
        let mut batch = WriteBatch::new();
        for (name, value) in facts {
            batch.put(Table::Meta, meta::fact_key(name), value.to_vec());
        }
        self.write_synced(batch)
    }

    /// Returns a weak reference to the database. Once it has no more owners the directory can be
    /// opened again.
    pub(crate) fn weak_engine(&self) -> Weak<dyn Engine> {
        Arc::downgrade(&self.engine)
    }

    /// Makes all data durable and flushes it, for a fast next start. Must be called after openraft
    /// has shut down.
    ///
    /// # Errors
    /// The database failed. Acknowledged entries are in its write-ahead log nevertheless.
    pub(crate) async fn close(self) -> Result<(), OpenError> {
        let Self { engine, sync, .. } = self;
        sync.stop().await;
        let closed = blocking::run(move || engine.close()).await;
        closed.map_err(|error| OpenError::Thread(io::Error::other(error)))??;
        Ok(())
    }

    /// Only stops the sync thread, to simulate a killed process.
    #[cfg(test)]
    pub(crate) async fn kill(self) {
        self.sync.stop().await;
    }

    fn write_synced(&self, batch: WriteBatch) -> Result<(), OpenError> {
        self.engine.write(batch)?;
        self.engine.sync()?;
        Ok(())
    }
}

/// Opens or creates the database in `path`.
fn open_engine(path: &Path) -> Result<Arc<dyn Engine>, EngineError> {
    #[cfg(any(test, feature = "testing"))]
    if crate::world::host().is_some() {
        let engine = crate::log::engine::sim::files::open(path)?;
        return Ok(engine);
    }
    Ok(Arc::new(RocksEngine::open(path)?))
}

/// Creates the empty database of a new store below `dir`.
///
/// # Errors
/// The database cannot be created, or exists with another format.
pub(crate) fn create(dir: &Path) -> Result<Arc<dyn Engine>, OpenError> {
    let engine = open_engine(&dir.join(DATABASE_DIR))?;
    check::format(&*engine)?;
    Ok(engine)
}

/// Opens the database of the stopped store below `dir` for reading. Like a start it finishes an
/// interrupted snapshot install and deletes the leftovers of a crash; it changes nothing else.
///
/// # Errors
/// The database is missing, open in another process, inconsistent, or a program with `levels` cannot
/// read its feature level.
pub(crate) fn open_stopped(
    dir: &Path,
    cluster_id: &str,
    levels: Levels,
) -> Result<Arc<dyn Engine>, OpenError> {
    let levels = levels.offline();
    let database = dir.join(DATABASE_DIR);
    fs::metadata(&database)
        .map_err(|source| OpenError::DataDir { dir: database.clone(), source })?;
    check::version(&database, levels)?;
    let engine = open_engine(&database)?;
    check::format(&*engine)?;
    check::cluster(&*engine, Some(cluster_id))?;
    let snapshots =
        SnapshotStore::open(Arc::clone(&engine), snapshot_dir(dir), levels, Arc::default())?;
    install::resume(&*engine, &snapshots)?;
    snapshots.recover()?;
    check::log(&*engine, snapshots.current().as_ref())?;
    check::level(&*engine, levels)?;
    Ok(engine)
}

/// Returns the directory of the snapshots of the store below `dir`.
pub(crate) fn snapshot_dir(dir: &Path) -> PathBuf {
    dir.join(SNAPSHOT_DIR)
}
