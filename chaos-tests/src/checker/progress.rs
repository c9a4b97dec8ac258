//! Checks that the cluster accepts changes again soon after every fault, and during a bridge
//! partition.

use std::time::Duration;

use super::{time::nanos, verdict::Verdict};
use crate::{
    history::{FaultPeriod, History, Op},
    nemesis::Nemesis,
    outcome::Outcome,
};

/// Longest allowed time without an acknowledged change. A fault that takes the majority lasts 6 s;
/// a restart and an election with timers stretched by three take a few more seconds. The replicas
/// that have a majority during a bridge partition also elect another leader within this time.
pub const GAP_MAX: Duration = Duration::from_secs(20);

/// Checks the longest time without an acknowledged change, and every bridge partition.
pub fn check(history: &History) -> Verdict {
    let changes = acknowledged(history).len();
    let mut bridges = history.faults.iter();
    if let Some(stuck) = bridges.find(|one| is_stuck(history, one)) {
        return Verdict::Violated(format!(
            "no change sent during a bridge partition was acknowledged for {GAP_MAX:?}: {}",
            stuck.what
        ));
    }
    match longest_gap(history) {
        Some(gap) if gap > GAP_MAX => {
            Verdict::Violated(format!("no change was acknowledged for {gap:.1?}"))
        }
        Some(_) | None => Verdict::from_count(Ok(changes)),
    }
}

/// Returns the longest time in which changes were sent and none was acknowledged.
pub fn longest_gap(history: &History) -> Option<Duration> {
    let changes = history.operations.iter().filter(|one| is_change(&one.op));
    let first = changes.clone().map(|one| one.call).min()?;
    let last = changes.map(|one| one.end.unwrap_or(one.call)).max()?;
    let mut moments = acknowledged(history);
    moments.extend([first, last]);
    longest(moments).map(Duration::from_nanos)
}

/// Returns true if `fault` is a bridge partition during which no change that was sent was
/// acknowledged for longer than [`GAP_MAX`]. Other checkers find changes that the old leader
/// acknowledges without a majority.
fn is_stuck(history: &History, fault: &FaultPeriod) -> bool {
    let (true, Some(until)) = (fault.nemesis == Nemesis::Bridge.name(), fault.until) else {
        return false;
    };
    let mut asked = false;
    let mut moments = vec![fault.from, until];
    for one in history.operations.iter().filter(|one| is_change(&one.op)) {
        if one.call < fault.from || one.call > until {
            // A change that was sent before the fault may have been committed before it.
            continue;
        }
        asked = true;
        let end = one.end.filter(|_| one.outcome == Outcome::Ok);
        moments.extend(end.filter(|end| *end <= until));
    }
    asked && longest(moments).is_some_and(|gap| gap > nanos(GAP_MAX))
}

/// Returns the longest distance between two successive times.
fn longest(mut moments: Vec<u64>) -> Option<u64> {
    moments.sort_unstable();
    let pairs = moments.iter().zip(moments.iter().skip(1));
    pairs.map(|(one, next)| next - one).max()
}

/// Returns the times at which changes were acknowledged.
fn acknowledged(history: &History) -> Vec<u64> {
    let done =
        history.operations.iter().filter(|one| is_change(&one.op) && one.outcome == Outcome::Ok);
    done.filter_map(|one| one.end).collect()
}

const fn is_change(op: &Op) -> bool {
    match op {
        Op::Write { .. }
        | Op::Swap { .. }
        | Op::Register { .. }
        | Op::Approve { .. }
        | Op::Renew
        | Op::Delete { .. } => true,
        Op::Read { .. }
        | Op::Versions { .. }
        | Op::List
        | Op::KeepStream { .. }
        | Op::Watch { .. } => false,
    }
}

#[cfg(test)]
mod tests {
    use super::super::testing::{done, failed, history};
    use super::*;
    use crate::history::{Answer, Operation};

    fn write(second: u64) -> Operation {
        let at = second * 1_000_000_000;
        let op = Op::Write { key: "k".to_owned(), value: at };
        done(at, op, (at, at), Answer::Nothing)
    }

    #[test]
    fn a_cluster_that_takes_no_change_for_long_is_found() {
        let fine = history(vec![write(0), failed(write(10)), write(18), write(30)]);
        assert_eq!(check(&fine), Verdict::Holds(3));
        assert_eq!(longest_gap(&fine), Some(Duration::from_secs(18)));
        let stuck = history(vec![write(0), failed(write(10)), failed(write(21))]);
        assert!(matches!(check(&stuck), Verdict::Violated(_)));
        assert_eq!(check(&history(Vec::new())), Verdict::NothingSeen);
    }

    #[test]
    fn a_bridge_beside_which_no_change_is_acknowledged_is_found() {
        let bridged = |acknowledged: &[u64]| {
            // Sent before the bridge partition, acknowledged during it.
            let before = Operation { call: 9_000_000_000, ..write(11) };
            let mut operations = vec![before];
            operations.extend((12..45).map(|second| failed(write(second))));
            operations.extend(acknowledged.iter().map(|second| write(*second)));
            let bridge = FaultPeriod {
                nemesis: "bridge".to_owned(),
                what: "no traffic".to_owned(),
                from: 10_000_000_000,
                until: Some(45_000_000_000),
                ..FaultPeriod::default()
            };
            let mut history = history(operations);
            history.faults.push(bridge);
            (is_stuck(&history, &history.faults[0]), check(&history))
        };
        assert_eq!(bridged(&[20, 38]), (false, Verdict::Holds(3)));
        let (stuck, verdict) = bridged(&[31]);
        assert!(stuck && verdict.to_string().contains("during a bridge partition"));
    }
}
