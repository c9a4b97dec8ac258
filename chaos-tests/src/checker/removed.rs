//! Checks that map streams show deletions of nodes. Each stream must show a deletion within
//! [`SHOWN`] after its acknowledgement and the last fault, and must not show the node again. A
//! stream that was opened after the acknowledgement must never show the node, unless the replica
//! reported that it was cut off.
//!
//! The policy of a run allows all nodes to see each other, so only a deletion removes a peer.

use std::collections::{BTreeMap, BTreeSet};

use super::{
    time::{SHOWN, nanos},
    verdict::Verdict,
};
use crate::{
    history::{Answer, History, Op, OpId, Operation, PeerChange},
    outcome::Outcome,
};

/// Checks every map stream. Counts the deletions that were shown.
pub fn check(history: &History) -> Verdict {
    let deletions = deletions(history);
    let mut changes: BTreeMap<OpId, Vec<&PeerChange>> = BTreeMap::new();
    for change in &history.peers {
        changes.entry(change.id).or_default().push(change);
    }
    let mut looked = 0;
    for watch in &history.operations {
        let Some(changes) = changes.get(&watch.id) else {
            continue;
        };
        match check_one(history, &deletions, watch, changes) {
            Ok(shown) => looked += shown,
            Err(what) => return Verdict::Violated(format!("stream {}: {what}", watch.id)),
        }
    }
    Verdict::from_count(Ok(looked))
}

/// Deletion of one node; combines all requests for it.
struct Deletion {
    /// Time of the first request.
    call: u64,
    /// Time of the first acknowledgement.
    end: Option<u64>,
}

/// Returns the deletions that may have taken effect, by node id.
fn deletions(history: &History) -> BTreeMap<&str, Deletion> {
    let mut deletions: BTreeMap<&str, Deletion> = BTreeMap::new();
    for one in &history.operations {
        let (Op::Delete { node }, true) = (&one.op, one.outcome != Outcome::Failed) else {
            continue;
        };
        let deletion = deletions.entry(node).or_insert(Deletion { call: one.call, end: None });
        // The earliest end of those that have one; `None` would compare as the smallest.
        deletion.end = [deletion.end, one.end].into_iter().flatten().min();
    }
    deletions
}

/// Returns the number of deletions that the stream showed.
fn check_one(
    history: &History,
    deletions: &BTreeMap<&str, Deletion>,
    watch: &Operation,
    changes: &[&PeerChange],
) -> Result<usize, String> {
    let is_fresh = watch.outcome == Outcome::Ok && watch.answer != Answer::Stale;
    // Latest time at which a stream may still show the node. An unacknowledged deletion has none:
    // it may never take effect.
    let limit = |deletion: &Deletion| {
        let end = deletion.end?;
        Some(end.max(history.healed_at).saturating_add(nanos(SHOWN)))
    };
    let is_late = |deletion: &Deletion, at: u64| limit(deletion).is_some_and(|limit| at > limit);
    let mut shown: BTreeSet<&str> = BTreeSet::new();
    let mut gone: BTreeSet<&str> = BTreeSet::new();
    for change in changes {
        for id in &change.left {
            shown.remove(&**id);
            let Some(deletion) = deletions.get(&**id) else {
                continue;
            };
            if is_late(deletion, change.at) {
                return Err(format!("the deletion of node {id} was shown too late"));
            }
            if deletion.call < change.at {
                gone.insert(id);
            }
        }
        for id in &change.came {
            shown.insert(id);
            let Some(deletion) = deletions.get(&**id) else {
                continue;
            };
            if gone.contains(&**id) {
                return Err(format!("node {id} was deleted but is shown again"));
            }
            if is_fresh && deletion.end.is_some_and(|end| end < watch.call) {
                return Err(format!(
                    "node {id} is shown; its deletion was acknowledged before the stream began"
                ));
            }
        }
    }
    // A stream without an end belongs to an interrupted run.
    let end = watch.end.unwrap_or_default();
    let is_stuck = |id: &&str| deletions.get(*id).is_some_and(|one| is_late(one, end));
    match shown.iter().find(|id| is_stuck(id)) {
        Some(id) => Err(format!("node {id} was deleted but is still shown {SHOWN:?} later")),
        None => Ok(gone.len()),
    }
}

