//! Stops a replica, cleanly or at once.

use std::sync::Arc;
use std::time::Duration;

use hydrascale_runtime::chain;
use tokio::runtime::Handle;
use tokio::sync::Mutex;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::Fatal;
use crate::log::storage::Storage;
use crate::replication::core::Core;

/// Interval and timeout of the wait until all tasks have released the database.
const RELEASE_PAUSE: Duration = Duration::from_millis(5);
const RELEASE_TIMEOUT: Duration = Duration::from_secs(2);

/// State shared by the handles of a replica.
pub(super) struct Inner {
    pub(super) core: Arc<Core>,
    pub(super) tasks: TaskTracker,
    stops: StopTokens,
    storage: Mutex<Option<Storage>>,
}

/// Tokens for the steps of stopping.
#[derive(Clone, Debug, Default)]
pub(super) struct StopTokens {
    /// No new work starts.
    pub(super) stopping: CancellationToken,
    /// No new connections; open ones drain.
    pub(super) serving: CancellationToken,
    /// All connections are closed.
    pub(super) closing: CancellationToken,
}

impl Inner {
    pub(super) fn new(
        core: Arc<Core>,
        storage: Storage,
        tasks: TaskTracker,
        stops: StopTokens,
    ) -> Self {
        Self { core, tasks, stops, storage: Mutex::new(Some(storage)) }
    }

    /// Transfers leadership, then stops.
    pub(super) async fn shutdown(&self) {
        let mut storage = self.storage.lock().await;
        if storage.is_none() {
            return;
        }
        self.step_down().await;
        self.stops.stopping.cancel();
        self.stops.serving.cancel();
        self.stop(&mut storage, true).await;
    }

    /// Stops at once.
    pub(super) async fn abort(&self) {
        self.stops.stopping.cancel();
        self.stops.serving.cancel();
        self.stops.closing.cancel();
        let mut storage = self.storage.lock().await;
        self.stop(&mut storage, false).await;
    }

    async fn step_down(&self) {
        let alone = self.core.effective_membership().voter_ids().count() <= 1;
        let went_back = self.core.pool.incarnations().went_back();
        if alone || went_back || self.core.leader() != Some(self.core.id()) {
            return;
        }
        match self.core.move_leadership(None, &[]).await {
            Ok(leader) => tracing::info!(raft.leader = leader, "leadership transferred"),
            // The other replicas may be stopping as well.
            Err(managed) => tracing::info!(reason = %managed, "leadership not transferred"),
        }
    }

    async fn stop(&self, storage: &mut Option<Storage>, drain: bool) {
        if self.core.fatal.reported() == Some(Fatal::Removed) {
            // After a restart the replica knows of its removal without asking the cluster.
            let marked = self.core.dir.mark_removed(&self.core.identity);
            if let Err(error) = marked {
                tracing::warn!(%error, "cannot record the replica's removal in the data directory");
            }
        }
        // Waits for the end of the core and has no other result.
        let _ = self.core.raft.shutdown().await;
        self.tasks.close();
        if drain && timeout(self.core.timing.drain(), self.tasks.wait()).await.is_err() {
            tracing::debug!("connections closed before they drained");
        }
        self.stops.closing.cancel();
        self.tasks.wait().await;
        self.core.snapshots.store(None);
        let Some(storage) = storage.take() else {
            return;
        };
        let weak_engine = storage.weak_engine();
        if let Err(error) = storage.close().await {
            tracing::warn!(error = chain(&error), "store did not close cleanly");
        }
        // Tasks of consensus release the log a little later.
        let released = async {
            while weak_engine.strong_count() > 0 {
                sleep(RELEASE_PAUSE).await;
            }
        };
        if timeout(RELEASE_TIMEOUT, released).await.is_err() {
            tracing::warn!("database still in use after shutdown");
        }
    }
}

impl Drop for Inner {
    fn drop(&mut self) {
        self.stops.stopping.cancel();
        self.stops.serving.cancel();
        self.stops.closing.cancel();
        let raft = self.core.raft.clone();
        if let Ok(runtime) = Handle::try_current() {
            runtime.spawn(async move {
                let _ = raft.shutdown().await;
            });
        }
    }
}
