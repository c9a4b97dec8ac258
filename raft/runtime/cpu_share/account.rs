//! Time for which one kind of a tailnet's work has occupied a processor or the links.

use std::time::Duration;

use parking_lot::Mutex;
#[cfg(unix)]
use rustix::time::{ClockId, clock_gettime};
use tokio::time::Instant;

use crate::rate::TokenBucket;

/// A share is this fraction of the time of one resource.
const SHARES: u32 = 10;
/// Time whose share of a processor can be used at once after a pause.
const BURST: Duration = Duration::from_secs(1);
/// Maximum time after its last work for which the account of a processor is overdrawn.
const DEBT_MAX: Duration = Duration::from_secs(3);
/// Time constant of the average load.
const LOAD_PERIOD: Duration = Duration::from_secs(10);

/// Account that earns a tenth of the time of one resource. The default is for a processor.
pub struct Account {
    burst: Duration,
    debt_max: Duration,
    balance: Mutex<Balance>,
}

impl Default for Account {
    fn default() -> Self {
        Self::new(BURST, DEBT_MAX)
    }
}

#[derive(Default)]
struct Balance {
    share: TokenBucket,
    /// Time of the last charge, and the average load then.
    load: Option<(Instant, f64)>,
    /// Start times of the work in progress, which is not charged yet.
    running: Vec<Instant>,
}

impl Balance {
    fn load_at(&self, now: Instant) -> f64 {
        self.load.map_or(0.0, |(at, load)| load / (now - at).div_duration_f64(LOAD_PERIOD).exp())
    }

    fn long_running(&self) -> usize {
        self.running.iter().filter(|start| start.elapsed() > BURST).count()
    }
}

impl Account {
    /// Part of the resource's time that an account earns.
    pub const SHARE: f64 = 1.0 / SHARES as f64;

    /// Creates an account that can use its share of `burst` at once, and that is overdrawn for at
    /// most `debt_max` after its last work.
    pub fn new(burst: Duration, debt_max: Duration) -> Self {
        Self { burst, debt_max, balance: Mutex::default() }
    }

    /// Runs `work`, and charges its processor time. Waiting for a processor costs nothing.
    pub fn measure<T>(&self, work: impl FnOnce() -> T) -> T {
        let start = Instant::now();
        self.balance.lock().running.push(start);
        let _measurement = Measurement { account: self, start, used_before: thread_time() };
        work()
    }

    /// Charges time for which the resource was occupied.
    pub fn charge(&self, used: Duration) {
        let now = Instant::now();
        let mut balance = self.balance.lock();
        balance.share.charge_capped(used * SHARES, self.burst + self.debt_max, now);
        balance.load = Some((now, balance.load_at(now) + used.div_duration_f64(LOAD_PERIOD)));
    }

    /// Returns the time without work after which the account is within its share again.
    pub fn debt(&self) -> Duration {
        self.balance.lock().share.debt(self.burst, Instant::now())
    }

    /// Returns the number of processors that the work has recently used.
    pub fn load(&self) -> f64 {
        let balance = self.balance.lock();
        balance.load_at(Instant::now()).max(balance.long_running() as f64)
    }

    pub(super) fn is_overdrawn(&self) -> bool {
        !self.debt().is_zero() || self.balance.lock().long_running() > 0
    }
}

/// Work in progress. It is also charged if it panics.
struct Measurement<'a> {
    account: &'a Account,
    start: Instant,
    used_before: Duration,
}

impl Drop for Measurement<'_> {
    fn drop(&mut self) {
        self.account.charge(thread_time().saturating_sub(self.used_before));
        let running = &mut self.account.balance.lock().running;
        if let Some(index) = running.iter().position(|start| *start == self.start) {
            running.swap_remove(index);
        }
    }
}

/// Returns the processor time that this thread has used.
#[cfg(unix)]
pub(super) fn thread_time() -> Duration {
    Duration::try_from(clock_gettime(ClockId::ThreadCPUTime)).unwrap_or_default()
}

/// Only the command line runs on other systems, and it has no shares to enforce.
#[cfg(not(unix))]
pub(super) fn thread_time() -> Duration {
    Duration::ZERO
}
