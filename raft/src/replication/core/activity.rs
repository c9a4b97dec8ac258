//! Pace of the periodic checks, which are rare while nothing happens in the cluster.

use std::time::Duration;

use hydrascale_runtime::timers::last_tick;
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until};

use crate::timing::Timing;

/// Time of the last applied entry, change of role or sign of a failure.
pub(crate) struct Activity {
    last: watch::Sender<Instant>,
    timing: Timing,
}

impl Activity {
    /// Counts the start of the replica as activity.
    pub(crate) fn new(timing: Timing) -> Self {
        let last = watch::Sender::new(Instant::now());
        Self { last, timing }
    }

    /// Records activity now. If the replica was idle, all checks return to their own interval.
    pub(crate) fn note(&self) {
        self.last.send_if_modified(|last| {
            std::mem::replace(last, Instant::now()).elapsed() >= self.timing.idle_after()
        });
    }

    /// Returns true if there was no activity for a while.
    pub(crate) fn is_idle(&self) -> bool {
        self.last.borrow().elapsed() >= self.timing.idle_after()
    }

    /// Returns the timer of a check that runs at `interval` unless the replica is idle.
    pub(crate) fn checks(&self, interval: Duration) -> Checks<'_> {
        Checks { activity: self, interval, last: None }
    }
}

/// Timer of one periodic check.
pub(crate) struct Checks<'a> {
    activity: &'a Activity,
    interval: Duration,
    last: Option<Instant>,
}

impl Checks<'_> {
    /// Waits until the check is due; the first one is due at once.
    ///
    /// # Cancel safety
    /// A check that is due stays due.
    pub(crate) async fn tick(&mut self) {
        let mut resumed = self.activity.last.subscribe();
        while let Some(last) = self.last {
            let period = match self.activity.is_idle() {
                true => self.activity.timing.idle_check(),
                false => self.interval,
            };
            tokio::select! {
                biased;
                () = sleep_until(last_tick(last, period) + period) => break,
                _ = resumed.changed() => {}
            }
        }
        self.last = Some(Instant::now());
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::sleep;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn checks_are_rare_while_idle_and_resume_with_the_first_activity() {
        let timing = Timing::new(1);
        let activity = Activity::new(timing);
        let mut checks = activity.checks(timing.reconcile());
        let mut pause = async || {
            let start = Instant::now();
            checks.tick().await;
            start.elapsed()
        };
        assert_eq!(pause().await, Duration::ZERO);
        while !activity.is_idle() {
            assert_eq!(pause().await, timing.reconcile());
        }
        assert_eq!(pause().await, timing.idle_check());
        let resume = async {
            sleep(timing.probe()).await;
            activity.note();
        };
        assert_eq!(tokio::join!(pause(), resume).0, timing.probe());
    }
}
