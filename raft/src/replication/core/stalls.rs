//! Detects replicas that answer, but apply nothing while the others go on. Heartbeats do not show
//! that: they also pass a link that drops large packets, and need no disk.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// For each replica that is behind: its applied index, and since when it has been behind at it.
#[derive(Debug, Default)]
pub(crate) struct Stalls(BTreeMap<u64, (u64, Instant)>);

impl Stalls {
    /// Records the applied index of each replica that has answered a round of probes.
    pub(crate) fn observe(&mut self, applied: &[(u64, u64)], now: Instant) {
        let newest = applied.iter().map(|(_, index)| *index).max();
        let behind = applied.iter().filter(|(_, index)| Some(*index) < newest);
        let behind = behind.map(|(id, index)| {
            let before = self.0.get(id).filter(|(before, _)| before == index);
            (*id, before.copied().unwrap_or((*index, now)))
        });
        self.0 = behind.collect();
    }

    /// Returns the time for which a replica has been behind without applying anything.
    pub(crate) fn of(&self, replica: u64, now: Instant) -> Option<Duration> {
        let (_, since) = self.0.get(&replica)?;
        Some(now.saturating_duration_since(*since))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_replica_that_is_behind_and_applies_nothing_is_stalled() {
        let start = Instant::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        let mut stalls = Stalls::default();
        for second in 0..=20 {
            stalls.observe(&[(1, 100), (2, 50 + second), (3, 99)], at(second));
        }
        let seconds = [1, 2, 3].map(|id| stalls.of(id, at(20)).map(|it| it.as_secs()));
        assert_eq!(seconds, [None, Some(0), Some(20)]);
        stalls.observe(&[(1, 100), (3, 100)], at(21));
        assert_eq!([2, 3].map(|id| stalls.of(id, at(21))), [None; 2]);
    }
}
