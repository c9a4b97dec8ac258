//! Decides the cluster time from the wall clocks of the voters. Pure code: all clocks are arguments.
//!
//! | clocks | cluster time |
//! |---|---|
//! | a majority of the voters agrees | the latest time that a majority of the clocks has reached |
//! | the only voter, without a leap against its monotonic clock | its clock |
//! | either of these is far behind the replicated time | continues with the monotonic clock |
//! | no agreement, or a leap | continues with the monotonic clock |
//! | no agreement after all replicas were stopped | the earliest clock that can be right |
//! | the monotonic clock leaps, or the process was frozen | as after a stop, but at most that much later |

use std::time::{Duration, Instant};

use hydrascale_admin::{CLOCK_TOLERANCE, TimeState};

use super::ReplicatedTime;

/// Interval at which a single replica accepts the small steps that its clock has made, so that
/// regular corrections of a drifting clock do not add up to a leap.
const ACCEPT_STEPS_INTERVAL: Duration = Duration::from_secs(60 * 60);

/// Value of a clock at an instant of this replica's monotonic clock.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Reading {
    /// Milliseconds since the Unix epoch.
    pub(crate) ms: i64,
    /// Instant of the reading.
    pub(crate) at: Instant,
}

impl Reading {
    /// Returns the value that the clock has at `now` unless it was set meanwhile.
    pub(crate) fn ms_at(self, now: Instant) -> i64 {
        let passed = now.saturating_duration_since(self.at).as_millis();
        self.ms.saturating_add(i64::try_from(passed).unwrap_or(i64::MAX))
    }
}

/// Current values of the clocks that a replica knows, in milliseconds since the Unix epoch.
#[derive(Clone, Debug, Default)]
pub(crate) struct Evidence {
    /// Number of voters.
    pub(crate) voters: usize,
    /// Wall clocks of the voters that responded recently, including this replica if it votes.
    pub(crate) clocks: Vec<i64>,
    /// Cluster time of the other replicas that responded recently; never later than the real value.
    pub(crate) times: Vec<ReplicatedTime>,
}

/// Estimate of the cluster time.
#[derive(Clone, Debug)]
pub(super) struct Estimate {
    replicated: ReplicatedTime,
    time: Reading,
    /// Time against which a single replica detects a leap; `None` until clocks have been compared
    /// in this start and this epoch.
    accepted: Option<Reading>,
    /// Time of the agreeing majority at the last comparison.
    majority: Option<Reading>,
    state: TimeState,
    /// Last instant at which the estimate was used.
    used_at: Instant,
    /// Time that only the monotonic clock says has passed; zero once clocks have been compared.
    gap: Duration,
}

impl Estimate {
    /// Creates an estimate that continues from the replicated time.
    pub(super) fn new(replicated: ReplicatedTime, now: Instant) -> Self {
        Self {
            replicated,
            time: reading(replicated.ms, now),
            accepted: None,
            majority: None,
            state: TimeState::Unknown,
            used_at: now,
            gap: Duration::ZERO,
        }
    }

    /// Records a use at `now`. A running replica uses the estimate all the time, so a long gap is a
    /// freeze of the process or a leap of the monotonic clock. Only other clocks can tell which, and
    /// until they are compared, no time has passed.
    pub(super) fn note_use(&mut self, now: Instant) {
        let gap = now.saturating_duration_since(self.used_at);
        self.used_at = self.used_at.max(now);
        if gap > CLOCK_TOLERANCE {
            let skip =
                |earlier: Reading| reading(earlier.ms, earlier.at.checked_add(gap).unwrap_or(now));
            (self.time, self.accepted) = (skip(self.time), self.accepted.map(skip));
            (self.majority, self.state) = (None, TimeState::Unknown);
            self.gap = self.gap.saturating_add(gap);
        }
    }

    /// Returns the cluster time; `None` if neither a command nor a comparison has provided one.
    pub(super) fn time_ms(&self, now: Instant) -> Option<i64> {
        let is_known = self.accepted.is_some() || self.replicated.ms != 0;
        is_known.then(|| self.continued_ms(now))
    }

    /// Returns the cluster time with its epoch, once clocks have been compared. Before that it lacks
    /// the time for which the replica was stopped.
    pub(super) fn stamp(&self, now: Instant) -> Option<ReplicatedTime> {
        let compared = self.accepted.filter(|_| self.gap.is_zero());
        compared
            .map(|_| ReplicatedTime { ms: self.continued_ms(now), epoch: self.replicated.epoch })
    }

    pub(super) fn majority_ms(&self, now: Instant) -> Option<i64> {
        self.majority.map(|majority| majority.ms_at(now))
    }

    pub(super) fn state(&self) -> TimeState {
        self.state
    }

