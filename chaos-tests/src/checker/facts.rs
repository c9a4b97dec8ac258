//! Checkers of the audit log, of webhooks, of the cluster's certificate and of backups.

use std::collections::{BTreeMap, BTreeSet};

use super::{credentials::steps, verdict::Verdict};
use crate::{
    history::{Fact, History, Op, OpId, Operation},
    outcome::Outcome,
};

/// Checks that an acknowledged change has one record, an unknown one at most one, and a failed one
/// none.
pub fn audit(history: &History) -> Verdict {
    let mut audited = BTreeSet::new();
    let mut log = None;
    for fact in &history.facts {
        if let Fact::Audited { operation } = fact {
            audited.insert(*operation);
        } else if let Fact::AuditLog { records } = fact {
            log = Some(records);
        }
    }
    let Some(log) = log else {
        return Verdict::NothingSeen;
    };
    let mut counts: BTreeMap<OpId, usize> = BTreeMap::new();
    for operation in log {
        *counts.entry(*operation).or_default() += 1;
    }
    let check = |one: &Operation| {
        let Operation { id, op, outcome, .. } = one;
        let count = counts.get(id).copied().unwrap_or_default();
        let least = usize::from(*outcome == Outcome::Ok && audited.contains(id));
        let most = usize::from(*outcome != Outcome::Failed);
        let problem = || format!("operation {id} ({outcome:?}) has {count} records: {op:?}");
        (least..=most).contains(&count).then_some(count).ok_or_else(problem)
    };
    Verdict::from_count(history.operations.iter().map(check).sum())
}

/// Checks that the event of each acknowledged change arrives, that each event has a change that may
/// have taken effect, and that events arrive first in the order of the log.
pub fn webhooks(history: &History) -> Verdict {
    let arrived = match first_arrivals(history) {
        Ok(arrived) if arrived.is_empty() || !history.ended => return Verdict::NothingSeen,
        Ok(arrived) => arrived,
        Err(problem) => return Verdict::Violated(problem),
    };
    let mut causes: BTreeMap<&str, Vec<&Operation>> = BTreeMap::new();
    for (one, step) in steps(history) {
        if let Some(event) = &step.event {
            causes.entry(event).or_default().push(one);
        }
    }
    // Each object has each event once: further operations only repeat a request.
    let check = |(event, causes): (&&str, &Vec<&Operation>)| {
        let count = arrived.values().filter(|received| *received == event).count();
        let least = usize::from(causes.iter().any(|one| one.outcome == Outcome::Ok));
        let possible = causes.iter().filter(|one| one.outcome != Outcome::Failed);
        if (least..=possible.count()).contains(&count) {
            return Ok(count);
        }
        let causes: Vec<_> = causes.iter().map(|one| (one.id, one.outcome)).collect();
        Err(format!("{count} events \"{event}\" arrived for the operations {causes:?}"))
    };
    Verdict::from_count(causes.iter().map(check).sum())
}

/// Returns the events by their numbers, which follow the time in their ids.
fn first_arrivals(history: &History) -> Result<BTreeMap<u64, &str>, String> {
    let mut arrived: BTreeMap<u64, &str> = BTreeMap::new();
    for fact in &history.facts {
        let Fact::Delivered { id, event } = fact else {
            continue;
        };
        let number = id
            .rsplit('-')
            .next()
            .and_then(|digits| digits.parse().ok())
            .ok_or_else(|| format!("the id {id:?} of an event has no number"))?;
        let is_newest = arrived.last_key_value().is_none_or(|last| *last.0 < number);
        match arrived.insert(number, event) {
            None if !is_newest => return Err(format!("event {id} arrived after a later one")),
            Some(old) if old != event => return Err(format!("{old} and {event} have id {id}")),
            Some(_) | None => {}
        }
    }
    Ok(arrived)
}

/// Checks that a replaced certificate does not return, that no certificate is ordered without a
/// request, and that renewals work after the faults. Counts the replacements before the last one.
pub fn certificate(history: &History) -> Verdict {
    let may_renew = |one: &&Operation| one.op == Op::Renew && one.outcome != Outcome::Failed;
    // The first and the last order are not operations.
    let requests = history.operations.iter().filter(may_renew).count() + 2;
    let mut stored: Vec<&String> = Vec::new();
    for fact in &history.facts {
        if let Fact::Stored { certificate } = fact
            && stored.last() != Some(&certificate)
        {
            if stored.contains(&certificate) {
                return Verdict::Violated(format!(
                    "the replaced certificate {certificate} returned"
                ));
            }
            stored.push(certificate);
        } else if let Fact::Renewed { issued, problem } = fact {
            let excess = || format!("{issued} certificates were issued for {requests} requests");
            return Verdict::from_count(match problem {
                Some(problem) => Err(problem.clone()),
                None if *issued > requests => Err(excess()),
                None => Ok(stored.len().saturating_sub(1)),
            });
        }
    }
    Verdict::NothingSeen
}

