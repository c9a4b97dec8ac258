//! Number of times that each command was applied, refused, and in flight during a fault.

use std::collections::BTreeMap;

use hydrascale_proto::state::v1::command::Op;
use hydrascale_proto::state::v1::{Outcome, outcome};
use serde::{Deserialize, Serialize};

use super::{ALL, name};

/// Counts by the name of a command. The commands inside `Batch` and `Audited` count, too.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Coverage(pub BTreeMap<String, Counts>);

/// Counts of one command.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Counts {
    /// Times that it succeeded.
    pub applied: u64,
    /// Times that it was refused.
    pub refused: u64,
    /// Times that it was in flight during a fault.
    pub in_flight: u64,
}

impl Coverage {
    /// Counts a command as applied or refused.
    pub fn record(&mut self, op: &Op, outcome: &Outcome) {
        let counts = self.of(name(op));
        match &outcome.result {
            Some(outcome::Result::Done(_) | outcome::Result::Batch(_)) => counts.applied += 1,
            Some(outcome::Result::Refusal(_)) | None => counts.refused += 1,
        }
        if let Some(outcome::Result::Batch(batch)) = &outcome.result {
            for (op, outcome) in inner(op).zip(&batch.outcomes) {
                self.record(op, outcome);
            }
        } else {
            inner(op).for_each(|op| self.record(op, outcome));
        }
    }

    /// Counts a command as in flight during a fault.
    pub fn record_in_flight(&mut self, op: &Op) {
        self.of(name(op)).in_flight += 1;
        inner(op).for_each(|op| self.record_in_flight(op));
    }

    /// Adds the counts of another run.
    pub fn add(&mut self, other: &Self) {
        for (name, more) in &other.0 {
            let counts = self.of(name);
            counts.applied += more.applied;
            counts.refused += more.refused;
            counts.in_flight += more.in_flight;
        }
    }

    /// Returns the commands that never succeeded.
    pub fn never_applied(&self) -> Vec<&'static str> {
        self.never(|counts| counts.applied)
    }

    /// Returns the commands that were never in flight during a fault.
    pub fn never_in_flight(&self) -> Vec<&'static str> {
        self.never(|counts| counts.in_flight)
    }

    /// Returns the commands whose count is zero.
    pub fn never(&self, count: impl Fn(&Counts) -> u64) -> Vec<&'static str> {
        let is_zero = |name: &&str| self.0.get(*name).map_or(0, &count) == 0;
        ALL.iter().copied().filter(is_zero).collect()
    }

    fn of(&mut self, name: &str) -> &mut Counts {
        self.0.entry(name.to_owned()).or_default()
    }
}

/// Returns the commands that a `Batch` or an `Audited` contains.
pub fn inner(op: &Op) -> impl Iterator<Item = &Op> {
    let mut commands = Vec::new();
    if let Op::Batch(batch) = op {
        commands.extend(&batch.commands);
    } else if let Op::Audited(audited) = op {
        commands.extend(audited.command.as_deref());
    }
    commands.into_iter().filter_map(|command| command.op.as_ref())
}
