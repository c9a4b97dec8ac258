//! Decides when a backup is due. Elapsed time comes from the monotonic clock.

use std::time::Duration;

use hydrascale_cluster::backup::Contents;
use hydrascale_types::Timestamp;

use crate::Name;

/// Minimum time between backups that changes cause, and thus the longest delay of such a backup.
const SPACING: Duration = Duration::from_mins(5);

/// State of the replica at one moment.
#[derive(Default)]
pub(crate) struct Moment {
    /// Monotonic time since the schedule started.
    pub(crate) uptime: Duration,
    /// Cluster time.
    pub(crate) now: Timestamp,
    /// Running time of the cluster.
    pub(crate) running: Duration,
    /// Log index of the last change that needs a backup.
    pub(crate) changed: u64,
    pub(crate) sealing_key: Option<String>,
}

/// Schedule of one location.
#[derive(Default)]
pub(crate) struct Schedule {
    newest: Option<Seen>,
    /// Uptime at the previous observation.
    observed_at: Option<Duration>,
    /// Exceeds the running time of all backups that have disappeared, since they may return.
    running_min: Duration,
}

/// The newest good backup.
struct Seen {
    name: Name,
    contents: Contents,
    /// Uptime at which it was first observed, and its age at that moment.
    at: Duration,
    age: Duration,
    /// True if it existed at the start. The disks may have been reverted since it was written, so
    /// its log index does not prove that it contains a change.
    is_inherited: bool,
    needs_successor: bool,
}

impl Schedule {
    /// Records which backup is the newest good one, whichever replica wrote it.
    pub(crate) fn observe(&mut self, newest: Option<(Name, Contents)>, moment: &Moment) {
        let previous = self.observed_at.replace(moment.uptime);
        let known = self.newest.as_ref().map(|seen| &seen.name);
        let found = newest.as_ref().map(|(name, _)| name);
        if found == known {
            return;
        }
        let has_lost_newer = found < known;
        if has_lost_newer {
            self.running_min = self.next_running_time(moment);
        }
        // A new backup is younger than the previous observation, whatever its date says.
        let age_max = previous
            .filter(|_| !has_lost_newer)
            .map_or(Duration::MAX, |at| moment.uptime.saturating_sub(at));
        self.newest = newest.map(|(name, contents)| Seen {
            at: moment.uptime,
            age: moment.now.saturating_since(name.taken_at).min(age_max),
            is_inherited: previous.is_none(),
            needs_successor: has_lost_newer
                || (previous.is_none() && name.taken_at.saturating_since(moment.now) > SPACING),
            name,
            contents,
        });
    }

    /// Returns the age of the newest backup, or the uptime if there is none.
    pub(crate) fn age(&self, moment: &Moment) -> Duration {
        self.newest.as_ref().map_or(moment.uptime, |seen| {
            seen.age.saturating_add(moment.uptime.saturating_sub(seen.at))
        })
    }

    /// Returns true if there is a backup, and the replica has a change that it lacks.
    pub(crate) fn has_newer_change(&self, moment: &Moment) -> bool {
        self.newest.as_ref().is_some_and(|seen| seen.contents.index < moment.changed)
    }

    pub(crate) fn is_due(&self, interval: Duration, moment: &Moment) -> bool {
        let Some(seen) = &self.newest else { return true };
        let has_change = self.has_newer_change(moment);
        // The former sealing key may be lost, which makes all earlier backups useless.
        let is_resealed = has_change && seen.contents.sealing_key != moment.sealing_key;
        let wait = if has_change || seen.is_inherited { interval.min(SPACING) } else { interval };
        seen.needs_successor || is_resealed || self.age(moment) >= wait
    }

    /// Returns the running time for the name of the next backup. It exceeds that of the newest one
    /// also while the cluster does not count running time, during an upgrade from 0.1.0.
    pub(crate) fn next_running_time(&self, moment: &Moment) -> Duration {
        let continued = self.newest.as_ref().and_then(|seen| {
            let elapsed = moment.uptime.saturating_sub(seen.at).max(Duration::from_secs(1));
            Some(seen.name.running?.saturating_add(elapsed))
        });
        continued.unwrap_or_default().max(moment.running).max(self.running_min)
    }
}

