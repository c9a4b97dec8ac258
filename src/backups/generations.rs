//! Retention: which backups are kept. It depends only on the running times in their names.

use std::collections::BTreeSet;
use std::time::Duration;

use crate::Name;

/// Length and number of the periods of which one backup is kept.
const GENERATIONS: [(Duration, usize); 3] = [
    (Duration::from_hours(1), 24),
    (Duration::from_hours(24), 7),
    (Duration::from_hours(7 * 24), 4),
];

/// Returns the backups to delete, given the good ones of a series. These are kept:
///
/// - the newest `keep`;
/// - the first one of each of the last hours, days and weeks that have a backup;
/// - the first one of each of the last `keep` intervals that have a backup.
pub(crate) fn expired(good: &BTreeSet<Name>, interval: Duration, keep: usize) -> Vec<Name> {
    let names: Vec<&Name> = good.iter().collect();
    let mut kept: BTreeSet<&Name> = good.iter().rev().take(keep).collect();
    for (length, count) in GENERATIONS.into_iter().chain([(interval, keep)]) {
        let period = |name: &Name| name.running?.as_secs().checked_div(length.as_secs());
        // A backup of version 0.1.0 has no running time, and stands for one interval.
        let firsts = names
            .chunk_by(|older, newer| period(older).is_some() && period(older) == period(newer))
            .filter_map(|backups| backups.first().copied())
            .filter(|name| name.running.is_some() || length == interval);
        kept.extend(firsts.rev().take(count));
    }
    good.iter().filter(|name| !kept.contains(name)).cloned().collect()
}

#[cfg(test)]
mod tests {
    use hydrascale_types::Timestamp;
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;
    use crate::tests::{DAY, name_at};

    /// Adds the backups one by one, prunes after each, and returns those that remain.
    fn remaining(backups: impl IntoIterator<Item = Name>, keep: usize) -> BTreeSet<Name> {
        let mut stored = BTreeSet::new();
        for backup in backups {
            stored.insert(backup);
            for old in expired(&stored, DAY, keep) {
                stored.remove(&old);
            }
        }
        stored
    }

    fn seconds(names: &BTreeSet<Name>) -> Vec<u64> {
        names.iter().filter_map(|name| Some(name.running?.as_secs())).collect()
    }

    #[test]
    fn five_weeks_leave_weekly_daily_and_hourly_backups() {
        let kept = remaining((0..840).map(|hour| name_at(hour * 3600)), 7);
        let hours = [168, 336, 504, 672, 696, 720, 744, 768, 792].into_iter().chain(816..840_u64);
        assert_eq!(seconds(&kept), Vec::from_iter(hours.map(|hour| hour * 3600)));
    }

    #[test]
    fn a_burst_of_backups_does_not_replace_the_daily_ones() {
        let daily: BTreeSet<Name> = (0..30).map(|day| name_at(day * 86_400)).collect();
        let burst = (1..100).map(|second| name_at(29 * 86_400 + second));
        assert!(remaining(daily.iter().cloned().chain(burst), 30).is_superset(&daily));
    }

    #[test]
    fn the_backups_of_0_1_0_expire_at_one_per_interval() {
        for (hours, expected) in [(24, 6), (48, 5), (168, 0)] {
            let old = (0..7).map(|day| Name { running: None, ..name_at(day * 86_400) });
            let kept = remaining(old.chain((0..hours).map(|hour| name_at(hour * 3600))), 7);
            assert_eq!(kept.iter().filter(|name| name.running.is_none()).count(), expected);
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(64))]

        #[test]
        fn retention_is_bounded_keeps_a_minimum_and_ignores_dates(
            steps in vec((prop_oneof![1..600_u64, 1..200_000_u64], 0..1_i64 << 42), 1..100),
            keep in 1..10_usize,
        ) {
            let mut running = 0;
            let mut all = BTreeSet::new();
            for (step, date) in steps {
                running += step;
                all.insert(Name { taken_at: Timestamp::from_unix_ms(date), ..name_at(running) });
            }
            let kept = remaining(all.clone(), keep);
            prop_assert!(kept.len() <= 35 + 2 * keep);
            prop_assert!(all.iter().rev().take(keep).all(|name| kept.contains(name)));

            let with_right_dates = remaining(seconds(&all).into_iter().map(name_at), keep);
            let times = seconds(&kept);
            prop_assert_eq!(&times, &seconds(&with_right_dates));

            // A deleted backup has a predecessor that is at most an hour, a day or a week older.
            for (gap, periods) in [(3600, 23), (86_400, 6), (604_800, 3)] {
                for time in seconds(&all).into_iter().filter(|time| running - time < gap * periods) {
                    prop_assert!(times.iter().any(|kept| (*kept..kept + gap).contains(&time)));
                }
            }
        }
    }
}
