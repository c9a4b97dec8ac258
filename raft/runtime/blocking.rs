//! Work that must not run on the threads of the runtime.

use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::task::{JoinHandle, block_in_place};

use crate::cpu_share::Blocking;

/// Runs `work` on a thread where it may block. If the caller runs on the threads of a tailnet, the
/// work counts towards that tailnet's share.
pub fn spawn_blocking<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> JoinHandle<T> {
    match Blocking::current() {
        Some(threads) => threads.spawn(Box::new(work)),
        None => spawn_shared(work),
    }
}

/// Runs `work` in the runtime's blocking pool, or as a task in a simulation.
pub(crate) fn spawn_shared<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> JoinHandle<T> {
    #[cfg(feature = "testing")]
    if let Some(delay) = simulated::DELAY.get() {
        return tokio::spawn(async move {
            tokio::time::sleep(delay()).await;
            let result = work();
            tokio::time::sleep(delay()).await;
            result
        });
    }
    tokio::task::spawn_blocking(work)
}

/// Runs `work` on this thread. If that is a worker of a runtime with several threads, another thread
/// takes over its tasks meanwhile.
pub fn in_place<T>(work: impl FnOnce() -> T) -> T {
    match Handle::try_current().map(|runtime| runtime.runtime_flavor()) {
        Ok(RuntimeFlavor::MultiThread) => block_in_place(work),
        Ok(_) | Err(_) => work(),
    }
}

/// Returns the number of processors that this process may use.
pub fn processors() -> usize {
    #[cfg(feature = "testing")]
    if simulated::DELAY.get().is_some() {
        return simulated::PROCESSORS;
    }
    std::thread::available_parallelism().map_or(1, usize::from)
}

#[cfg(feature = "testing")]
pub use self::simulated::simulate;

#[cfg(feature = "testing")]
mod simulated {
    use std::cell::Cell;
    use std::time::Duration;

    /// Processors of a simulated host: enough for two full maps to overtake each other.
    pub(super) const PROCESSORS: usize = 4;

    thread_local! {
        pub(super) static DELAY: Cell<Option<fn() -> Duration>> = const { Cell::new(None) };
    }

    /// Makes the blocking work of this thread run as tasks on it, so that a seed determines their
    /// order. `delay` returns the time before a work starts, and the time until its result arrives.
    pub fn simulate(delay: fn() -> Duration) {
        DELAY.set(Some(delay));
    }
}
