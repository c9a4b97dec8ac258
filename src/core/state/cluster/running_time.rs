//! Running time: the part of the cluster time that a leader has measured with its monotonic clock.
//!
//! Downtime and clock jumps are gaps between the recorded periods. Retention counts only the
//! periods, so a gap makes no row older.

use std::sync::Arc;
use std::time::Duration;

use hydrascale_proto::state::v1::{RecordRunningTime, RunningPeriod, RunningTimeRow};
use hydrascale_types::Timestamp;

use crate::State;
use crate::apply::result::{OpResult, done};
use crate::apply::txn::Txn;

/// Maximum number of periods, which keeps the row near 1 KiB. Each change of leader starts one.
const PERIODS_MAX: usize = 64;
/// Longest gap that counts as running time. The leader commits one measurement before the next.
const GAP_MAX_MS: u64 = 10_000;

/// Running time of the cluster. Cloning is cheap.
#[derive(Clone, Debug, Default)]
pub struct RunningTime(Option<Arc<RunningTimeRow>>);

impl RunningTime {
    /// Returns the whole running time. It never decreases, even if the cluster time is set back.
    pub fn total(&self) -> Duration {
        Duration::from_millis(self.0.as_ref().map_or(0, |row| row.total_ms))
    }

    /// Returns the running time that has been recorded after the cluster time `at`.
    pub fn since(&self, at: Timestamp) -> Duration {
        self.periods().map(|(from, until)| until.saturating_since(from.max(at))).sum()
    }

    /// Returns the latest cluster time since which the cluster has run for `age`; `None` if it has
    /// not run for that long.
    pub fn cutoff(&self, age: Duration) -> Option<Timestamp> {
        let mut remaining = age;
        for (from, until) in self.periods().rev() {
            let length = until.saturating_since(from);
            if remaining <= length {
                return Some(until.saturating_sub(remaining));
            }
            remaining -= length;
        }
        None
    }

    fn periods(&self) -> impl DoubleEndedIterator<Item = (Timestamp, Timestamp)> {
        self.0.iter().flat_map(|row| &row.periods).map(|period| {
            (Timestamp::from_unix_ms(period.from_ms), Timestamp::from_unix_ms(period.until_ms))
        })
    }
}

impl State {
    /// Returns the running time of the cluster. Only the first tailnet stores it.
    pub fn running_time(&self) -> RunningTime {
        RunningTime(self.running_time.clone())
    }

    pub(crate) fn index_running_time(
        &mut self,
        _key: &(),
        _old: Option<&RunningTimeRow>,
        _new: Option<&RunningTimeRow>,
    ) {
        self.refresh_removal_deadlines();
    }
}

impl Txn<'_> {
    pub(crate) fn record_running_time(&mut self, op: &RecordRunningTime) -> OpResult {
        let mut row = self.state.running_time.as_deref().cloned().unwrap_or_default();
        let from_ms = op.from_ms.max(row.periods.last().map_or(0, |last| last.until_ms));
        let until_ms = op.from_ms.saturating_add_unsigned(op.elapsed_ms).min(self.now().unix_ms());
        if from_ms >= until_ms {
            return Ok(done(0));
        }
        let continued = row.periods.pop_if(|last| from_ms.abs_diff(last.until_ms) <= GAP_MAX_MS);
        let period = continued.unwrap_or(RunningPeriod { from_ms, until_ms: from_ms });
        row.total_ms = row.total_ms.saturating_add(until_ms.abs_diff(period.until_ms));
        if row.periods.len() >= PERIODS_MAX {
            close_shortest_gap(&mut row.periods);
        }
        row.periods.push(RunningPeriod { until_ms, ..period });
        self.put(row);
        Ok(done(0))
    }

    /// Truncates the periods at the time to which the clock is set back, so that new rows do not
    /// start with an age.
    pub(crate) fn truncate_running_time(&mut self, to: Timestamp) {
        if let Some(mut row) = self.state.running_time.as_deref().cloned() {
            row.periods.retain_mut(|period| {
                period.until_ms = period.until_ms.min(to.unix_ms());
                period.from_ms < period.until_ms
            });
            self.put(row);
        }
    }
}

/// Merges the two closest periods by moving the later one back. This can only make a row younger.
fn close_shortest_gap(periods: &mut Vec<RunningPeriod>) {
    let gap = |index: &usize| periods[*index].from_ms.abs_diff(periods[index - 1].until_ms);
    if let Some(index) = (1..periods.len()).min_by_key(gap) {
        let later = periods.remove(index);
        periods[index - 1].until_ms += later.until_ms - later.from_ms;
    }
}

#[cfg(test)]
mod tests {
    use hydrascale_proto::state::v1::ResetTime;

    use super::*;
    use crate::testing::Tailnet;

    const HOUR: Duration = Duration::from_hours(1);
    const HOUR_MS: i64 = 3_600_000;
    const YEAR_MS: i64 = 365 * 24 * HOUR_MS;

    #[test]
    fn a_clock_jump_and_its_reset_do_not_move_the_running_time() {
        let mut net = Tailnet::new();
        let start = net.now;
        measure_hour(&mut net, HOUR_MS);
        measure_hour(&mut net, 2 * YEAR_MS);
        measure_hour(&mut net, HOUR_MS);
        assert_eq!(net.state.running_time().since(start), 3 * HOUR);
        assert_eq!(net.state.running_time().cutoff(3 * HOUR), Some(start));
        assert_eq!(net.state.running_time().cutoff(4 * HOUR), None);

        let corrected = start.saturating_add(3 * HOUR);
        net.ok(ResetTime { time_ms: corrected.unix_ms() });
        net.now = corrected;
        measure_hour(&mut net, HOUR_MS);
        assert_eq!(net.state.running_time().total(), 4 * HOUR);
        assert_eq!(net.state.running_time().since(corrected), HOUR);
    }

    #[test]
    fn time_that_two_leaders_measure_counts_once() {
        let mut net = Tailnet::new();
        let op = measure_hour(&mut net, 2 * HOUR_MS);
        assert!(net.ok(op).writes.is_empty());
    }

    #[test]
    fn many_outages_neither_grow_the_row_nor_lose_time() {
        let mut net = Tailnet::new();
        let start = net.now;
        for _ in 0..100 {
            measure_hour(&mut net, 24 * HOUR_MS);
        }
        assert_eq!(net.state.running_time().periods().count(), PERIODS_MAX);
        assert_eq!(net.state.running_time().since(start), 100 * HOUR);
    }

    /// Records an hour during which the cluster time advances by `clock_ms`.
    fn measure_hour(net: &mut Tailnet, clock_ms: i64) -> RecordRunningTime {
        let op = RecordRunningTime { from_ms: net.now.unix_ms(), elapsed_ms: 3_600_000 };
        net.pass(clock_ms);
        net.ok(op);
        op
    }
}