/// Checks that the backup of each replica is valid and equals its state.
pub fn backup(history: &History) -> Verdict {
    let check = |fact: &Fact| {
        let Fact::Backup { problem } = fact else {
            return Ok(0);
        };
        problem.clone().map_or(Ok(1), Err)
    };
    Verdict::from_count(history.facts.iter().map(check).sum())
}

#[cfg(test)]
mod tests {
    use hydrascale_invariants::revocation::Kind;

    use super::super::testing::{done, failed, history, unknown};
    use super::*;
    use crate::history::{Answer, Effect, Step};

    fn with(operation: Operation, facts: Vec<Fact>) -> History {
        History { facts, ..history(vec![operation]) }
    }

    fn suspension() -> Operation {
        let step = Step {
            kind: Kind::User,
            credential: "a".to_owned(),
            effect: Effect::Revoke,
            action: "user.suspend".to_owned(),
            event: Some("userSuspended a".to_owned()),
        };
        done(7, Op::Credential(step), (1, 2), Answer::Nothing)
    }

    const fn is_red(verdict: &Verdict) -> bool {
        matches!(verdict, Verdict::Violated(_))
    }

    /// Asserts which of 0, 1 and 2 traces of a change `check` accepts, for each outcome.
    fn assert_counts(check: fn(&History) -> Verdict, facts: impl Fn(usize) -> Vec<Fact>) {
        for (operation, red) in [
            (suspension(), [true, false, true]),
            (unknown(suspension()), [false, false, true]),
            (failed(suspension()), [false, true, true]),
        ] {
            let found =
                [0, 1, 2].map(|count| is_red(&check(&with(operation.clone(), facts(count)))));
            assert_eq!(found, red, "{:?}", operation.outcome);
        }
    }

    fn delivered(number: usize, event: &str) -> Fact {
        Fact::Delivered { id: format!("1000-{number}"), event: event.to_owned() }
    }

    #[test]
    fn a_missing_or_surplus_audit_record_is_found() {
        assert_counts(audit, |count| {
            let records = vec![7; count];
            vec![Fact::Audited { operation: 7 }, Fact::AuditLog { records }]
        });
    }

    #[test]
    fn a_missing_or_surplus_event_is_found() {
        assert_counts(webhooks, |count| {
            let events = (0..count).map(|number| delivered(number, "userSuspended a"));
            events.chain([delivered(9, "test ")]).collect()
        });
    }

    #[test]
    fn an_event_may_be_repeated_but_not_overtaken() {
        let [one, two] = [delivered(1, "userSuspended a"), delivered(2, "test ")];
        let verdict = |facts| webhooks(&with(suspension(), facts));
        assert_eq!(verdict(vec![one.clone(), two.clone(), one.clone()]), Verdict::Holds(1));
        assert!(is_red(&verdict(vec![two, one.clone()])));
        assert!(is_red(&verdict(vec![one, delivered(1, "test ")])));
    }

    #[test]
    fn a_certificate_that_returns_or_was_not_requested_is_found() {
        let verdict = |seen: &str, issued, problem: Option<&str>| {
            let stored = seen.chars().map(|name| Fact::Stored { certificate: name.to_string() });
            let problem = problem.map(str::to_owned);
            let facts = stored.chain([Fact::Renewed { issued, problem }]).collect();
            certificate(&with(done(1, Op::Renew, (1, 2), Answer::Nothing), facts))
        };
        assert_eq!(verdict("aab", 3, None), Verdict::Holds(1));
        assert_eq!(verdict("aa", 2, None), Verdict::NothingSeen);
        assert!(is_red(&verdict("aba", 3, None)));
        assert!(is_red(&verdict("ab", 4, None)));
        assert!(is_red(&verdict("ab", 3, Some("not served"))));
    }

    #[test]
    fn one_bad_backup_is_found() {
        let facts = [None, Some("differs".to_owned())].map(|problem| Fact::Backup { problem });
        assert!(is_red(&backup(&with(suspension(), facts.into()))));
    }
}
