//! Builders of histories for the checkers' tests.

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