    /// Records the replicated time. A new epoch discards the estimate.
    pub(super) fn note_replicated(&mut self, replicated: ReplicatedTime, now: Instant) {
        if replicated.epoch != self.replicated.epoch {
            *self = Self::new(replicated, now);
        }
        self.replicated = replicated;
        self.advance_to(replicated.ms, now);
    }

    /// Compares the estimate with the clocks, and follows them if they can be trusted.
    pub(super) fn compare(&mut self, evidence: &Evidence, now: Instant) {
        let quorum = evidence.voters / 2 + 1;
        let reached = reached_by(quorum, &evidence.clocks);
        let is_trusted = |ms: &i64| match evidence.voters {
            1 => self.accepted.is_none_or(|reading| {
                let earliest = reading.ms_at(now);
                agree((*ms).clamp(earliest, self.after_gap(earliest)), *ms)
            }),
            _ => evidence.clocks.iter().filter(|clock| agree(**clock, *ms)).count() >= quorum,
        };
        let trusted = reached.filter(is_trusted);
        self.majority = trusted.map(|ms| reading(ms, now));
        self.state = match (trusted, reached) {
            (Some(ms), _) if self.is_far_behind(ms) => TimeState::Ahead,
            (Some(_), _) => TimeState::Confirmed,
            (None, Some(_)) => TimeState::Unconfirmed,
            (None, None) => TimeState::Unknown,
        };
        match trusted.filter(|_| self.state == TimeState::Confirmed) {
            Some(ms) => self.follow(ms, evidence.voters == 1, now),
            None => self.continue_without_clocks(evidence, reached, now),
        }
    }

    fn follow(&mut self, ms: i64, is_alone: bool, now: Instant) {
        self.time = reading(ms, now);
        let is_recent =
            |reading: &Reading| now.saturating_duration_since(reading.at) < ACCEPT_STEPS_INTERVAL;
        let had_gap = !std::mem::take(&mut self.gap).is_zero();
        let kept = self.accepted.filter(|reading| is_alone && !had_gap && is_recent(reading));
        self.accepted = kept.or(Some(self.time));
    }

    /// Takes the time of replicas that have a later one, because they ran while this one did not.
    /// If none has a time, all were stopped, and only the clocks tell for how long.
    fn continue_without_clocks(&mut self, evidence: &Evidence, reached: Option<i64>, now: Instant) {
        let times = evidence.times.iter();
        let of_others = times.filter(|time| time.epoch == self.replicated.epoch);
        let first = reached.map(|ms| self.first_ms(ms, &evidence.clocks));
        let first = match self.accepted {
            None => first,
            Some(_) if self.gap.is_zero() => None,
            Some(_) => first.map(|ms| ms.min(self.after_gap(self.time.ms_at(now)))),
        };
        if let Some(ms) = of_others.map(|time| time.ms).max().or(first) {
            self.advance_to(ms, now);
            (self.accepted, self.gap) = (Some(self.time), Duration::ZERO);
        }
    }

    fn after_gap(&self, ms: i64) -> i64 {
        ms.saturating_add(i64::try_from(self.gap.as_millis()).unwrap_or(i64::MAX))
    }

    /// Returns the time at which a cluster continues if its clocks disagree at its start: `reached`,
    /// which one clock cannot have moved forward. A clock that is far behind the last command is
    /// known to be wrong, and the next later clock takes its place.
    fn first_ms(&self, reached: i64, clocks: &[i64]) -> i64 {
        let possible = |ms: &i64| *ms >= reached && !self.is_far_behind(*ms);
        let earliest = clocks.iter().copied().filter(possible).min();
        let disagree = self.state == TimeState::Unconfirmed;
        earliest.filter(|_| disagree).unwrap_or(reached)
    }

    fn is_far_behind(&self, ms: i64) -> bool {
        ms < self.replicated.ms && !agree(ms, self.replicated.ms)
    }

    fn advance_to(&mut self, ms: i64, now: Instant) {
        if ms > self.time.ms_at(now) {
            self.time = reading(ms, now);
        }
    }

    fn continued_ms(&self, now: Instant) -> i64 {
        self.time.ms_at(now).max(self.replicated.ms)
    }
}

/// Returns the latest time that at least `count` of the clocks have reached.
fn reached_by(count: usize, clocks: &[i64]) -> Option<i64> {
    let mut sorted = clocks.to_vec();
    sorted.sort_unstable();
    sorted.iter().rev().nth(count.saturating_sub(1)).copied()
}

fn agree(one_ms: i64, other_ms: i64) -> bool {
    Duration::from_millis(one_ms.abs_diff(other_ms)) <= CLOCK_TOLERANCE
}

fn reading(ms: i64, at: Instant) -> Reading {
    Reading { ms, at }
}

#[cfg(test)]
mod tests;
