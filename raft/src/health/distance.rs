//! The round trip to another replica, without queueing and retransmissions.

use std::collections::VecDeque;
use std::time::Duration;

/// Number of probes that are kept. They span 16 to 32 s.
const SAMPLES: usize = 32;

/// Variation that is normal on the shortest links.
const NOISE: Duration = Duration::from_millis(5);

/// Round trips of the last probes of one replica.
#[derive(Clone, Debug, Default)]
pub(crate) struct Distance {
    samples: VecDeque<Duration>,
}

impl Distance {
    /// Records the round trip of a probe.
    pub(crate) fn record(&mut self, round_trip: Duration) {
        self.samples.truncate(SAMPLES - 1);
        self.samples.push_front(round_trip);
    }

    /// Returns the shortest round trip. Returns `None` if most probes took more than twice as long,
    /// which indicates a busy host or link rather than a distant one.
    pub(crate) fn estimate(&self) -> Option<Duration> {
        let shortest = *self.samples.iter().min()?;
        let limit = shortest.saturating_mul(2).saturating_add(NOISE);
        let close = self.samples.iter().filter(|sample| **sample <= limit).count();
        (close > self.samples.len() / 2).then_some(shortest)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn estimate(samples_ms: &[u64]) -> Option<u128> {
        let mut distance = Distance::default();
        samples_ms.iter().for_each(|ms| distance.record(Duration::from_millis(*ms)));
        distance.estimate().map(|estimate| estimate.as_millis())
    }

    #[test]
    fn jitter_and_retransmissions_do_not_change_the_distance() {
        assert_eq!(estimate(&[95, 360, 80, 110, 84, 920]), Some(80));
    }

    #[test]
    fn the_delays_of_a_busy_host_are_not_a_distance() {
        assert_eq!(estimate(&[90, 15, 240, 60, 22, 130]), None);
    }

    #[test]
    fn a_longer_route_replaces_the_old_distance() {
        assert_eq!(estimate(&[[10; SAMPLES], [150; SAMPLES]].concat()), Some(150));
    }
}
