//! Concurrency limit for work that would delay other tasks.

use std::sync::Arc;

use hydrascale_net::blocking::{processors, spawn_blocking};
use hydrascale_net::tasks::joined;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// Runs work on blocking threads, on half of the processors at most; the others remain free for the
/// rest of the replica, above all for Raft heartbeats.
#[derive(Debug)]
pub(super) struct ComputeLimit {
    permits: Arc<Semaphore>,
}

impl ComputeLimit {
    pub(super) fn new() -> Self {
        Self {
            permits: Arc::new(Semaphore::new(permit_count())),
        }
    }

    /// Runs the work when a permit is available; `None` when the replica stops. Returns the permit
    /// with the result: the next work starts when it is dropped.
    pub(super) async fn run<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Option<(T, OwnedSemaphorePermit)> {
        let permit = Arc::clone(&self.permits).acquire_owned().await.ok()?;
        // The permit lasts as long as the work, even if the caller no longer waits.
        let working = spawn_blocking(move || (work(), permit));
        joined(working.await)
    }

    /// Waits until no work is running.
    #[cfg(test)]
    pub(super) async fn wait_until_idle(&self) {
        let all = u32::try_from(permit_count()).unwrap();
        let _all_permits = self.permits.acquire_many(all).await.unwrap();
    }
}

fn permit_count() -> usize {
    (processors() / 2).max(1)
}
