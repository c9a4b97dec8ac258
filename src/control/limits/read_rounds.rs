//! Common start times for the linearizable reads of many map requests.
//!
//! Reads that start together share one round of messages between the replicas. In a storm they
//! arrive one by one, and nearly each would cost a round.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::{Instant, sleep_until};

/// Longest delay of a read.
const PERIOD: Duration = Duration::from_millis(25);
/// Number of reads per period that start at once: the first requests of one client.
const IMMEDIATE_READS_MAX: u32 = 2;

/// End of the current period, and the number of reads in it.
pub(crate) struct ReadRounds(Mutex<(Instant, u32)>);

impl ReadRounds {
    pub(crate) fn new() -> Self {
        Self(Mutex::new((Instant::now(), 0)))
    }

    /// Waits until a read may start.
    pub(crate) async fn wait(&self) {
        if let Some(start) = self.delayed_start(Instant::now()) {
            sleep_until(start).await;
        }
    }

    fn delayed_start(&self, now: Instant) -> Option<Instant> {
        let (end, reads) = &mut *self.0.lock();
        if now >= *end {
            (*end, *reads) = (now + PERIOD, 0);
        }
        *reads = reads.saturating_add(1);
        (*reads > IMMEDIATE_READS_MAX).then_some(*end)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_frequent_reads_wait_and_they_start_together() {
        let rounds = ReadRounds::new();
        let start = Instant::now();
        let starts =
            [0, 1, 2, 20, 30].map(|ms| rounds.delayed_start(start + Duration::from_millis(ms)));
        let end = Some(start + PERIOD);
        assert_eq!(starts, [None, None, end, end, None]);
    }
}
