//! Threads of a tailnet. Its code runs on them and not on the runtime's workers, so that it can
//! compute for any time without delaying consensus or another tailnet.
//!
//! A tailnet borrows a bounded number of threads while it has work, and has none while it is idle.
//! Timers and sockets stay with the runtime.

mod account;
mod contention;
mod dispatcher;
mod executor;
#[cfg(test)]
mod tests;

use std::cell::RefCell;
use std::future::pending;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, LazyLock};
use std::thread::{self, available_parallelism};
use std::time::{Duration, Instant};

use futures::future::Either;
use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::sync::Semaphore;
use tokio::task::JoinHandle;

pub use self::account::Account;
use self::account::thread_time;
use self::contention::{Contention, pause_weight};
use self::dispatcher::Dispatcher;
use self::executor::{Executor, Kind};
use crate::blocking::spawn_shared;
use crate::pool::Pool;
use crate::tasks::joined;

/// Lowest limit on the blocking threads of a tailnet's tasks: one each for its policy, its deltas, its
/// full maps and a job. Its requests have the same number again.
const BLOCKING_THREADS_MIN: usize = 4;
/// Time after which other tailnets stop waiting for a thread. It exceeds a time slice of the kernel.
const SLOW_AFTER: Duration = Duration::from_millis(5);

/// Number of times that a tailnet beyond its share has paused for others, in this process.
pub static CPU_PAUSES: AtomicU64 = AtomicU64::new(0);

static PROCESSORS: LazyLock<usize> =
    LazyLock::new(|| available_parallelism().map_or(1, usize::from));
static CONTENTION: Contention = Contention::new();
static NORMAL_PRIORITY: LazyLock<Pool> = LazyLock::new(|| Pool::new("tailnet"));
static DISPATCHER: LazyLock<Arc<Dispatcher>> =
    LazyLock::new(|| Dispatcher::new(2 * *PROCESSORS, SLOW_AFTER));
static LOW_PRIORITY: LazyLock<Pool> = LazyLock::new(|| Pool::with_low_priority("low-priority"));

thread_local! {
    /// Blocking threads of the tailnet whose tasks this thread polls.
    static CURRENT: RefCell<Option<Arc<Blocking>>> = const { RefCell::new(None) };
}

/// Share of a tailnet in the processors. The default has no limit, and uses the runtime's threads.
/// Clones have the same share.
#[derive(Clone, Default)]
pub struct CpuShare(Option<Arc<Threads>>);

struct Threads {
    tasks: Arc<Executor>,
    /// Separate, so that a slow request does not delay a revocation on its way to the nodes.
    requests: Arc<Executor>,
    blocking: Arc<Blocking>,
}

impl CpuShare {
    /// Creates a share with threads of its own. On a runtime with one thread, as in a simulation,
    /// it returns the default.
    pub fn limited() -> Self {
        let runtime = Handle::try_current()
            .ok()
            .filter(|runtime| runtime.runtime_flavor() == RuntimeFlavor::MultiThread);
        Self(runtime.map(|runtime| {
            let account = Arc::new(Account::default());
            let new_blocking = |kind| {
                Arc::new(Blocking {
                    kind,
                    runtime: runtime.clone(),
                    permits: Semaphore::new(Blocking::threads_max()),
                    account: Arc::clone(&account),
                })
            };
            let blocking = new_blocking(Kind::Tasks);
            let threads_max = PROCESSORS.div_ceil(2);
            Arc::new(Threads {
                tasks: Executor::new(Kind::Tasks, Arc::clone(&blocking), threads_max),
                requests: Executor::new(Kind::Requests, new_blocking(Kind::Requests), threads_max),
                blocking,
            })
        }))
    }

    /// Returns true if the share has threads of its own.
    pub const fn is_limited(&self) -> bool {
        self.0.is_some()
    }

