//! Checks the online status of nodes: a node that has had a map stream for some time after the last
//! fault must be listed as online, and a node without a map stream for a long time as offline.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use super::{listing::lists, time::nanos, verdict::Verdict};
use crate::history::{History, Op, Operation};
use hydrascale_kit::cluster::TIME_TOLERANCE;

/// Time after the last fault within which every node's status must be correct: 25 s for streams on
/// a dead replica, 10 s for closed streams, and a reserve for a slow test machine.
pub const SETTLED: Duration = Duration::from_secs(36);
/// Time after which a node without a map stream must be offline even during faults: [`SETTLED`]
/// plus twice the longest allowed time without a change.
const FORGOTTEN: Duration = Duration::from_secs(76);
/// Time after the first message of a stream within which the node must be listed as online.
const KNOWN: Duration = Duration::from_secs(10);

/// Checks every list of nodes.
pub fn check(history: &History) -> Verdict {
    let opened: BTreeMap<u64, u64> =
        history.sightings.iter().rev().map(|seen| (seen.id, seen.at)).collect();
    let mut holds: BTreeMap<&str, Vec<&Operation>> = BTreeMap::new();
    for one in &history.operations {
        if let Op::KeepStream { node_key } = &one.op {
            holds.entry(node_key).or_default().push(one);
        }
    }
    // A clock that was ahead may have moved the replicated time, by the tolerance at most. No node is
    // marked offline until the clocks of the other replicas have reached that time.
    let ahead = history.faults.iter().map(|fault| fault.clock_ahead_ms).max();
    let ahead = Duration::from_millis(ahead.unwrap_or_default()).min(TIME_TOLERANCE);
    let mut looked = 0;
    for (list, nodes) in lists(history) {
        let end = list.end.unwrap_or(u64::MAX);
        let is_settled = list.call > history.healed_at.saturating_add(nanos(SETTLED));
        let online: BTreeSet<&str> =
            nodes.iter().filter(|node| node.online).map(|node| &*node.node_key).collect();
        for (key, holds) in &holds {
            let is_online = online.contains(key);
            let grace = if is_settled { SETTLED } else { FORGOTTEN } + ahead;
            let since = list.call.saturating_sub(nanos(grace));
            let may =
                |one: &&&Operation| one.call <= end && one.end.is_none_or(|over| over >= since);
            if is_online && !holds.iter().any(|one| may(&one)) {
                return Verdict::Violated(format!(
                    "operation {} lists {key} as online, but it had no map stream for {grace:?}",
                    list.id
                ));
            }
            let known = list.call.saturating_sub(nanos(KNOWN));
            let must = |one: &Operation| {
                one.end.is_none_or(|over| over > end)
                    && opened.get(&one.id).is_some_and(|at| *at < known)
            };
            if is_settled && !is_online && holds.iter().any(|one| must(one)) {
                return Verdict::Violated(format!(
                    "operation {} lists {key} as offline, but its map stream is open",
                    list.id
                ));
            }
            looked += usize::from(is_settled);
        }
    }
    Verdict::from_count(Ok(looked))
}

#[cfg(test)]
mod tests {
    use super::super::testing::{done, history};
    use super::*;
    use crate::history::{Answer, FaultPeriod, ListedNode, Sighting};

    const SECOND: u64 = 1_000_000_000;

    /// Checks a run whose last fault was healed after 100 s, with one map stream that was open from
    /// and to these seconds, and a list at `listed_at`.
    fn checked(held: (u64, Option<u64>), listed_at: u64, online: bool) -> Verdict {
        checked_with(&[], held, listed_at, online)
    }

    fn checked_with(
        faults: &[FaultPeriod],
        held: (u64, Option<u64>),
        listed_at: u64,
        online: bool,
    ) -> Verdict {
        let key = "nodekey:1".to_owned();
        let node = ListedNode {
            id: "1".to_owned(),
            node_key: key.clone(),
            addresses: Vec::new(),
            auth_key: None,
            routes: Vec::new(),
            granted: Vec::new(),
            online,
        };
        let (from, to) = held;
        let times = (from * SECOND, to.unwrap_or_default() * SECOND);
        let mut hold = done(1, Op::KeepStream { node_key: key }, times, Answer::Nothing);
        hold.end = to.map(|to| to * SECOND);
        let at = listed_at * SECOND;
        let nodes = vec![node];
        let list = done(2, Op::List, (at, at + 1), Answer::Nodes { nodes });
        let mut history = history(vec![hold, list]);
        history.faults = faults.to_vec();
        history.healed_at = 100 * SECOND;
        history.sightings.push(Sighting { at: from * SECOND + 1, id: 1, value: 0 });
        check(&history)
    }

    #[test]
    fn who_holds_a_stream_after_the_faults_is_online() {
        assert_eq!(checked((110, None), 150, true), Verdict::Holds(1));
        assert!(matches!(checked((110, None), 150, false), Verdict::Violated(_)));
        // The stream was opened too recently, or closed at the same time.
        assert_eq!(checked((145, None), 150, false), Verdict::Holds(1));
        assert_eq!(checked((110, Some(150)), 150, false), Verdict::Holds(1));
        // During faults the node may be listed as offline.
        assert_eq!(checked((10, None), 90, false), Verdict::NothingSeen);
    }

    #[test]
    fn who_has_left_long_ago_is_offline() {
        assert_eq!(checked((10, Some(50)), 150, false), Verdict::Holds(1));
        assert!(matches!(checked((10, Some(50)), 150, true), Verdict::Violated(_)));
        // The stream was closed within the grace period.
        assert_eq!(checked((10, Some(130)), 150, true), Verdict::Holds(1));
        // During faults the grace period is longer, but limited.
        assert_eq!(checked((1, Some(5)), 80, true), Verdict::NothingSeen);
        assert!(matches!(checked((1, Some(5)), 90, true), Verdict::Violated(_)));
    }

    #[test]
    fn a_clock_that_was_ahead_counts_up_to_the_tolerance() {
        let clock = |clock_ahead_ms, what: &str| {
            [FaultPeriod { what: what.to_owned(), clock_ahead_ms, ..FaultPeriod::default() }]
        };
        let ahead = clock(86_679, "wrong time");
        assert_eq!(checked_with(&ahead, (10, Some(105)), 150, true), Verdict::Holds(1));
        assert!(matches!(checked_with(&ahead, (10, Some(103)), 150, true), Verdict::Violated(_)));
        let behind = clock(0, "clock of 0: +86679 ms");
        assert!(matches!(checked_with(&behind, (10, Some(105)), 150, true), Verdict::Violated(_)));
    }
}
