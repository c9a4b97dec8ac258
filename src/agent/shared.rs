//! What the collector and the sender have in common.

use std::panic::resume_unwind;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use hydrascale_runtime::blocking::spawn_blocking;
use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::checkpoint::Logging;
use crate::metrics::{Metrics, Problem};
use crate::spool::Spool;

pub(crate) struct Shared {
    spool: Arc<Mutex<Spool>>,
    /// Wakes the sender.
    pub(crate) spooled: Notify,
    pub(crate) logging: Mutex<Logging>,
    /// True from a refusal for a limit until the next confirmed upload.
    pub(crate) is_throttled: AtomicBool,
    pub(crate) metrics: Metrics,
    pub(crate) client_problem: Problem,
    pub(crate) disk_problem: Problem,
    pub(crate) upload_problem: Problem,
}

impl Shared {
    pub(crate) fn new(spool: Spool, logging: Logging, metrics: Metrics) -> Self {
        Self {
            spool: Arc::new(Mutex::new(spool)),
            spooled: Notify::new(),
            logging: Mutex::new(logging),
            is_throttled: AtomicBool::new(false),
            metrics,
            client_problem: Problem::default(),
            disk_problem: Problem::default(),
            upload_problem: Problem::default(),
        }
    }

    pub(crate) fn logging(&self) -> Logging {
        *self.logging.lock()
    }

    /// Returns the reason why the agent is not healthy.
    pub(crate) fn problem(&self) -> Option<String> {
        let problems = [&self.client_problem, &self.disk_problem, &self.upload_problem];
        problems.into_iter().find_map(Problem::get)
    }

    pub(crate) async fn with_spool<T: Send + 'static>(
        &self,
        work: impl FnOnce(&mut Spool) -> T + Send + 'static,
    ) -> T {
        let spool = Arc::clone(&self.spool);
        blocking(move || work(&mut spool.lock())).await
    }
}

/// Runs `work` on a thread where it may block, and passes a panic on.
pub(crate) async fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> T {
    spawn_blocking(work).await.unwrap_or_else(|error| resume_unwind(error.into_panic()))
}
