//! Decides when a healthy leader moves to the preferred zone, or to a voter that makes writes faster.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use super::probation::Probation;
use super::{Evidence, View};

/// Smallest gain per write that is worth a transfer. It exceeds the error of short distances.
const GAIN_MIN: Duration = Duration::from_millis(10);

/// Smallest gain as a percentage of the write time. On a link with jitter, a probe waits for the
/// messages before it, so the busy links of whichever voter leads look a little longer.
const GAIN_PERCENT_MIN: u32 = 8;

/// Comparisons in which another voter must be the better place. Each has new probes.
const SETTLING_COMPARISONS: u32 = 4;

/// Input of one comparison of the leader with the other voters.
#[derive(Debug, Default)]
pub(crate) struct Comparison {
    pub(crate) view: View,
    /// Members in the preferred zone.
    pub(crate) preferred: BTreeSet<u64>,
    /// Members that would give up leadership again, for a reason that their reports do not show.
    pub(crate) excluded: BTreeSet<u64>,
    /// Margin of [`View::successor`].
    pub(crate) slow: Duration,
    /// Time that the leader has waited for the processor. Its round trips include such waits.
    pub(crate) scheduling_delay: Duration,
    /// True if bulk data fills a link of the leader. It delays every probe, which looks like distance.
    pub(crate) is_transferring: bool,
}

/// History from which one replica decides. Followers keep it too, because they may lead next.
#[derive(Debug, Default)]
pub(crate) struct Placement {
    leader: Option<u64>,
    probations: BTreeMap<u64, Probation>,
    misplaced: Evidence,
}

impl Placement {
    /// Records the current leader.
    pub(crate) fn note_leader(&mut self, leader: u64, now: Instant) {
        if let Some(former) = self.leader.replace(leader).filter(|former| *former != leader) {
            self.note_loss(former, now);
        }
    }

    /// Records that a voter has lost leadership, or has failed to take it.
    pub(crate) fn note_loss(&mut self, voter: u64, now: Instant) {
        self.probations.entry(voter).or_default().note_loss(now);
        self.probations.values_mut().for_each(Probation::restart);
        self.misplaced = Evidence::default();
    }

    /// Returns the voter that should take over now. The leader calls it once per `interval`.
    pub(crate) fn decide(
        &mut self,
        comparison: &Comparison,
        interval: Duration,
        now: Instant,
    ) -> Option<u64> {
        let Comparison { view, excluded, .. } = comparison;
        self.probations.retain(|id, _| view.voters.contains(id));
        for id in &view.voters {
            let probation = self.probations.entry(*id).or_default();
            match view.commits(*id) && !excluded.contains(id) {
                true => probation.advance(interval),
                false => probation.restart(),
            }
        }
        // A short wait for the best voter saves a move to the second best.
        let candidates = self.probations.iter().filter(|(_, probation)| probation.ends_soon(now));
        let better = comparison
            .better_place(self.leader?, candidates.map(|(id, _)| *id))
            .filter(|id| self.probations.get(id).is_some_and(|probation| probation.is_over(now)));
        self.misplaced.note(better.is_some(), interval, now);
        self.misplaced.since_if(interval.saturating_mul(SETTLING_COMPARISONS)).and(better)
    }
}

impl Comparison {
    /// Returns the best of the candidates, if it is clearly a better place than `leader`.
    fn better_place(&self, leader: u64, candidates: impl Iterator<Item = u64>) -> Option<u64> {
        let is_outside = |id| !self.preferred.contains(&id);
        let best = candidates
            .filter(|id| {
                self.view.should_lead(*id) && self.view.successor(*id, self.slow).is_none()
            })
            .min_by_key(|id| (is_outside(*id), self.write_time(*id).unwrap_or(Duration::MAX)))?;
        if is_outside(best) != is_outside(leader) {
            return is_outside(leader).then_some(best);
        }
        let own = self.write_time(leader)?;
        // Each of the two round trips may have waited for a processor at both ends. Hosts with
        // longer timers are expected to wait, even if the leader did not have to just now.
        let is_only_busy = own <= self.scheduling_delay.saturating_mul(4).max(self.slow / 8);
        let gain = own.saturating_sub(self.write_time(best)?);
        let is_worthwhile = gain >= GAIN_MIN.max(own / 100 * GAIN_PERCENT_MIN);
        (is_worthwhile && !is_only_busy && !self.is_transferring).then_some(best)
    }

    /// Returns the mean network time of a write through a working voter: a round trip to `leader`,
    /// and one from there to a quorum. Returns `None` if a distance is unknown.
    fn write_time(&self, leader: u64) -> Option<Duration> {
        let working = self.view.voters.iter().filter(|id| self.view.commits(**id));
        let count = u32::try_from(working.clone().count()).ok()?;
        let total: Option<Duration> = working.map(|id| self.view.distance(leader, *id)).sum();
        Some(total?.checked_div(count)?.saturating_add(self.view.quorum_distance(leader)?))
    }
}

impl View {
    /// Returns the zone that a majority of the voters prefers for the leader.
    pub(crate) fn preferred_zone(&self) -> Option<&str> {
        let zone_of = |id| self.reports.get(id)?.preferred_zone.as_deref();
        let zones = || self.voters.iter().filter_map(zone_of);
        zones().find(|zone| zones().filter(|other| other == zone).count() >= self.quorum())
    }

    /// Returns the round trip from `leader` to the nearest quorum that would store its entries.
    pub(super) fn quorum_distance(&self, leader: u64) -> Option<Duration> {
        let storing = self.voters.iter().filter(|id| self.store_time(leader, **id).is_some());
        let mut distances: Vec<_> = storing.filter_map(|id| self.distance(leader, *id)).collect();
        distances.sort_unstable();
        distances.get(self.voters.len() / 2).copied()
    }

    /// Returns the lower of both replicas' estimates, so that every leader sees the same distance.
    fn distance(&self, one: u64, other: u64) -> Option<Duration> {
        if one == other {
            return Some(Duration::ZERO);
        }
        let reported = |from, to| self.reports.get(&from)?.distances.get(&to).copied();
        reported(one, other).into_iter().chain(reported(other, one)).min()
    }
}
