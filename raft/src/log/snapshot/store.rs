//! Directory of snapshot files, with a reference to the current one.

use std::fs::{self, File};
use std::io::{BufWriter, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use hydrascale_machine::Levels;
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::{SnapshotError, SnapshotFile, SnapshotReader};
use crate::counters::Counters;
use crate::log::codec::{LogId, SnapshotMeta};
use crate::log::disk;
use crate::log::engine::{Engine, EngineError, Table, WriteBatch};
use crate::log::meta;

/// Snapshots of one replica.
pub(crate) struct SnapshotStore {
    engine: Arc<dyn Engine>,
    dir: PathBuf,
    current: Mutex<Option<SnapshotFile>>,
    builds: Arc<Semaphore>,
    backups: Arc<Semaphore>,
    pub(super) levels: Levels,
    pub(super) counters: Arc<Counters>,
}

impl SnapshotStore {
    /// Opens the directory `dir` and creates it if it is missing. Reads no files yet.
    pub(crate) fn open(
        engine: Arc<dyn Engine>,
        dir: PathBuf,
        levels: Levels,
        counters: Arc<Counters>,
    ) -> Result<Self, SnapshotError> {
        fs::create_dir_all(&dir).map_err(SnapshotError::io("create the snapshot directory"))?;
        Ok(Self {
            engine,
            dir,
            current: Mutex::new(None),
            builds: Arc::new(Semaphore::new(1)),
            backups: Arc::new(Semaphore::new(BACKUPS_MAX)),
            levels,
            counters,
        })
    }

    /// Finds the current snapshot. Keeps it and its predecessor, and deletes all other files: the
    /// files of interrupted builds and transfers, and snapshots that were received but not
    /// installed.
    pub(crate) fn recover(&self) -> Result<(), SnapshotError> {
        let mut current = None;
        if let Some(name) = self.engine.value(Table::Meta, meta::SNAPSHOT)? {
            let name = String::from_utf8_lossy(&name).into_owned();
            let path = self.path_of(&name);
            match SnapshotReader::open(&path).and_then(SnapshotReader::verify) {
                Ok(header) => current = Some(SnapshotFile::new(path, header.meta())),
                // The state is also in the database: openraft requests a new snapshot when it needs
                // one.
                Err(error) => {
                    let error = hydrascale_runtime::chain(&error);
                    tracing::warn!(snapshot = name, error, "cannot read current snapshot");
                }
            }
        }
        self.delete_others(current.as_ref(), true)?;
        *self.current.lock() = current;
        Ok(())
    }

    /// Returns the current snapshot: the newest one that this replica has built or installed.
    pub(crate) fn current(&self) -> Option<SnapshotFile> {
        self.current.lock().clone()
    }

    /// Reads the current snapshot to its end. Blocks on the disk.
    ///
    /// # Errors
    /// The file is missing or damaged.
    pub(crate) fn verify_current(&self) -> Result<(), SnapshotError> {
        let Some(file) = self.current() else {
            return Ok(());
        };
        let verified = SnapshotReader::open(file.path()).and_then(SnapshotReader::verify);
        // A newer snapshot may have replaced the file meanwhile.
        match self.current().is_some_and(|current| current.path() == file.path()) {
            true => verified.map(drop),
            false => Ok(()),
        }
    }

    /// Returns a permit for a build that can wait; `None` while another build has it. It is free
    /// again when it is dropped, also if the build panics.
    pub(super) fn build_turn(&self) -> Option<OwnedSemaphorePermit> {
        Arc::clone(&self.builds).try_acquire_owned().ok()
    }

    /// Returns a permit for a backup; `None` if too many are in progress.
    pub(crate) fn backup_turn(&self) -> Option<OwnedSemaphorePermit> {
        Arc::clone(&self.backups).try_acquire_owned().ok()
    }

    /// Makes `file` the current snapshot, in one write with `batch`. Without `sync` a newer current
    /// snapshot is kept.
    pub(crate) fn adopt(
        &self,
        file: &SnapshotFile,
        mut batch: WriteBatch,
        sync: bool,
    ) -> Result<(), EngineError> {
        let mut current = self.current.lock();
        let last = |file: &SnapshotFile| file.meta().last_log_id;
        let newer = sync || current.as_ref().is_none_or(|current| last(current) <= last(file));
        if newer {
            batch.put(Table::Meta, meta::SNAPSHOT, file.name());
        }
        self.engine.write(batch)?;
        if sync {
            self.engine.sync()?;
        }
        if newer {
            *current = Some(file.clone());
        }
        if let Err(error) = self.delete_others(current.as_ref(), false) {
            let error = hydrascale_runtime::chain(&error);
            tracing::warn!(error, "cannot delete old snapshots");
        }
        Ok(())
    }

    /// Returns `file` if it is in this directory, else a copy in this directory.
    pub(crate) fn import_file(&self, file: &SnapshotFile) -> Result<SnapshotFile, SnapshotError> {
        if file.path().parent() == Some(self.dir.as_path()) {
            return Ok(file.clone());
        }
        let temp = TempFile::new(&self.dir, "recv");
        let mut source = File::open(file.path()).map_err(SnapshotError::io("open the snapshot"))?;
        let mut out = temp.writer()?;
        std::io::copy(&mut source, &mut out).map_err(SnapshotError::io("copy the snapshot"))?;
        temp.publish(out, self, file.meta().clone())
    }

    /// Returns the id of this replica's cluster; empty if it has none yet.
    pub(crate) fn cluster_id(&self) -> Result<String, EngineError> {
        let id = self.engine.value(Table::Meta, meta::CLUSTER_ID)?;
        Ok(id.map(|id| String::from_utf8_lossy(&id).into_owned()).unwrap_or_default())
    }

    /// Returns the path of the file with this name.
    pub(crate) fn path_of(&self, name: &str) -> PathBuf {
        self.dir.join(Path::new(name).file_name().unwrap_or_default())
    }

    /// Returns the database.
    pub(crate) fn engine(&self) -> &dyn Engine {
        &*self.engine
    }

    pub(super) fn dir(&self) -> &Path {
        &self.dir
    }

    pub(super) fn disk_is_low(&self) -> bool {
        disk::free_space(&self.dir).is_ok_and(|space| space.is_low())
    }

    /// Deletes all but the newest [`KEPT`] snapshots. With `all` it also deletes unfinished files
    /// and snapshots newer than the current one, which is only allowed while no build or transfer
    /// runs.
    fn delete_others(
        &self,
        current: Option<&SnapshotFile>,
        all: bool,
    ) -> Result<(), SnapshotError> {
        let list = SnapshotError::io("list the snapshot directory");
        let current = current.map(SnapshotFile::name);
        let mut older = Vec::new();
        for entry in fs::read_dir(&self.dir).map_err(list)? {
            let entry = entry.map_err(SnapshotError::io("list the snapshot directory"))?;
            let name = entry.file_name().to_string_lossy().into_owned();
            // File names sort by position in the log.
            let is_older = current.as_ref().is_some_and(|current| name < *current);
            if name.ends_with(SUFFIX) && is_older {
                older.push(name);
            } else if all && current.as_ref() != Some(&name) {
                self.delete(&name)?;
            }
        }
        older.sort_unstable();
        let drop = older.len().saturating_sub(KEPT - 1);
        older.iter().take(drop).try_for_each(|name| self.delete(name))
    }

    fn delete(&self, name: &str) -> Result<(), SnapshotError> {
        fs::remove_file(self.path_of(name)).map_err(SnapshotError::io("delete an old snapshot"))
    }
}

/// File that is being written. It is deleted on drop unless it was published.
pub(super) struct TempFile {
    path: PathBuf,
    published: bool,
}

impl TempFile {
    /// Chooses an unused name. The file is not created yet.
    pub(super) fn new(dir: &Path, kind: &str) -> Self {
        static NEXT: AtomicU64 = AtomicU64::new(0);
        let number = NEXT.fetch_add(1, Ordering::Relaxed);
        let path = dir.join(format!("{kind}-{}-{number}", std::process::id()));
        Self { path, published: false }
    }

    /// Returns the file's path.
    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    /// Creates the file.
    pub(super) fn writer(&self) -> Result<BufWriter<File>, SnapshotError> {
        let file = File::create(&self.path).map_err(SnapshotError::io("create the snapshot"))?;
        Ok(BufWriter::with_capacity(WRITE_BYTES, file))
    }

    /// Makes the content durable and renames the file to its final name.
    pub(super) fn publish(
        mut self,
        mut out: BufWriter<File>,
        store: &SnapshotStore,
        meta: SnapshotMeta,
    ) -> Result<SnapshotFile, SnapshotError> {
        out.flush().map_err(SnapshotError::io("write the snapshot"))?;
        out.get_ref().sync_all().map_err(SnapshotError::io("sync the snapshot"))?;
        let path = store.dir.join(file_name(meta.last_log_id));
        fs::rename(&self.path, &path).map_err(SnapshotError::io("rename the snapshot"))?;
        self.published = true;
        let dir = File::open(&store.dir).and_then(|dir| dir.sync_all());
        dir.map_err(SnapshotError::io("sync the snapshot directory"))?;
        Ok(SnapshotFile::new(path, meta))
    }
}

impl Drop for TempFile {
    fn drop(&mut self) {
        if !self.published {
            // The next start deletes the file if this fails.
            let _ = fs::remove_file(&self.path);
        }
    }
}

/// Returns the name of a snapshot file. The index comes first, so that names sort by position in
/// the log.
fn file_name(last: Option<LogId>) -> String {
    let (index, term, replica) = last.map_or((0, 0, 0), |id| {
        (id.index(), id.committed_leader_id().term, id.committed_leader_id().node_id)
    });
    format!("{index:020}-{term}-{replica}{SUFFIX}")
}

const SUFFIX: &str = ".snap";
/// Number of snapshots kept: the current one, and its predecessor, which may still be in transfer
/// to another replica.
const KEPT: usize = 2;
/// Maximum number of concurrent backups: the scheduled one, and one that an operator requests. Each
/// keeps old rows on the disk.
const BACKUPS_MAX: usize = 2;
const WRITE_BYTES: usize = 256 << 10;