#[cfg(test)]
mod tests {
    use super::super::testing::{done, failed, history, unknown};
    use super::*;

    const SECOND: u64 = 1_000_000_000;

    /// Times in seconds, each with the peers that were added and removed.
    type Changes<'a> = [(u64, &'a [&'a str], &'a [&'a str])];

    fn delete(second: u64, node: &str) -> Operation {
        let op = Op::Delete { node: node.to_owned() };
        let at = second * SECOND;
        done(second, op, (at, at + 1), Answer::Nothing)
    }

    fn ids(ids: &[&str]) -> Vec<String> {
        ids.iter().map(|id| (*id).to_owned()).collect()
    }

    /// Checks a run whose last fault was healed after 50 s, with one stream that was open from
    /// `from` to `to`, in seconds.
    fn checked_as(
        answer: Answer,
        deletions: Vec<Operation>,
        (from, to): (u64, u64),
        changes: &Changes<'_>,
    ) -> Verdict {
        let mut history = history(deletions);
        history.healed_at = 50 * SECOND;
        let op = Op::Watch { key: "n".to_owned() };
        let times = (from * SECOND, to * SECOND);
        history.operations.push(done(1000, op, times, answer));
        let changes = changes.iter().map(|(second, came, left)| PeerChange {
            at: second * SECOND,
            id: 1000,
            came: ids(came),
            left: ids(left),
        });
        history.peers = changes.collect();
        check(&history)
    }

    fn checked(deletions: Vec<Operation>, times: (u64, u64), changes: &Changes<'_>) -> Verdict {
        checked_as(Answer::Nothing, deletions, times, changes)
    }

    #[test]
    fn a_stream_shows_deletions() {
        let changes: &Changes<'_> =
            &[(1, &["1", "2", "3"], &[]), (6, &[], &["1"]), (8, &["4"], &[]), (60, &[], &["2"])];
        let verdict = checked(vec![delete(5, "1"), delete(55, "2")], (1, 90), changes);
        assert_eq!(verdict, Verdict::Holds(2));
        // No node was deleted.
        assert_eq!(checked(Vec::new(), (1, 90), changes), Verdict::NothingSeen);
    }

    #[test]
    fn a_deleted_node_that_a_stream_shows_for_ever_is_found() {
        let changes: &Changes<'_> = &[(1, &["1", "2"], &[]), (6, &[], &["2"])];
        let deletions = || vec![delete(5, "1"), delete(5, "2")];
        let verdict = checked(deletions(), (1, 66), changes);
        assert!(verdict.to_string().contains("is still shown"), "{verdict}");
        // During faults and soon after them, a replica may be behind.
        assert_eq!(checked(deletions(), (1, 64), changes), Verdict::Holds(1));
        // A refused deletion has no effect, and one of unknown outcome may never have one.
        for open in [failed(delete(5, "1")), unknown(delete(5, "1"))] {
            let deletions = vec![open, delete(5, "2")];
            assert_eq!(checked(deletions, (1, 90), changes), Verdict::Holds(1));
        }
    }

    #[test]
    fn a_deletion_that_is_shown_late_is_found() {
        let verdict =
            checked(vec![delete(5, "1")], (1, 90), &[(1, &["1"], &[]), (66, &[], &["1"])]);
        assert!(verdict.to_string().contains("too late"), "{verdict}");
    }

    #[test]
    fn a_deleted_node_that_comes_back_is_found() {
        let changes: &Changes<'_> = &[(1, &["1"], &[]), (6, &[], &["1"]), (8, &["1"], &[])];
        for deletion in [delete(5, "1"), unknown(delete(5, "1"))] {
            let verdict = checked(vec![deletion], (1, 10), changes);
            assert!(verdict.to_string().contains("is shown again"), "{verdict}");
        }
    }

    #[test]
    fn a_stream_does_not_begin_with_what_was_deleted_before_unless_it_says_so() {
        let deletions = || vec![delete(5, "1")];
        let changes: &Changes<'_> = &[(6, &["1"], &[]), (9, &[], &["1"])];
        let verdict = checked(deletions(), (6, 10), changes);
        assert!(verdict.to_string().contains("acknowledged before"), "{verdict}");
        let stale = checked_as(Answer::Stale, deletions(), (6, 10), changes);
        assert_eq!(stale, Verdict::Holds(1));
    }
}
