//! Threads that serve admitted clients.
//!
//! A packet that arrives alone costs a wake-up and three system calls, several times as much as its
//! encryption. A thread that runs out of work again and again therefore pauses briefly, and then
//! handles the packets of that time together. It needs a runtime of its own, because the pause
//! would delay all other tasks.

use std::cell::Cell;
use std::io;
use std::num::NonZeroUsize;
use std::thread;
use std::time::{Duration, Instant};

use tokio::runtime::{Builder, Handle, Runtime};

use super::limits::{CORES_PER_THREAD, POLL_INTERVAL_MIN};

thread_local! {
    /// Time at which this thread last started to wait for sockets.
    static LAST_POLL: Cell<Option<Instant>> = const { Cell::new(None) };
}

/// Owner of the threads. Dropping it ends them and their tasks, without waiting.
pub(crate) struct ForwardingThreads(Option<Runtime>);

impl ForwardingThreads {
    /// Starts the threads, and returns them with the handle for their tasks and sockets.
    ///
    /// # Errors
    /// The process has no file descriptors left.
    pub(crate) fn start() -> io::Result<(Self, Handle)> {
        let cores = thread::available_parallelism().map_or(1, NonZeroUsize::get);
        let runtime = Builder::new_multi_thread()
            .worker_threads(cores.div_ceil(CORES_PER_THREAD))
            .thread_name("relay")
            .on_thread_park(pause_if_busy)
            .enable_all()
            .build()?;
        let handle = runtime.handle().clone();
        Ok((Self(Some(runtime)), handle))
    }
}

impl Drop for ForwardingThreads {
    fn drop(&mut self) {
        if let Some(runtime) = self.0.take() {
            runtime.shutdown_background();
        }
    }
}

/// Runs when the thread has no task left, before it waits for sockets.
fn pause_if_busy() {
    if let Some(pause) = LAST_POLL.get().and_then(|last| pause_after(last.elapsed())) {
        thread::sleep(pause);
    }
    LAST_POLL.set(Some(Instant::now()));
}

/// Returns the pause of a thread that has waited and worked for `elapsed` since its last poll.
fn pause_after(elapsed: Duration) -> Option<Duration> {
    POLL_INTERVAL_MIN.checked_sub(elapsed)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_thread_with_frequent_work_pauses() {
        let fifth = POLL_INTERVAL_MIN / 5;
        assert_eq!(pause_after(fifth), Some(4 * fifth));
        assert_eq!(pause_after(Duration::from_millis(1)), None);
    }

    #[tokio::test]
    async fn dropping_the_threads_inside_a_runtime_ends_their_tasks() {
        let (threads, handle) = ForwardingThreads::start().unwrap();
        let task = handle.spawn(std::future::pending::<()>());
        drop(threads);
        assert!(task.await.unwrap_err().is_cancelled());
    }
}
