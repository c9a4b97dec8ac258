//! Checks that registers are linearizable: every read, write and swap takes effect at one moment
//! between its invocation and its completion.
//!
//! Registers are independent, so each is checked alone. If no value is written twice, that settles
//! most operations of unknown outcome before the search: an operation whose value was observed gets
//! an end, and an operation whose value was never observed is included only if there is no order
//! without it.

use std::collections::{BTreeMap, BTreeSet};

use super::{
    linear::{self, Interval, Model, Search},
    verdict::Verdict,
};
use crate::{
    history::{Answer, History, Op, Operation},
    outcome::Outcome,
};

/// Limit of visited states per register.
const STATES_MAX: usize = 400_000;
/// Memory limit for these states; each has one bit per operation.
const STATE_BYTES_MAX: usize = 256 * 1024 * 1024;

/// Operation on one register, with its result.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// Read this value.
    Read(u64),
    /// Wrote this value.
    Write(u64),
    /// Replaced the first value by the second.
    Swap(u64, u64),
    /// Swap refused: the register did not have this value.
    Mismatch(u64),
}

impl Step {
    const fn writes(self) -> Option<u64> {
        match self {
            Self::Write(value) | Self::Swap(_, value) => Some(value),
            Self::Read(_) | Self::Mismatch(_) => None,
        }
    }

    /// Returns the value before the operation, if the operation observed it.
    const fn sees(self) -> Option<u64> {
        match self {
            Self::Read(value) | Self::Swap(value, _) => Some(value),
            Self::Write(_) | Self::Mismatch(_) => None,
        }
    }
}

/// Register with initial value 0.
#[derive(Clone, Copy, Debug)]
pub struct Register;

impl Model for Register {
    type State = u64;
    type Step = Step;

    fn initial(&self) -> u64 {
        0
    }

    fn apply(&self, state: &u64, step: &Step) -> Option<u64> {
        let (fits, after) = match *step {
            Step::Read(value) => (*state == value, *state),
            Step::Write(value) => (true, value),
            Step::Swap(from, to) => (*state == from, to),
            Step::Mismatch(from) => (*state != from, *state),
        };
        fits.then_some(after)
    }
}

/// Checks every register of a history.
pub fn check(history: &History) -> Verdict {
    check_within(history, STATES_MAX)
}

fn check_within(history: &History, states_max: usize) -> Verdict {
    let mut registers: BTreeMap<&str, Vec<(&Operation, Interval<Step>)>> = BTreeMap::new();
    for operation in &history.operations {
        if let Some((key, interval)) = interval_of(operation) {
            registers.entry(key).or_default().push((operation, interval));
        }
    }
    let verdicts = registers.iter().map(|(key, done)| check_one(key, done, states_max));
    Verdict::of_all(verdicts)
}

fn check_one(key: &str, done: &[(&Operation, Interval<Step>)], states_max: usize) -> Verdict {
    let intervals = done.iter().map(|(_, interval)| interval.clone());
    let (found, origins) = order(intervals.enumerate().collect(), states_max);
    match found {
        Search::Linearizable => Verdict::Holds(done.len()),
        Search::GaveUp { states } => {
            Verdict::GaveUp(format!("register {key}: no result after {states} states"))
        }
        Search::Impossible { placed, stuck } => {
            let stuck = origins.get(stuck).and_then(|origin| done.get(*origin)).map_or_else(
                String::new,
                |(operation, interval)| {
                    let Operation { id, process, .. } = operation;
                    format!("{:?} of process {process} (operation {id})", interval.step)
                },
            );
            Verdict::Violated(format!(
                "register {key}: {stuck} fits no order; {placed} of {} operations can be ordered",
                origins.len()
            ))
        }
    }
}

/// Looks for a valid order. Returns the result and the indices of the intervals that were searched.
fn order(mut intervals: Vec<(usize, Interval<Step>)>, states_max: usize) -> (Search, Vec<usize>) {
    let look = |intervals: &[(usize, Interval<Step>)]| {
        let (origins, steps): (Vec<usize>, Vec<Interval<Step>>) = intervals.iter().cloned().unzip();
        let states_max = states_max.min(STATE_BYTES_MAX / (steps.len() / 8 + 64));
        (linear::search(&Register, &steps, states_max), origins)
    };
    let unseen = settle(&mut intervals);
    // Operations that may never have taken effect can be left out of the order.
    let found = look(&intervals);
    if found.0 == Search::Linearizable || unseen.is_empty() {
        return found;
    }
    let unseen = merge_values(unseen, &intervals);
    intervals.extend(unseen);
    look(&intervals)
}

