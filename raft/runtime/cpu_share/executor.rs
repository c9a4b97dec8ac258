//! Polls the futures of one tailnet on borrowed threads.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::task::{Context, Poll, Wake, Waker};
use std::time::{Duration, Instant};

use futures::FutureExt;
use futures::future::{BoxFuture, RemoteHandle};
use parking_lot::Mutex;
use tracing::Instrument;

use super::{Account, Blocking, CONTENTION, CURRENT, DISPATCHER, NORMAL_PRIORITY, run_fairly};
use crate::pool::has_low_priority;

/// Time after which a thread beyond its share offers the processor to other threads. It is short
/// against a request, and long against a context switch.
const SLICE: Duration = Duration::from_micros(250);

/// Futures that an executor polls.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    Tasks,
    Requests,
}

pub(super) struct Executor {
    kind: Kind,
    pub(super) account: Account,
    blocking: Arc<Blocking>,
    threads_max: usize,
    queue: Mutex<Queue>,
}

#[derive(Default)]
struct Queue {
    /// Tasks that were woken; each is here at most once.
    ready: VecDeque<Weak<Task>>,
    threads: usize,
}

impl Executor {
    pub(super) fn new(kind: Kind, blocking: Arc<Blocking>, threads_max: usize) -> Arc<Self> {
        let account = Account::default();
        Arc::new(Self { kind, account, blocking, threads_max, queue: Mutex::default() })
    }

    pub(super) fn start<T: Send + 'static>(
        self: &Arc<Self>,
        work: BoxFuture<'static, T>,
    ) -> Running<T> {
        let (remote, result) = work.in_current_span().remote_handle();
        let task = Arc::new(Task {
            future: Mutex::new(Some(remote.boxed())),
            is_queued: AtomicBool::new(false),
            is_cancelled: AtomicBool::new(false),
            executor: Arc::clone(self),
        });
        task.wake_by_ref();
        Running { task, result }
    }

    fn push(self: &Arc<Self>, task: Weak<Task>) {
        let mut queue = self.queue.lock();
        let ready = &mut queue.ready;
        if ready.len() == ready.capacity() {
            // Cancelled tasks would pile up while all threads are stuck.
            ready.retain(|task| task.strong_count() > 0);
            ready.reserve(ready.len());
        }
        ready.push_back(task);
        if queue.threads == self.threads_max {
            return;
        }
        queue.threads += 1;
        drop(queue);
        let this = Arc::clone(self);
        let woken_at = Instant::now();
        if has_low_priority() {
            self.blocking.runtime.spawn(async move { this.add_thread(woken_at) });
        } else {
            this.add_thread(woken_at);
        }
    }

    fn add_thread(self: Arc<Self>, woken_at: Instant) {
        // A request must not wait behind the timers of all tailnets, nor a task behind a busy tailnet.
        if self.kind == Kind::Requests || self.account.is_overdrawn() {
            drop(NORMAL_PRIORITY.spawn(move || self.work(woken_at)));
        } else {
            DISPATCHER.submit(move || self.work(woken_at));
        }
    }

    fn work(&self, woken_at: Instant) {
        let is_busy = || self.account.is_overdrawn() || self.blocking.account.is_overdrawn();
        if self.kind == Kind::Requests && !is_busy() {
            CONTENTION.note_wait(woken_at.elapsed(), Instant::now());
        }
        CURRENT.set(Some(Arc::clone(&self.blocking)));
        while self.keeps_thread() {
            run_fairly(&self.account, 1, || self.work_for_slice());
        }
        CURRENT.set(None);
    }

    /// Returns false if no task is left. The calling thread then no longer counts.
    fn keeps_thread(&self) -> bool {
        let mut queue = self.queue.lock();
        if queue.ready.is_empty() {
            queue.threads -= 1;
        }
        !queue.ready.is_empty()
    }

    fn work_for_slice(&self) {
        let start = Instant::now();
        while start.elapsed() < SLICE {
            let Some(next) = self.queue.lock().ready.pop_front() else {
                return;
            };
            if let Some(task) = next.upgrade() {
                // Only a destructor can panic here: the panic of a poll goes to the task's owner.
                let _ = catch_unwind(AssertUnwindSafe(|| task.poll()));
            }
        }
    }
}

struct Task {
    /// `None` once the task has finished or is cancelled.
    future: Mutex<Option<BoxFuture<'static, ()>>>,
    is_queued: AtomicBool,
    is_cancelled: AtomicBool,
    executor: Arc<Executor>,
}

impl Task {
    fn poll(self: &Arc<Self>) {
        let waker = Waker::from(Arc::clone(self));
        // `block_on` provides the runtime's timers, and the budget that makes a busy task yield.
        self.executor.blocking.runtime.block_on(poll_fn(|_| {
            let mut future = self.future.lock();
            // Also a read, so that the poll sees what a dropped wake-up has announced.
            self.is_queued.swap(false, Ordering::SeqCst);
            let mut cx = Context::from_waker(&waker);
            if future.as_mut().is_some_and(|work| work.poll_unpin(&mut cx).is_ready()) {
                *future = None;
            }
            drop(future);
            // A write, so that either this thread sees the cancellation or its caller gets the lock.
            if self.is_cancelled.fetch_or(false, Ordering::SeqCst) {
                self.cancel();
            }
            Poll::Ready(())
        }));
    }

    /// Drops the future, or leaves that to the thread that polls it. Its connection and its request
    /// are thus released even while the tailnet's threads are stuck in another task.
    fn cancel(&self) {
        self.is_cancelled.swap(true, Ordering::SeqCst);
        drop(self.future.try_lock().and_then(|mut future| future.take()));
    }
}

impl Wake for Task {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        if !self.is_queued.swap(true, Ordering::SeqCst) && !self.is_cancelled.load(Ordering::SeqCst)
        {
            self.executor.push(Arc::downgrade(self));
        }
    }
}

/// Result of a task. Dropping it cancels the task.
pub(super) struct Running<T> {
    task: Arc<Task>,
    result: RemoteHandle<T>,
}

impl<T: 'static> Future for Running<T> {
    type Output = T;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<T> {
        self.result.poll_unpin(cx)
    }
}

impl<T> Drop for Running<T> {
    fn drop(&mut self) {
        self.task.cancel();
    }
}
