//! Checkers of histories. Each looks for one violation and returns a [`Verdict`].
//!
//! [`porcupine`] runs a program on the history's file. The others are pure functions of a
//! [`History`].

pub mod caught_up;
pub mod connections;
pub mod facts;
pub mod listing;
pub mod porcupine;
pub mod preauth;
pub mod presence;
pub mod progress;
pub mod removed;
mod time;
mod verdict;
pub mod versions;
pub mod watch;

use std::{collections::BTreeMap, time::Duration};

use hydrascale_kit::cluster::TIME_TOLERANCE;

pub use time::SHOWN;
pub(crate) use time::nanos;
pub use verdict::Verdict;

use crate::history::{History, Leadership, TimeReading};

/// Name of a checker in summaries, and its function.
type Checker = (&'static str, fn(&History) -> Verdict);

/// The pure checkers.
const CHECKERS: &[Checker] = &[
    ("single-use", preauth::check),
    ("addresses", listing::addresses),
    ("exactly-once", listing::once),
    ("kept", listing::kept),
    ("deleted", listing::deleted),
    ("removed", removed::check),
    ("one-primary", listing::primaries),
    ("presence", presence::check),
    ("versions", versions::check),
    ("monotonic", watch::check),
    ("caught-up", caught_up::check),
    ("connections", connections::check),
    ("certificate", facts::certificate),
    ("backup", facts::backup),
    ("one-leader", one_leader),
    ("cluster-time", cluster_time),
    ("progress", progress::check),
    ("replicas-equal", replicas_equal),
];

/// Runs every pure checker on a history.
pub fn check_all(history: &History) -> Vec<(&'static str, Verdict)> {
    let checkers = CHECKERS.iter();
    checkers.map(|(name, check)| (*name, check(history))).collect()
}

/// Checks that leadership of a term only passes to greater replica ids. Votes are ordered by term
/// and then by the candidate's id, so a term may have a second leader, but never the first one
/// again.
fn one_leader(history: &History) -> Verdict {
    let mut leaders = BTreeMap::new();
    for Leadership { term, replica, .. } in &history.leaders {
        let before = leaders.insert(*term, *replica);
        if let Some(before) = before.filter(|before| before >= replica) {
            let what = format!("replica {replica} led term {term} after replica {before}");
            return Verdict::Violated(what);
        }
    }
    Verdict::from_count(Ok(leaders.len()))
}

/// Checks that the time of the cluster is within the tolerance on every replica. No nemesis changes
/// more than one clock at once.
fn cluster_time(history: &History) -> Verdict {
    let is_off =
        |one: &&TimeReading| Duration::from_millis(one.ahead_ms.unsigned_abs()) > TIME_TOLERANCE;
    match history.times.iter().find(is_off) {
        Some(TimeReading { at, replica, ahead_ms }) => Verdict::Violated(format!(
            "after {:.1?}, the time on replica {replica} is off by {ahead_ms:+} ms",
            Duration::from_nanos(*at)
        )),
        None => Verdict::from_count(Ok(history.times.len())),
    }
}

fn replicas_equal(history: &History) -> Verdict {
    match &history.compared {
        None => Verdict::NothingSeen,
        Some(None) => Verdict::Holds(history.run.voters),
        Some(Some(difference)) => Verdict::Violated(difference.clone()),
    }
}

#[cfg(test)]
mod testing;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_time_beyond_the_tolerance_is_found() {
        let read = |ahead_ms| {
            cluster_time(&History {
                times: vec![TimeReading { at: 0, replica: 1, ahead_ms }],
                ..History::default()
            })
        };
        assert_eq!(read(10_000), Verdict::Holds(1));
        assert!(matches!(read(10_001), Verdict::Violated(_)));
        assert!(matches!(read(-10_001), Verdict::Violated(_)));
    }

    #[test]
    fn leadership_that_goes_back_within_a_term_is_found() {
        let led = |leaders: &[(u64, usize)]| {
            let seen = leaders.iter().map(|(term, replica)| Leadership {
                at: 0,
                term: *term,
                replica: *replica,
            });
            one_leader(&History { leaders: seen.collect(), ..History::default() })
        };
        assert_eq!(led(&[(1, 0), (2, 1), (3, 0)]), Verdict::Holds(3));
        assert_eq!(led(&[(2, 1), (2, 4), (3, 0)]), Verdict::Holds(2));
        assert!(matches!(led(&[(1, 0), (2, 1), (2, 0)]), Verdict::Violated(_)));
    }
}
