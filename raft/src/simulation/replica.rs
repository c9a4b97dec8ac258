//! A simulated replica: its disk, its clock, and its process while it runs.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use tokio::sync::{mpsc, oneshot};

use super::disk::Disk;
use super::machine::Lists;
use super::network::{PORT, host_name};
use crate::Replica;
use crate::log::engine::sim::SimEngine;
use crate::log::type_config::Member;
use crate::world::millis;

/// Id of every simulated cluster.
pub(super) const CLUSTER: &str = "simulation";

/// Disk of a replica, and its process if it is running.
pub(super) struct SimulatedReplica {
    pub(super) disk: Arc<SimEngine>,
    pub(super) folder: PathBuf,
    /// Number of crashes.
    pub(super) crashes: u64,
    /// True if its host runs a process, or is about to.
    pub(super) is_up: bool,
    /// Number of requested starts.
    pub(super) requested_starts: u64,
    /// Number of the last start that its host has begun.
    pub(super) last_start: u64,
    /// Offset of its clock.
    pub(super) clock_ahead: Duration,
    pub(super) running: Option<Running>,
}

impl SimulatedReplica {
    /// Creates a replica with an empty disk that is not running.
    pub(super) fn new(folder: PathBuf) -> Self {
        Self {
            disk: Arc::default(),
            folder,
            crashes: 0,
            is_up: false,
            requested_starts: 0,
            last_start: 0,
            clock_ahead: millis(0..500),
            running: None,
        }
    }

    /// Returns the start that its host must run, if any; processes of earlier starts are ignored.
    pub(super) fn start(&self) -> Option<u64> {
        (self.is_up && self.last_start == self.requested_starts).then_some(self.last_start)
    }
}

/// A running process.
#[derive(Clone)]
pub(super) struct Running {
    pub(super) replica: Replica,
    pub(super) machine: Arc<Lists>,
    pub(super) disk: Arc<Disk>,
    pub(super) work: mpsc::Sender<Work>,
}

/// A function that a process runs on request, on its own clock.
pub(super) type Work = Box<dyn FnOnce(Running) -> BoxFuture<'static, ()> + Send>;

impl Running {
    /// Runs a function on the process's own clock; returns `None` if the process crashes before the
    /// end.
    pub(super) async fn ask<T, F>(&self, what: impl FnOnce(Self) -> F + Send + 'static) -> Option<T>
    where
        T: Send + 'static,
        F: Future<Output = T> + Send + 'static,
    {
        let (answer, answered) = oneshot::channel();
        let work: Work = Box::new(move |running| {
            Box::pin(async move {
                // The caller may have ended.
                let _ = answer.send(what(running).await);
            })
        });
        self.work.send(work).await.ok()?;
        answered.await.ok()
    }
}

/// Returns the name and address of a replica.
pub(super) fn member(id: u64) -> Member {
    Member {
        name: host_name(id),
        addr: format!("r{id}:{PORT}"),
    }
}
