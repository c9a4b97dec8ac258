//! Checks that credentials stop working after their revocation, work before it and after their
//! restoration, and that a login link is decided once.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use hydrascale_invariants::revocation::{self, Kind, Revocation, Use};

use super::verdict::Verdict;
use crate::{
    history::{Answer, Effect, History, Op, Operation, Step},
    outcome::Outcome,
};

/// Returns the operations on credentials.
pub(super) fn steps(history: &History) -> impl Iterator<Item = (&Operation, &Step)> {
    history.operations.iter().filter_map(|one| {
        let Op::Credential(step) = &one.op else {
            return None;
        };
        Some((one, step))
    })
}

/// Checks the credentials of a kind. Counts the uses that a revocation has stopped. There is nothing
/// to check if an action never succeeded: a credential that never works is also never used late.
pub fn check(history: &History, kind: Kind) -> Verdict {
    let mut lives: BTreeMap<&str, Life<'_>> = BTreeMap::new();
    let refused: BTreeSet<_> = steps(history)
        .filter(|(one, _)| matches!(one.answer, Answer::Refused { .. }))
        .map(|(_, step)| &step.credential)
        .collect();
    let mut tried = BTreeSet::new();
    let mut succeeded = BTreeSet::new();
    for (one, step) in steps(history).filter(|(_, step)| step.kind == kind) {
        let name = step.credential.as_str();
        let steps = Vec::new();
        let life = lives.entry(name).or_insert(Life { kind, name, steps });
        life.steps.push((one, step.effect));
        if step.effect != Effect::Retire {
            tried.insert(&step.action);
            // The answer to a deletion may be lost, and its repetition is then refused.
            let is_lost = (step.effect, one.outcome) == (Effect::Revoke, Outcome::Unknown)
                && refused.contains(&step.credential);
            succeeded.extend((one.outcome == Outcome::Ok || is_lost).then_some(&step.action));
        }
    }
    match lives.values().map(Life::check).sum() {
        Ok(_) if tried != succeeded => Verdict::NothingSeen,
        stopped => Verdict::from_count(stopped),
    }
}

/// Operations on one credential. Its uses start after its creation was acknowledged.
struct Life<'a> {
    kind: Kind,
    name: &'a str,
    steps: Vec<(&'a Operation, Effect)>,
}

impl Life<'_> {
    fn check(&self) -> Result<usize, String> {
        let Self { kind, name, .. } = self;
        let revocations: Vec<_> = self.acknowledged(Effect::Revoke).collect();
        let uses: Vec<_> = self.acknowledged(Effect::Use).collect();
        if *kind == Kind::LoginLink && !uses.is_empty() && uses.len() + revocations.len() > 1 {
            let ids: Vec<_> = uses.iter().chain(&revocations).map(|one| one.id).collect();
            return Err(format!("the operations {ids:?} all decided login {name}"));
        }
        let revocations: Vec<_> = revocations.iter().map(|one| self.revocation(one)).collect();
        let uses: Vec<_> = uses.iter().map(|one| self.as_use(one)).collect();
        if let Some(late) = revocation::check(&revocations, &uses).first() {
            return Err(late.to_string());
        }
        let mut refused = Vec::new();
        for one in self.with(Effect::Use) {
            let Answer::Refused { reason } = &one.answer else {
                continue;
            };
            if self.is_valid_during(one) {
                let id = one.id;
                return Err(format!("operation {id}: valid {kind:?} {name} was refused: {reason}"));
            }
            refused.push(self.as_use(one));
        }
        Ok(revocation::check(&revocations, &refused).len())
    }

    fn revocation(&self, one: &Operation) -> Revocation {
        let may_follow = |restore: &&Operation| restore.end.is_none_or(|end| end > one.call);
        let restorations = self.possible(Effect::Restore).filter(may_follow);
        Revocation {
            kind: self.kind,
            credential: self.name.to_owned(),
            acknowledged: Duration::from_nanos(end(one)),
            restored: restorations.map(|restoration| Duration::from_nanos(restoration.call)).min(),
        }
    }

    fn as_use(&self, one: &Operation) -> Use {
        Use {
            kind: self.kind,
            credential: self.name.to_owned(),
            started: Duration::from_nanos(one.call),
            ended: Duration::from_nanos(end(one)),
            stale: one.answer == Answer::Stale,
        }
    }

    /// Returns true if every operation that may have revoked the credential before the end of
    /// `used` was undone before its start.
    fn is_valid_during(&self, used: &Operation) -> bool {
        let is_undone = |revoke: &Operation| {
            let mut restorations = self.acknowledged(Effect::Restore);
            restorations
                .any(|restoration| end(revoke) < restoration.call && end(restoration) < used.call)
        };
        let consuming = self.possible(Effect::Use).filter(|_| self.kind == Kind::LoginLink);
        self.possible(Effect::Revoke)
            .filter(|revoke| !is_undone(revoke))
            .chain(self.possible(Effect::Retire))
            .chain(consuming)
            .all(|one| one.call > end(used))
    }

    fn with(&self, effect: Effect) -> impl Iterator<Item = &Operation> {
        let steps = self.steps.iter().filter(move |step| step.1 == effect);
        steps.map(|step| step.0)
    }

    fn acknowledged(&self, effect: Effect) -> impl Iterator<Item = &Operation> {
        self.with(effect).filter(|one| one.outcome == Outcome::Ok)
    }

    fn possible(&self, effect: Effect) -> impl Iterator<Item = &Operation> {
        self.with(effect).filter(|one| one.outcome != Outcome::Failed)
    }
}

