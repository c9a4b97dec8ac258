//! Compares the clocks of the replicas: for the cluster time, and to choose a leader whose clock is
//! right.

use std::collections::BTreeSet;

use super::Core;
use crate::cluster_time::{Evidence, ReplicatedTime};
use crate::timing::now;

/// Clock difference to a majority of the voters above which the leader transfers leadership: it
/// talks to outside services, whose certificates it verifies by its own clock.
pub(crate) const CLOCK_OFF_MS: i64 = 2000;

impl Core {
    /// Returns the time for a command that is appended now; `None` until clocks have been compared.
    pub(super) fn stamp(&self) -> Option<ReplicatedTime> {
        self.time.stamp().or_else(|| {
            self.compare_clocks();
            self.time.stamp()
        })
    }

    /// Updates the cluster time from this replica's clock and the last responses to probes.
    pub(crate) fn compare_clocks(&self) {
        let voters: BTreeSet<u64> = self.effective_membership().voter_ids().collect();
        let mut evidence = Evidence { voters: voters.len(), ..Evidence::default() };
        if voters.contains(&self.id()) {
            evidence.clocks.push(self.config.clock.now_ms());
        }
        // Read first: if the monotonic clock leaps later, no response counts as recent.
        let now = now();
        for (id, answer) in self.probes.recent(self.timing.reachable_within()) {
            let time = answer.time_at(now);
            evidence.times.extend(time);
            // The only voter judges its clock itself, and its learners follow the result.
            let reported_ms = match voters.len() {
                1 => time.map(|time| time.ms),
                _ => Some(answer.clock.ms_at(now)),
            };
            let clock_ms = reported_ms.filter(|_| voters.contains(&id));
            evidence.clocks.extend(clock_ms);
        }
        self.time.compare(&evidence);
    }

    /// Returns the best guess of the real time in milliseconds since the Unix epoch: the clocks of
    /// an agreeing majority, or else this replica's clock.
    pub(crate) fn clocks_ms(&self) -> i64 {
        let majority_ms = self.time.majority_ms();
        majority_ms.unwrap_or_else(|| self.config.clock.now_ms())
    }

    /// Returns the replicas that should lead instead of this one, the best first, if most clocks
    /// are more than `off_ms` away from its own.
    pub(crate) fn better_clocks(&self, off_ms: i64) -> Vec<u64> {
        let (ahead, voters) = self.clocks();
        let mut successors = clock_successors(&ahead, voters, off_ms);
        if !successors.is_empty() {
            let view = self.view();
            let records = self.records.load();
            successors.retain(|id| view.should_lead(*id) && !records.must_not_vote(*id));
        }
        successors
    }

    /// Returns the clock differences of the other reachable voters (positive if ahead of this
    /// replica), and the number of voters.
    fn clocks(&self) -> (Vec<(u64, i64)>, usize) {
        let voters: BTreeSet<u64> = self.effective_membership().voter_ids().collect();
        let own_ms = self.config.clock.now_ms();
        let answers = self.probes.recent(self.timing.reachable_within());
        let ahead = answers
            .into_iter()
            .filter(|(id, _)| voters.contains(id))
            .map(|(id, answer)| (id, answer.clock.ms_at(now()).saturating_sub(own_ms)));
        (ahead.collect(), voters.len())
    }
}

/// Returns the replicas that should lead instead if a majority of the voters agrees that this
/// replica's clock is off.
///
/// `ahead` contains the clock differences of the other reachable voters. The median of all clocks,
/// including this replica's, is the most trustworthy; the result is sorted by the distance to it.
fn clock_successors(ahead: &[(u64, i64)], voters: usize, off_ms: i64) -> Vec<u64> {
    let quorum = voters / 2 + 1;
    let mut clocks: Vec<i64> = ahead.iter().map(|(_, ahead)| *ahead).collect();
    clocks.push(0);
    clocks.sort_unstable();
    let middle = clocks.get(clocks.len() / 2).copied().unwrap_or(0);
    for sign in [1, -1] {
        let off = |ahead: &&(u64, i64)| ahead.1.saturating_mul(sign) > off_ms;
        let mut agreeing: Vec<_> = ahead.iter().filter(off).collect();
        if agreeing.len() >= quorum {
            agreeing.sort_by_key(|(id, ahead)| (ahead.abs_diff(middle), *id));
            return agreeing.into_iter().map(|(id, _)| *id).collect();
        }
    }
    Vec::new()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_majority_of_clocks_moves_leadership() {
        let none: [u64; 0] = [];
        let successors =
            |ahead: &[(u64, i64)], voters| clock_successors(ahead, voters, CLOCK_OFF_MS);
        assert_eq!(successors(&[(2, 2600), (3, 2500)], 3), [3, 2]);
        assert_eq!(successors(&[(2, -2500), (3, -9000)], 3), [2, 3]);
        assert_eq!(successors(&[(2, 2500), (3, 0)], 3), none);
        assert_eq!(successors(&[(2, 2500), (3, -2500)], 3), none);
        assert_eq!(successors(&[(2, 9000)], 2), none);
        assert_eq!(successors(&[], 1), none);
    }

    #[test]
    fn leadership_never_goes_to_a_clock_that_is_as_far_off_on_the_other_side_of_the_middle() {
        let day_ms = 24 * 3_600_000;
        for third in [day_ms, 9000] {
            let ahead = [(2, third), (3, 2500)];
            assert_eq!(clock_successors(&ahead, 3, CLOCK_OFF_MS), [3, 2]);
        }
        let ahead = [(2, -day_ms), (3, -3000), (4, -3100), (5, 10)];
        assert_eq!(clock_successors(&ahead, 5, CLOCK_OFF_MS), [3, 4, 2]);
    }
}
