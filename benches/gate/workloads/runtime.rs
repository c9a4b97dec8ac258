//! Runtimes on which a workload executes the same instructions in every run. They have one thread
//! for tasks, one for blocking work, and a clock that only advances while both are idle.

use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use parking_lot::{Condvar, Mutex};
use tokio::runtime::{Builder, Runtime};
use tokio::task::LocalSet;

/// Runs a workload that does not wait for blocking work.
pub(super) fn run<T: 'static>(work: impl Future<Output = Result<T>> + 'static) -> Result<T> {
    run_as_task(&builder().build()?, work)
}

/// Runs a workload so that blocking work starts only when all tasks wait, and tasks continue only
/// when all blocking work is done. Otherwise the number of polls would depend on the threads' speed.
pub(super) fn run_in_turns<T: 'static>(
    work: impl Future<Output = Result<T>> + 'static,
) -> Result<T> {
    let turn = Arc::new(Turn::default());
    let hook = |action: fn(&Turn)| {
        let turn = Arc::clone(&turn);
        move || action(&turn)
    };
    let runtime = builder()
        // The blocking thread has no hooks for being idle, so it ends instead.
        .thread_keep_alive(Duration::ZERO)
        .on_thread_start(hook(Turn::acquire))
        .on_thread_stop(hook(Turn::release))
        .on_thread_park(hook(Turn::release))
        .on_thread_unpark(hook(Turn::acquire))
        .build()?;
    turn.acquire();
    let result = run_as_task(&runtime, work);
    turn.release();
    result
}

fn builder() -> Builder {
    let mut builder = Builder::new_current_thread();
    builder.enable_all().start_paused(true).max_blocking_threads(1);
    builder
}

/// Runs the workload as a task, because only the instructions of tasks are counted.
fn run_as_task<T: 'static>(
    runtime: &Runtime,
    work: impl Future<Output = Result<T>> + 'static,
) -> Result<T> {
    let tasks = LocalSet::new();
    tasks.block_on(runtime, tasks.spawn_local(work))?
}

/// Lock without a guard, because separate hooks acquire and release it.
#[derive(Default)]
struct Turn {
    is_taken: Mutex<bool>,
    released: Condvar,
}

impl Turn {
    fn acquire(&self) {
        let mut is_taken = self.is_taken.lock();
        self.released.wait_while(&mut is_taken, |taken| *taken);
        *is_taken = true;
    }

    fn release(&self) {
        *self.is_taken.lock() = false;
        self.released.notify_one();
    }
}
