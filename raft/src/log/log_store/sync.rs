//! Group commit: one thread syncs all pending writes at once and completes them in the order of
//! registration.

use std::sync::Arc;
use std::time::{Duration, Instant};
use std::{io, thread};

use openraft::storage::IOFlushed;
use tokio::sync::mpsc::error::TrySendError;
use tokio::sync::{mpsc, oneshot};

use crate::blocking;
use crate::counters::Counters;
use crate::fatal::{IoErrorHandler, stopped};
use crate::log::engine::Engine;
use crate::log::type_config::TypeConfig;

/// Request that completes when all earlier writes are durable.
pub(crate) enum Waiter {
    /// Callback of an append.
    Append(IOFlushed<TypeConfig>),
    /// Waiting caller: a vote, or an append that must not return early.
    Caller(oneshot::Sender<io::Result<()>>),
    /// Stops the thread after it has completed all earlier requests.
    Stop,
}

/// Queue in which writers register after their write. Requests complete in the order of
/// registration.
#[derive(Clone)]
pub(crate) struct SyncQueue {
    waiters: mpsc::Sender<Waiter>,
}

impl SyncQueue {
    /// Registers a request. Waits while the queue is full.
    pub(crate) async fn send(&self, waiter: Waiter) -> io::Result<()> {
        self.waiters.send(waiter).await.map_err(|refused| {
            answer(refused.0, Err(stopped()));
            stopped()
        })
    }

    /// Waits until everything written before the call is durable.
    ///
    /// # Cancel safety
    /// If the future is dropped, the sync still takes place.
    pub(crate) async fn wait_synced(&self) -> io::Result<()> {
        let (done, synced) = oneshot::channel();
        self.send(Waiter::Caller(done)).await?;
        synced.await.unwrap_or_else(|_| Err(stopped()))
    }
}

/// Thread that makes every fsync of the log.
pub(crate) struct SyncThread {
    queue: SyncQueue,
    thread: Option<thread::JoinHandle<()>>,
}

impl SyncThread {
    /// Starts the thread.
    pub(crate) fn spawn(
        engine: Arc<dyn Engine>,
        fatal: IoErrorHandler,
        counters: Arc<Counters>,
    ) -> io::Result<Self> {
        let (waiters, queued) = mpsc::channel(WAITERS_MAX);
        #[cfg(any(test, feature = "testing"))]
        if let Some(world) = crate::world::current() {
            tokio::spawn(simulated(world, engine, fatal, queued));
            let queue = SyncQueue { waiters };
            return Ok(Self { queue, thread: None });
        }
        let thread = thread::Builder::new()
            .name("raft-log-sync".to_owned())
            .spawn(move || run(&*engine, &fatal, &counters, queued))?;
        Ok(Self { queue: SyncQueue { waiters }, thread: Some(thread) })
    }

    /// Returns the queue of the thread.
    pub(crate) fn queue(&self) -> SyncQueue {
        self.queue.clone()
    }

    /// Completes all requests registered so far and stops the thread. Waits for its last sync.
    pub(crate) async fn stop(self) {
        let stopped = blocking::run(move || drop(self));
        if stopped.await.is_err() {
            tracing::error!("waiting for the log sync thread failed");
        }
    }

    fn end(&self) {
        // If the queue is full, the thread is about to empty it.
        while let Err(TrySendError::Full(_)) = self.queue.waiters.try_send(Waiter::Stop) {
            thread::sleep(RETRY);
        }
    }
}

impl Drop for SyncThread {
    /// Waits for the thread, so that the database is closed when its last reference is dropped.
    fn drop(&mut self) {
        self.end();
        if self.thread.take().is_some_and(|thread| thread.join().is_err()) {
            tracing::error!("log sync thread panicked");
        }
    }
}

fn run(
    engine: &dyn Engine,
    fatal: &IoErrorHandler,
    counters: &Counters,
    mut queued: mpsc::Receiver<Waiter>,
) {
    let mut waiters = Vec::new();
    let mut stopping = false;
    while !stopping && queued.blocking_recv_many(&mut waiters, WAITERS_MAX) > 0 {
        let started = Instant::now();
        let result = sync(engine, fatal);
        counters.log_syncs.add_one();
        counters.log_sync_micros.add(micros(started.elapsed()));
        for waiter in waiters.drain(..) {
            if matches!(waiter, Waiter::Append(_)) {
                counters.log_appends.add_one();
            }
            stopping = stopping || matches!(waiter, Waiter::Stop);
            answer(waiter, result.clone().map_err(io::Error::other));
        }
    }
}

/// Variant of [`run`] for the simulation, which has no threads and takes the disk's delays from a
/// seed.
#[cfg(any(test, feature = "testing"))]
async fn simulated(
    world: &'static dyn crate::world::World,
    engine: Arc<dyn Engine>,
    fatal: IoErrorHandler,
    mut queued: mpsc::Receiver<Waiter>,
) {
    let mut waiters = Vec::new();
    let mut stopping = false;
    while !stopping && queued.recv_many(&mut waiters, WAITERS_MAX).await > 0 {
        tokio::time::sleep(world.disk_delay()).await;
        let result = sync(&*engine, &fatal);
        tokio::time::sleep(world.disk_delay()).await;
        for waiter in waiters.drain(..) {
            stopping = stopping || matches!(waiter, Waiter::Stop);
            answer(waiter, result.clone().map_err(io::Error::other));
        }
    }
}

fn sync(engine: &dyn Engine, fatal: &IoErrorHandler) -> Result<(), Arc<io::Error>> {
    if fatal.has_failed() {
        return Err(Arc::new(stopped()));
    }
    engine.sync().map_err(|error| {
        fatal.report("sync the log", &error);
        Arc::new(io::Error::other(hydrascale_runtime::chain(&error)))
    })
}

fn micros(elapsed: Duration) -> u64 {
    u64::try_from(elapsed.as_micros()).unwrap_or(u64::MAX)
}

fn answer(waiter: Waiter, result: io::Result<()>) {
    match waiter {
        Waiter::Append(callback) => callback.io_completed(result),
        // Ignore callers that no longer wait.
        Waiter::Caller(done) => drop(done.send(result)),
        Waiter::Stop => {}
    }
}

/// Maximum number of registered requests; openraft keeps far fewer appends in flight.
const WAITERS_MAX: usize = 4096;
/// Delay between attempts to register in a full queue while stopping.
const RETRY: Duration = Duration::from_millis(1);