    /// Runs a background task, or the request of a node. Dropping the result cancels `work`, and a
    /// panic is resumed in the caller.
    pub fn run<F>(&self, work: F) -> impl Future<Output = F::Output> + use<F>
    where
        F: Future<Output: Send> + Send + 'static,
    {
        match &self.0 {
            None => Either::Left(work),
            Some(threads) => Either::Right(threads.tasks.start(Box::pin(work))),
        }
    }

    /// Like [`Self::run`], for a request to the tailnet's API or pages.
    pub fn run_request<F>(&self, work: F) -> impl Future<Output = F::Output> + use<F>
    where
        F: Future<Output: Send> + Send + 'static,
    {
        match &self.0 {
            None => Either::Left(work),
            Some(threads) => Either::Right(threads.requests.start(Box::pin(work))),
        }
    }

    /// Runs blocking work. Beyond the share it has a low priority, so that it uses only processors
    /// that others do not need.
    pub fn spawn<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> JoinHandle<T> {
        match &self.0 {
            None => spawn_shared(work),
            Some(threads) => Arc::clone(&threads.blocking).spawn(Box::new(work)),
        }
    }

    /// Returns the number of processors that the tailnet has recently used; zero without a limit.
    pub fn load(&self) -> f64 {
        self.0.as_deref().map_or(0.0, |Threads { tasks, requests, blocking }| {
            tasks.account.load() + requests.account.load() + blocking.account.load()
        })
    }
}

/// Returns true in a future that runs on the threads of a tailnet.
pub fn is_on_own_threads() -> bool {
    CURRENT.with_borrow(Option::is_some)
}

/// Returns true if a request of a tailnet within its share has waited for a processor in the last
/// `period`.
pub fn was_contended(period: Duration) -> bool {
    CONTENTION.occurred_within(period, Instant::now())
}

/// Runs and charges `work`. If the account was overdrawn, the thread then makes way for others.
/// `weight` multiplies its pause.
fn run_fairly<T>(account: &Account, weight: u32, work: impl FnOnce() -> T) -> T {
    if !account.is_overdrawn() {
        return account.measure(work);
    }
    let before = thread_time();
    let result = account.measure(work);
    match CONTENTION.pause_after(thread_time().saturating_sub(before) * weight, Instant::now()) {
        Some(pause) => {
            CPU_PAUSES.fetch_add(1, Ordering::Relaxed);
            thread::sleep(pause);
        }
        None => thread::yield_now(),
    }
    result
}

/// Blocking threads of a tailnet.
pub(crate) struct Blocking {
    kind: Kind,
    runtime: Handle,
    permits: Semaphore,
    /// Shared by the tasks and the requests of the tailnet.
    account: Arc<Account>,
}

impl Blocking {
    fn threads_max() -> usize {
        BLOCKING_THREADS_MIN.max(*PROCESSORS)
    }

    /// Returns the threads of the tailnet to which the running future belongs.
    pub(crate) fn current() -> Option<Arc<Self>> {
        CURRENT.with_borrow(Clone::clone)
    }

    pub(crate) fn spawn<T: Send + 'static>(
        self: Arc<Self>,
        work: Box<dyn FnOnce() -> T + Send>,
    ) -> JoinHandle<T> {
        let runtime = self.runtime.clone();
        runtime.spawn(async move {
            let _permit = self.permits.acquire().await;
            let this = Arc::clone(&self);
            let job = move || {
                let _entered = this.runtime.enter();
                let threads = Self::threads_max() - this.permits.available_permits();
                run_fairly(&this.account, pause_weight(threads, *PROCESSORS), work)
            };
            let pool = match self.kind {
                _ if self.account.is_overdrawn() => &LOW_PRIORITY,
                Kind::Requests => &NORMAL_PRIORITY,
                Kind::Tasks => return DISPATCHER.run(job).await,
            };
            match joined(pool.spawn(job).await) {
                Some(result) => result,
                // The runtime is shutting down, and drops this task too.
                None => pending().await,
            }
        })
    }
}