/// Gives one value to the operations whose values nothing else mentions, since no result can tell
/// these values apart. The search would otherwise try every subset of these operations.
fn merge_values(
    mut unseen: Vec<(usize, Interval<Step>)>,
    others: &[(usize, Interval<Step>)],
) -> Vec<(usize, Interval<Step>)> {
    let mentioned: BTreeSet<u64> = others
        .iter()
        .chain(&unseen)
        .filter_map(|(_, one)| match one.step {
            Step::Read(value) | Step::Swap(value, _) | Step::Mismatch(value) => Some(value),
            Step::Write(_) => None,
        })
        .collect();
    let mut merged = None;
    for (_, one) in &mut unseen {
        if let Step::Write(value) | Step::Swap(_, value) = &mut one.step
            && !mentioned.contains(value)
        {
            *value = *merged.get_or_insert(*value);
        }
    }
    unseen
}

/// Returns the register and the interval of an operation, if it constrains the order.
fn interval_of(operation: &Operation) -> Option<(&str, Interval<Step>)> {
    let (key, step) = match (&operation.op, operation.outcome, &operation.answer) {
        (Op::Read { key }, Outcome::Ok, Answer::Value { value }) => (key, Step::Read(*value)),
        (Op::Write { key, value }, Outcome::Ok | Outcome::Unknown, _) => (key, Step::Write(*value)),
        (Op::Swap { key, from, to }, Outcome::Ok | Outcome::Unknown, _) => {
            (key, Step::Swap(*from, *to))
        }
        (Op::Swap { key, from, .. }, Outcome::Failed, Answer::Mismatch) => {
            (key, Step::Mismatch(*from))
        }
        (_, _, _) => return None,
    };
    let (call, end) = (operation.call, operation.end);
    Some((key, Interval { step, call, end }))
}

/// Gives an end to operations whose value was observed, and removes operations whose value was
/// never observed. The removed operations can only explain a mismatch; they are returned if there
/// is one.
fn settle(intervals: &mut Vec<(usize, Interval<Step>)>) -> Vec<(usize, Interval<Step>)> {
    let mut written = BTreeSet::from([0]);
    let mut values = intervals.iter().filter_map(|(_, one)| one.step.writes());
    if !values.all(|value| written.insert(value)) {
        return Vec::new();
    }
    while tighten(intervals) {}
    let wanted: BTreeSet<u64> = intervals.iter().filter_map(|(_, one)| one.step.sees()).collect();
    let is_seen = |one: &Interval<Step>| {
        one.end.is_some() || one.step.writes().is_some_and(|value| wanted.contains(&value))
    };
    let (seen, unseen) = std::mem::take(intervals).into_iter().partition(|(_, one)| is_seen(one));
    *intervals = seen;
    let is_mismatch = |one: &Interval<Step>| matches!(one.step, Step::Mismatch(_));
    match intervals.iter().any(|(_, one)| is_mismatch(one)) {
        true => unseen,
        false => Vec::new(),
    }
}

/// Sets the end of each open operation to the end of the first operation that observed its value.
/// Returns true if an end was set.
fn tighten(intervals: &mut [(usize, Interval<Step>)]) -> bool {
    let mut first_seen: BTreeMap<u64, u64> = BTreeMap::new();
    for (_, one) in intervals.iter() {
        if let (Some(value), Some(end)) = (one.step.sees(), one.end) {
            let first = first_seen.entry(value).or_insert(end);
            *first = end.min(*first);
        }
    }
    let mut news = false;
    for (_, one) in intervals.iter_mut().filter(|(_, one)| one.end.is_none()) {
        let seen = one.step.writes().and_then(|value| first_seen.get(&value));
        // A value that was observed before its invocation keeps no end: the search reports the
        // violation.
        if let Some(end) = seen.filter(|end| **end >= one.call) {
            one.end = Some(*end);
            news = true;
        }
    }
    news
}

#[cfg(test)]
mod tests;
