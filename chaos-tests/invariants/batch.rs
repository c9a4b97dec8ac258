//! A batch has the effects of its operations, one after the other.

use hydrascale_machine::Row;
use hydrascale_proto::state::v1::command::Op;
use hydrascale_proto::state::v1::{Batch, Command, MapStreamRow, Outcome, outcome};
use hydrascale_state::{Applied, ApplyContext, State, table_name};
use prost::Message;

use crate::Invariant::Sequence;
use crate::violation::require;
use crate::work::is_expensive;
use crate::{Step, Violation};

/// Checks a step if its command is a batch.
pub(crate) fn check(step: &Step<'_>, found: &mut Vec<Violation>) {
    let (Some(Op::Batch(batch)), Some(outcome::Result::Batch(answer))) =
        (&step.command.op, &step.applied.outcome.result)
    else {
        return;
    };
    // A refusal ends the shared savepoint, so the check leaves refused operations out.
    let pairs = batch.commands.iter().zip(&answer.outcomes);
    let accepted =
        pairs.filter(|(_, outcome)| matches!(outcome.result, Some(outcome::Result::Done(_))));
    let (commands, outcomes): (Vec<_>, Vec<_>) = accepted.map(|(a, b)| (a.clone(), b)).unzip();
    // Single commands have a work limit each, so they get further with large jobs.
    if commands.is_empty() || is_expensive(step.before) {
        return;
    }
    require!(
        found,
        Sequence,
        equals_single_commands(step, &commands, &outcomes),
        "the batch differs from its operations as single commands"
    );
    require!(
        found,
        Sequence,
        equals_separate_savepoints(step, commands),
        "the batch differs from its operations with a savepoint each"
    );
}

/// Compares all but the numbers of map streams, which contain the position in the log, and the
/// history of access, which has the result of each entry.
fn equals_single_commands(step: &Step<'_>, commands: &[Command], outcomes: &[&Outcome]) -> bool {
    let mut state = step.before.clone();
    let mut ctx = *step.ctx;
    for (command, expected) in commands.iter().zip(outcomes) {
        let Ok(applied) = state.apply(&ctx, command) else {
            return false;
        };
        if without_number(applied.outcome) != without_number((*expected).clone()) {
            return false;
        }
        ctx =
            ApplyContext { index: ctx.index + 1, now: applied.set_time.unwrap_or(ctx.now), ..ctx };
    }
    rows_without_numbers(&state).eq(rows_without_numbers(step.after))
}

fn without_number(mut outcome: Outcome) -> Outcome {
    if let Some(outcome::Result::Done(done)) = &mut outcome.result {
        done.stream_no = None;
    }
    outcome
}

fn rows_without_numbers(state: &State) -> impl Iterator<Item = Row> {
    let is_history =
        |row: &Row| matches!(table_name(&row.key), Some("access_changes" | "access_history"));
    state.rows().filter(move |row| !is_history(row)).map(|mut row| {
        if table_name(&row.key) == Some("map_streams") {
            let mut stream = MapStreamRow::decode(row.value).unwrap_or_default();
            stream.stream_no = None;
            row.value = stream.encode_to_vec().into();
        }
        row
    })
}

/// Compares state, outcomes, writes and change. With an operation that is refused at its end, a
/// batch takes a savepoint before each operation.
fn equals_separate_savepoints(step: &Step<'_>, mut commands: Vec<Command>) -> bool {
    let together = step.replay(&commands);
    let op = Some(Op::Batch(Batch::default()));
    commands.push(Command { op });
    let separate = step.replay(&commands);
    together == separate.map(|(state, applied)| (state, without_last_outcome(applied)))
}

fn without_last_outcome(mut applied: Applied) -> Applied {
    if let Some(outcome::Result::Batch(answer)) = &mut applied.outcome.result {
        answer.outcomes.pop();
    }
    applied
}

#[cfg(test)]
mod tests {
    use hydrascale_state::testing::op;

    use super::*;
    use crate::testing::Monitored;

    #[test]
    fn a_batch_with_the_effects_of_another_order_is_reported() {
        let [one, other] = [[2, 3], [3, 2]].map(|devices| {
            let ops = devices.map(|device| Some(op::register(device, "ann")));
            let commands = ops.map(|op| Command { op }).to_vec();
            Op::Batch(Batch { commands })
        });
        Monitored::new().apply(one.clone());
        let found = Monitored::new().pretend(one, other);
        assert!(found.contains(&Sequence), "{found:?}");
    }
}
