//! Runs many short jobs on a few threads, and replaces a thread whose job takes long.
//!
//! Timers and changes of the cluster wake all tailnets at once. A pool alone would start a thread for
//! each of them, and the next such burst would keep those threads alive.

use std::collections::{BTreeMap, VecDeque};
use std::mem::replace;
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use futures::FutureExt;
use futures::future::RemoteHandle;
use parking_lot::Mutex;

use super::NORMAL_PRIORITY;

/// Interval at which slow workers are replaced while jobs wait.
const CHECK_INTERVAL: Duration = Duration::from_millis(1);

type Job = Box<dyn FnOnce() + Send>;

pub(super) struct Dispatcher {
    workers_max: usize,
    /// Time in one job after which a thread no longer counts as a worker.
    slow_after: Duration,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    waiting: VecDeque<Job>,
    /// Start of each worker's job; `None` until its thread runs.
    workers: BTreeMap<u64, Option<Instant>>,
    last_id: u64,
    is_watched: bool,
}

impl Dispatcher {
    pub(super) fn new(workers_max: usize, slow_after: Duration) -> Arc<Self> {
        Arc::new(Self { workers_max, slow_after, state: Mutex::default() })
    }

    /// Starts jobs in the order of their arrival. Callers limit the number of their jobs.
    pub(super) fn submit(self: &Arc<Self>, job: impl FnOnce() + Send + 'static) {
        self.state.lock().waiting.push_back(Box::new(job));
        if !self.add_worker() && !replace(&mut self.state.lock().is_watched, true) {
            let this = Arc::clone(self);
            drop(NORMAL_PRIORITY.spawn(move || this.watch()));
        }
    }

    /// Like [`Self::submit`], for a job with a result. Its panic is resumed in the caller.
    pub(super) fn run<T: Send + 'static>(
        self: &Arc<Self>,
        job: impl FnOnce() -> T + Send + 'static,
    ) -> RemoteHandle<T> {
        let (remote, result) = async move { job() }.remote_handle();
        self.submit(move || {
            let _ = remote.now_or_never();
        });
        result
    }

    /// Returns false if there is no job or no room for another worker.
    fn add_worker(self: &Arc<Self>) -> bool {
        let mut state = self.state.lock();
        let now = Instant::now();
        state.workers.retain(|_, start| start.is_none_or(|at| now < at + self.slow_after));
        if state.waiting.is_empty() || state.workers.len() >= self.workers_max {
            return false;
        }
        state.last_id += 1;
        let id = state.last_id;
        state.workers.insert(id, None);
        drop(state);
        let this = Arc::clone(self);
        drop(NORMAL_PRIORITY.spawn(move || {
            while let Some(job) = this.next_job(id) {
                job();
            }
        }));
        true
    }

    /// Returns `None` if no job waits, or if the worker has been replaced.
    fn next_job(&self, id: u64) -> Option<Job> {
        let mut state = self.state.lock();
        state.workers.remove(&id)?;
        let job = state.waiting.pop_front()?;
        state.workers.insert(id, Some(Instant::now()));
        Some(job)
    }

    /// Replaces slow workers until no job waits.
    fn watch(self: &Arc<Self>) {
        loop {
            thread::sleep(CHECK_INTERVAL);
            while self.add_worker() {}
            let mut state = self.state.lock();
            if state.waiting.is_empty() {
                state.is_watched = false;
                return;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;
    use std::sync::{Barrier, mpsc};

    use super::*;

    #[test]
    fn tailnets_that_wake_together_do_not_get_a_thread_each() {
        let dispatcher = Dispatcher::new(2, Duration::from_mins(30));
        let gate = Arc::new(Mutex::new(()));
        let closed = gate.lock();
        let (sender, finished) = mpsc::channel();
        for _ in 0..300 {
            let gate = Arc::clone(&gate);
            let sender = sender.clone();
            dispatcher.submit(move || {
                let _open = gate.lock();
                sender.send(thread::current().id()).unwrap();
            });
        }
        drop(closed);
        let threads: HashSet<_> = finished.iter().take(300).collect();
        assert!(threads.len() <= 2, "{threads:?}");
    }

    #[test]
    fn more_stuck_tailnets_than_workers_do_not_starve_the_next() {
        let dispatcher = Dispatcher::new(2, Duration::from_millis(1));
        let all_started = Arc::new(Barrier::new(21));
        for _ in 0..20 {
            let barrier = Arc::clone(&all_started);
            dispatcher.submit(move || {
                barrier.wait();
            });
        }
        all_started.wait();
    }
}
