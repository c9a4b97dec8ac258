//! Builds a snapshot from one view of the engine.

use std::io;
use std::sync::Arc;
use std::time::Instant;

use openraft::RaftSnapshotBuilder;
use openraft::alias::SnapshotOf;
use tokio::sync::{OwnedSemaphorePermit, oneshot};
use tokio::task::JoinHandle;

use super::format::TABLES;
use super::store::TempFile;
use super::{SnapshotError, SnapshotFile, SnapshotHeader, SnapshotStore, SnapshotWriter};
use crate::blocking;
use crate::log::engine::{KeyRange, Read, WriteBatch};
use crate::log::load::{LoadError, Position};
use crate::log::records::level_of;
use crate::log::type_config::TypeConfig;

impl SnapshotStore {
    /// Starts a build. Without `force` it is postponed while another one runs or the disk is nearly
    /// full.
    pub(crate) async fn start_build(self: &Arc<Self>, force: bool) -> Option<SnapshotBuilder> {
        let turn = self.build_turn();
        if !force && (turn.is_none() || self.disk_is_low()) {
            self.counters.snapshots_put_off.add_one();
            return None;
        }
        Some(SnapshotBuilder::start(Arc::clone(self), turn).await)
    }
}

/// Blocking task that writes a snapshot.
pub(crate) struct SnapshotBuilder {
    task: Option<JoinHandle<Result<SnapshotFile, SnapshotError>>>,
}

impl SnapshotBuilder {
    /// Starts the task. Returns once it has its view of the engine: entries applied afterwards are
    /// not in the snapshot. Position and rows come from the same view.
    async fn start(store: Arc<SnapshotStore>, turn: Option<OwnedSemaphorePermit>) -> Self {
        let (frozen, view_frozen) = oneshot::channel();
        let task = blocking::run(move || {
            let _turn = turn;
            let view = store.engine().view();
            // An error means that the caller of `start` was dropped.
            let _ = frozen.send(());
            let built = position(&*view).and_then(|position| build_at(&store, &*view, position));
            if built.is_ok() {
                store.counters.snapshots_built.add_one();
            }
            built
        });
        // An error means that the task panicked, which is reported when it is joined.
        let _ = view_frozen.await;
        Self { task: Some(task) }
    }
}

impl RaftSnapshotBuilder<TypeConfig> for SnapshotBuilder {
    type SnapshotData = SnapshotFile;

    async fn build_snapshot(&mut self) -> io::Result<SnapshotOf<TypeConfig, SnapshotFile>> {
        let task = self.task.take().ok_or(SnapshotError::Cancelled)?;
        let file = task.await.map_err(io::Error::other)??;
        Ok(file.into_raft())
    }
}

/// Writes the rows of `view` to a file and makes it the current snapshot.
pub(crate) fn build(store: &SnapshotStore, view: &dyn Read) -> Result<SnapshotFile, SnapshotError> {
    build_at(store, view, position(view)?)
}

fn build_at(
    store: &SnapshotStore,
    view: &dyn Read,
    position: Position,
) -> Result<SnapshotFile, SnapshotError> {
    let header = SnapshotHeader {
        cluster_id: store.cluster_id()?,
        position,
        taken_at_ms: 0,
        level: level_of(view)?,
    };
    let began = Instant::now();
    std::fs::create_dir_all(store.dir())
        .map_err(SnapshotError::io("create the snapshot directory"))?;
    let temp = TempFile::new(store.dir(), "tmp");
    let mut writer = SnapshotWriter::new(temp.writer()?, &header)?;
    for table in TABLES {
        for row in view.rows(table, KeyRange::all()) {
            let (key, value) = row?;
            writer.row(table, &key, &value)?;
        }
    }
    let out = writer.finish()?;
    let file = temp.publish(out, store, header.meta())?;
    store.adopt(&file, WriteBatch::new(), false)?;
    file.note("built", began);
    Ok(file)
}

/// Returns the position of `view` in the log.
pub(crate) fn position(view: &dyn Read) -> Result<Position, SnapshotError> {
    Position::read(view).map_err(|error| match error {
        LoadError::Engine(error) => SnapshotError::Engine(error),
        LoadError::Position(error) => SnapshotError::Codec(error),
        LoadError::Dedup(_) | LoadError::Records(_) | LoadError::Machine(_) => {
            SnapshotError::Corrupted("position")
        }
    })
}