#[cfg(test)]
mod tests {
    use hydrascale_cluster::backup::check;

    use super::*;
    use crate::tests::{BACKUP, DAY, name_at, owner};

    const TWO_YEARS: Duration = Duration::from_hours(2 * 365 * 24);

    fn at(second: u64, changed: u64) -> Moment {
        let uptime = Duration::from_secs(second);
        Moment { uptime, now: name_at(second).taken_at, changed, ..Moment::default() }
    }

    /// Runs two replicas that share a bucket and alternate as the writer, and returns the seconds in
    /// which they wrote a backup.
    fn backups(seconds: u64, moment_at: impl Fn(u64) -> Moment) -> Vec<u64> {
        let mut contents = check(BACKUP).unwrap();
        let mut replicas = [Schedule::default(), Schedule::default()];
        let mut newest: Option<(Name, Contents)> = None;
        let mut written = Vec::new();
        for second in (0..seconds).step_by(10) {
            let moment = moment_at(second);
            replicas.reverse();
            let [writer, _] = &mut replicas;
            writer.observe(newest.clone(), &moment);
            if writer.is_due(DAY, &moment) {
                let name = owner().name(moment.now, writer.next_running_time(&moment));
                assert_eq!(name.running, Some(moment.uptime));
                contents.index = moment.changed;
                contents.sealing_key.clone_from(&moment.sealing_key);
                for replica in &mut replicas {
                    replica.observe(newest.clone(), &moment);
                    replica.observe(Some((name.clone(), contents.clone())), &moment);
                }
                newest = Some((name, contents.clone()));
                written.push(second);
            }
        }
        written
    }

    #[test]
    fn an_idle_cluster_is_backed_up_once_per_interval() {
        assert_eq!(backups(100_000, |second| at(second, 1)), [0, 86_400]);
    }

    #[test]
    fn changes_are_backed_up_within_five_minutes_and_not_more_often() {
        let written = backups(3000, |second| at(second, second.clamp(1000, 1400)));
        assert_eq!(written, [0, 1010, 1310, 1610]);
    }

    #[test]
    fn clock_jumps_neither_add_nor_delay_backups() {
        let written = backups(1000, |second| {
            let moment = at(second, second);
            let jump = if (250..320).contains(&second) { TWO_YEARS } else { Duration::ZERO };
            Moment { now: moment.now.saturating_add(jump), ..moment }
        });
        assert_eq!(written, [0, 300, 600, 900]);
    }

    #[test]
    fn a_new_sealing_key_is_backed_up_at_once() {
        let written = backups(200, |second| Moment {
            sealing_key: (second >= 50).then(|| "new".to_owned()),
            ..at(second, second)
        });
        assert_eq!(written, [0, 50]);
    }

    #[test]
    fn a_restart_waits_for_the_spacing_unless_the_backup_is_from_the_future() {
        for (taken, wait) in [(900, 200), (1030, 300), (TWO_YEARS.as_secs(), 0)] {
            let mut schedule = Schedule::default();
            schedule.observe(Some((name_at(taken), check(BACKUP).unwrap())), &at(1000, 0));
            let due = (0..400).find(|second| schedule.is_due(DAY, &at(1000 + second, 0)));
            assert_eq!(due, Some(wait));
        }
    }

    #[test]
    fn an_emptied_bucket_does_not_set_the_running_time_back() {
        let mut schedule = Schedule::default();
        schedule.observe(Some((name_at(300), check(BACKUP).unwrap())), &at(0, 0));
        schedule.observe(None, &at(60, 0));
        assert_eq!(schedule.next_running_time(&at(60, 0)).as_secs(), 360);
    }

    #[test]
    fn a_lost_backup_is_replaced_at_once() {
        let mut schedule = Schedule::default();
        for (taken, is_due) in [(20, false), (10, true)] {
            schedule.observe(Some((name_at(taken), check(BACKUP).unwrap())), &at(30, 0));
            assert_eq!(schedule.is_due(DAY, &at(30, 0)), is_due);
        }
    }
}