fn end(one: &Operation) -> u64 {
    one.end.unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::super::testing::{done, failed, history, unknown};
    use super::*;
    use Effect::{Restore, Revoke};

    /// Returns a step that starts at this second and takes half a second.
    fn at(second: u64, effect: Effect) -> Operation {
        let step = Step {
            kind: Kind::User,
            credential: "a".to_owned(),
            effect,
            action: format!("{effect:?}"),
            event: None,
        };
        let call = second * 1_000_000_000;
        done(second, Op::Credential(step), (call, call + 500_000_000), Answer::Nothing)
    }

    fn works(second: u64) -> Operation {
        at(second, Effect::Use)
    }

    fn refused(second: u64) -> Operation {
        let reason = String::new();
        Operation { answer: Answer::Refused { reason }, ..failed(works(second)) }
    }

    fn verdict(kind: Kind, mut operations: Vec<Operation>) -> Verdict {
        for one in &mut operations {
            if let Op::Credential(step) = &mut one.op {
                step.kind = kind;
            }
        }
        check(&history(operations), kind)
    }

    fn is_red(kind: Kind, operations: Vec<Operation>) -> bool {
        matches!(verdict(kind, operations), Verdict::Violated(_))
    }

    #[test]
    fn a_whole_life_holds() {
        let life = vec![works(1), at(2, Revoke), works(2), refused(5), at(6, Restore), works(7)];
        assert_eq!(verdict(Kind::User, life), Verdict::Holds(1));
    }

    #[test]
    fn a_use_after_an_acknowledged_revocation_is_found() {
        assert!(is_red(Kind::User, vec![at(2, Revoke), works(4)]));
        assert!(is_red(Kind::User, vec![at(2, Revoke), failed(at(3, Restore)), works(4)]));
        assert!(!is_red(Kind::User, vec![at(2, Revoke), unknown(at(3, Restore)), works(4)]));
        assert!(!is_red(Kind::User, vec![unknown(at(2, Revoke)), works(4)]));
    }

    #[test]
    fn a_stale_read_has_a_longer_bound() {
        let stale = |second| Operation { answer: Answer::Stale, ..works(second) };
        assert!(!is_red(Kind::ApiKey, vec![at(2, Revoke), stale(13)]));
        assert!(is_red(Kind::ApiKey, vec![at(2, Revoke), stale(14)]));
    }

    #[test]
    fn the_refusal_of_a_valid_credential_is_found() {
        assert!(is_red(Kind::User, vec![failed(at(2, Revoke)), refused(3)]));
        assert!(is_red(Kind::User, vec![at(2, Revoke), at(3, Restore), refused(4)]));
        let delayed = vec![unknown(at(1, Revoke)), at(2, Revoke), at(3, Restore), refused(4)];
        assert!(!is_red(Kind::User, delayed));
    }

    #[test]
    fn a_login_that_is_decided_twice_is_found() {
        assert!(is_red(Kind::LoginLink, vec![works(1), works(1)]));
        assert!(is_red(Kind::LoginLink, vec![works(1), at(2, Revoke)]));
        assert!(!is_red(Kind::LoginLink, vec![unknown(works(1)), refused(2)]));
    }

    #[test]
    fn a_credential_that_never_worked_or_was_never_refused_proves_nothing() {
        for life in [vec![at(2, Revoke), refused(5)], vec![works(1), at(2, Revoke)]] {
            assert_eq!(verdict(Kind::ApiKey, life), Verdict::NothingSeen);
        }
    }
}
