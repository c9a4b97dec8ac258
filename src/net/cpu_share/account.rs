//! Processor time that one kind of a tailnet's work has used.

use std::time::Duration;

use parking_lot::Mutex;
#[cfg(unix)]
use rustix::time::{ClockId, clock_gettime};
use tokio::time::Instant;

/// A share is this fraction of one processor.
const SHARES_PER_PROCESSOR: u32 = 10;
/// Time whose share can be used at once after a pause.
const BURST: Duration = Duration::from_secs(1);
/// Maximum time after its last work for which an account is overdrawn.
const DEBT_MAX: Duration = Duration::from_secs(3);
/// Time constant of the average load.
const LOAD_PERIOD: Duration = Duration::from_secs(10);

/// Account that earns a tenth of the time of one processor.
#[derive(Default)]
pub struct Account(Mutex<Balance>);

#[derive(Default)]
struct Balance {
    /// Time up to which the share is used.
    used_until: Option<Instant>,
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
    /// Runs `work`, and charges its processor time. Waiting for a processor costs nothing.
    pub fn measure<T>(&self, work: impl FnOnce() -> T) -> T {
        let start = Instant::now();
        self.0.lock().running.push(start);
        let _measurement = Measurement { account: self, start, used_before: thread_time() };
        work()
    }

    /// Charges processor time.
    pub fn charge(&self, used: Duration) {
        let now = Instant::now();
        let mut balance = self.0.lock();
        let from = balance.used_until.map_or(now, |until| until.max(now));
        balance.used_until = Some((from + used * SHARES_PER_PROCESSOR).min(now + BURST + DEBT_MAX));
        balance.load = Some((now, balance.load_at(now) + used.div_duration_f64(LOAD_PERIOD)));
    }

    /// Returns the time without work after which the account is within its share again.
    pub fn debt(&self) -> Duration {
        let used_until = self.0.lock().used_until;
        used_until.map_or(Duration::ZERO, |until| until - (Instant::now() + BURST))
    }

    /// Returns the number of processors that the work has recently used.
    pub fn load(&self) -> f64 {
        let balance = self.0.lock();
        balance.load_at(Instant::now()).max(balance.long_running() as f64)
    }

    pub(super) fn is_overdrawn(&self) -> bool {
        !self.debt().is_zero() || self.0.lock().long_running() > 0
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
        let running = &mut self.account.0.lock().running;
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
