//! Runtimes beside the main one, which keeps the listeners, the health checks and background work.

use std::io;
use std::time::Duration;

use hydrascale_runtime::blocking::processors;
use tokio::runtime::{Builder, Handle, Runtime};
use tokio::task::spawn_blocking;

/// Maximum number of workers for the local socket, which serves a few operators or scripts.
const LOCAL_WORKERS_MAX: usize = 4;
/// Time after which a shutdown abandons the threads of a runtime that still compute.
const STOP_TIMEOUT: Duration = Duration::from_secs(1);

/// Owner of the runtimes. Each has its own workers and blocking threads. Dropping the owner stops
/// their tasks without waiting.
pub(super) struct Runtimes {
    /// Runs the Noise sessions, and the tasks and requests of the first tailnet.
    pub(super) clients: Handle,
    /// Runs the commands of the local socket.
    pub(super) local: Handle,
    owned: [Owned; 2],
}

impl Runtimes {
    /// Starts the workers.
    ///
    /// # Errors
    /// The process has no file descriptors left.
    pub(super) fn start() -> io::Result<Self> {
        let (clients_owner, clients) = Owned::start("clients", processors())?;
        let (local_owner, local) =
            Owned::start("local-socket", processors().min(LOCAL_WORKERS_MAX))?;
        Ok(Self { clients, local, owned: [clients_owner, local_owner] })
    }

    /// Drops all tasks. They use sockets and timers of the main runtime, so they must stop before it.
    pub(super) async fn stop(self) {
        for mut owned in self.owned {
            let stopping = spawn_blocking(move || owned.stop(STOP_TIMEOUT));
            let _ = stopping.await;
        }
    }
}

/// Starts the runtime of consensus and of the proposals. A write passes through a dozen tasks, one
/// after the other, and each of them would wake a second worker for nothing.
///
/// # Errors
/// The process has no file descriptors left.
pub(super) fn start_consensus() -> io::Result<(Owned, Handle)> {
    Owned::start("consensus", 1)
}

/// Runtime that may be dropped in a task.
pub(super) struct Owned(Option<Runtime>);

impl Owned {
    fn start(name: &str, workers: usize) -> io::Result<(Self, Handle)> {
        let runtime = Builder::new_multi_thread()
            .worker_threads(workers)
            .thread_name(name)
            .enable_all()
            .build()?;
        let handle = runtime.handle().clone();
        Ok((Self(Some(runtime)), handle))
    }

    fn stop(&mut self, timeout: Duration) {
        if let Some(runtime) = self.0.take() {
            runtime.shutdown_timeout(timeout);
        }
    }
}

impl Drop for Owned {
    fn drop(&mut self) {
        self.stop(Duration::ZERO);
    }
}
