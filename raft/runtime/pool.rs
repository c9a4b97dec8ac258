//! Pools of threads beside the runtime's blocking pool, which consensus needs for its disk.

use std::cell::Cell;

use tokio::runtime::{Builder, Runtime};
use tokio::task::JoinHandle;

/// Maximum number of threads of a pool. Each tailnet can occupy only a few of them.
const THREADS_MAX: usize = 1024;

thread_local! {
    static HAS_LOW_PRIORITY: Cell<bool> = const { Cell::new(false) };
}

/// Threads that start on demand, and stop when they are idle. A pool must be a static.
pub struct Pool(Runtime);

impl Pool {
    /// Creates a pool whose threads have this name.
    pub fn new(name: &str) -> Self {
        Self::build(name, || ())
    }

    /// Creates a pool for work with a low priority: a thread cannot raise its priority again.
    pub(crate) fn with_low_priority(name: &str) -> Self {
        Self::build(name, lower_priority)
    }

    fn build(name: &str, on_start: fn()) -> Self {
        let built = Builder::new_current_thread()
            .thread_name(name)
            .max_blocking_threads(THREADS_MAX)
            .on_thread_start(on_start)
            .build();
        Self(built.expect("a runtime without drivers needs no resources"))
    }

    /// Runs `work` on a thread of the pool.
    pub fn spawn<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> JoinHandle<T> {
        self.0.spawn_blocking(work)
    }
}

/// Returns true if this thread has a low priority. Any thread that it starts would inherit that.
pub(crate) fn has_low_priority() -> bool {
    HAS_LOW_PRIORITY.get()
}

/// Sets the nice value of this thread to 15. Beside a normal thread, it then gets 3 % of a processor.
fn lower_priority() {
    HAS_LOW_PRIORITY.set(true);
    // On other systems, this would apply to the whole process.
    #[cfg(target_os = "linux")]
    let _ = rustix::process::setpriority_process(None, 15);
}
