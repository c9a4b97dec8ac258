//! Builders of histories for the checkers' tests, and a reference for the linearizability search.

use super::{
    linear::{Interval, Model as _},
    register::{Register, Step},
};
use crate::{
    history::{Answer, History, Op, Operation},
    outcome::Outcome,
};

/// Returns a complete history with these operations.
pub(super) fn history(operations: Vec<Operation>) -> History {
    History { operations, ended: true, ..History::default() }
}

/// Returns an operation that succeeded.
pub(super) fn done(id: u64, op: Op, times: (u64, u64), answer: Answer) -> Operation {
    Operation {
        id,
        process: 1,
        op,
        call: times.0,
        end: Some(times.1),
        outcome: Outcome::Ok,
        answer,
    }
}

/// Returns the operation with the outcome [`Outcome::Failed`].
pub(super) fn failed(operation: Operation) -> Operation {
    Operation { outcome: Outcome::Failed, ..operation }
}

/// Returns the operation with the outcome [`Outcome::Unknown`].
pub(super) fn unknown(operation: Operation) -> Operation {
    Operation { end: None, outcome: Outcome::Unknown, answer: Answer::Nothing, ..operation }
}

/// Tries every order of every subset of the operations without an end.
pub(super) fn brute_force(
    operations: &[Interval<Step>],
    taken: &mut Vec<usize>,
    state: u64,
) -> bool {
    let is_left = |index: &usize| !taken.contains(index);
    let left: Vec<usize> = (0..operations.len()).filter(is_left).collect();
    if left.iter().all(|index| operations[*index].end.is_none()) {
        return true;
    }
    let ends = left.iter().filter_map(|index| operations[*index].end);
    let first_end = ends.min().unwrap();
    for index in left {
        if operations[index].call > first_end {
            continue;
        }
        if let Some(after) = Register.apply(&state, &operations[index].step) {
            taken.push(index);
            let found = brute_force(operations, taken, after);
            taken.pop();
            if found {
                return true;
            }
        }
    }
    false
}
