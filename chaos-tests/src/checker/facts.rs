//! Checkers of the cluster's certificate and of backups.

use super::verdict::Verdict;
use crate::{
    history::{Fact, History, Op, Operation},
    outcome::Outcome,
};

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
    use super::super::testing::{done, history};
    use super::*;
    use crate::history::Answer;

    /// Returns a history with one request for a renewal.
    fn with(facts: Vec<Fact>) -> History {
        History { facts, ..history(vec![done(1, Op::Renew, (1, 2), Answer::Nothing)]) }
    }

    const fn is_red(verdict: &Verdict) -> bool {
        matches!(verdict, Verdict::Violated(_))
    }

    #[test]
    fn a_certificate_that_returns_or_was_not_requested_is_found() {
        let verdict = |seen: &str, issued, problem: Option<&str>| {
            let stored = seen.chars().map(|name| Fact::Stored { certificate: name.to_string() });
            let problem = problem.map(str::to_owned);
            let facts = stored.chain([Fact::Renewed { issued, problem }]).collect();
            certificate(&with(facts))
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
        assert!(is_red(&backup(&with(facts.into()))));
    }
}
