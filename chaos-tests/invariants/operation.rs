//! Division of a command into its operations, each with the states before and after it.

use hydrascale_proto::state::v1::command::Op;
use hydrascale_proto::state::v1::{AuditEntry, Audited, Batch, Command, Outcome, Tick, outcome};
use hydrascale_state::rights::{Area, Rights};
use hydrascale_state::{Applied, Authority, State};
use hydrascale_types::{Timestamp, UserId};

use crate::Step;

/// Stands for the deadlines that are due before the first operation of a command.
const DEADLINES: &Op = &Op::Tick(Tick {});

/// Operation that is neither a batch nor audited, with its effect.
pub(crate) struct Operation<'a> {
    pub(crate) op: &'a Op,
    /// Entries of the audited commands around the operation, the innermost first.
    pub(crate) entries: Vec<&'a AuditEntry>,
    /// The audited commands themselves, in the same order.
    pub(crate) audits: Vec<&'a Audited>,
    /// True if the caller's credential is limited to users or tags.
    pub(crate) is_limited: bool,
    /// True if the operation comes from the cluster itself or from one of its operators.
    pub(crate) is_operator: bool,
    /// User as whom the caller acts.
    pub(crate) caller: Option<UserId>,
    /// ID in the outcome; `None` if the operation was refused.
    pub(crate) done: Option<u64>,
    pub(crate) before: State,
    pub(crate) after: State,
    /// Time up to which the deadlines of `before` were processed.
    pub(crate) earlier: Timestamp,
    /// Time of `after`.
    pub(crate) now: Timestamp,
}

impl Operation<'_> {
    /// Returns the parts of a transaction, or else the operation itself.
    pub(crate) fn parts(&self) -> Vec<&Op> {
        let Op::Transaction(transaction) = self.op else { return vec![self.op] };
        transaction.commands.iter().filter_map(|command| command.op.as_ref()).collect()
    }
}

impl Step<'_> {
    /// Applies these commands as a batch in place of the step's command. An empty batch only
    /// processes the deadlines.
    pub(crate) fn replay(&self, commands: &[Command]) -> Option<(State, Applied)> {
        let op = Some(Op::Batch(Batch { commands: commands.to_vec() }));
        let mut state = self.before.clone();
        let applied = state.apply(self.ctx, &Command { op }).ok()?;
        Some((state, applied))
    }

    /// Returns the deadlines and then the operations of the command. The states between them come
    /// from applying the first operations again; the last state is always that of the step.
    pub(crate) fn operations(&self, ticked: State, earlier: Timestamp) -> Vec<Operation<'_>> {
        let (commands, outcomes) = match (&self.command.op, &self.applied.outcome.result) {
            (Some(Op::Batch(batch)), Some(outcome::Result::Batch(answer))) => {
                (&batch.commands[..], &answer.outcomes[..])
            }
            _ => (std::slice::from_ref(self.command), std::slice::from_ref(&self.applied.outcome)),
        };
        let mut state = ticked.clone();
        let mut now = self.ctx.now;
        let mut all = vec![Operation {
            op: DEADLINES,
            entries: Vec::new(),
            audits: Vec::new(),
            is_limited: false,
            is_operator: true,
            caller: None,
            done: Some(0),
            before: self.before.clone(),
            after: ticked,
            earlier,
            now,
        }];
        for (count, (command, outcome)) in (1..).zip(commands.iter().zip(outcomes)) {
            let replayed = (count < commands.len()).then(|| self.replay(&commands[..count]));
            let (after, set_time) = match replayed.flatten() {
                Some((after, applied)) => (after, applied.set_time),
                None => (self.after.clone(), self.applied.set_time),
            };
            let (op, audits) = unwrap_audited(command);
            let callers = audits
                .iter()
                .filter_map(|audit| audit.caller.as_ref())
                .filter_map(|caller| Authority::of_caller(&state, caller.credential.as_ref()));
            let callers = Vec::from_iter(callers);
            all.push(Operation {
                op,
                entries: audits.iter().filter_map(|audit| audit.entry.as_ref()).collect(),
                audits,
                is_limited: callers.iter().any(Authority::is_limited),
                is_operator: callers
                    .first()
                    .is_none_or(|caller| caller.rights.covers(Rights::write(Area::Tailnets))),
                caller: callers.first().and_then(Authority::user),
                done: done_id(outcome),
                before: std::mem::replace(&mut state, after.clone()),
                after,
                earlier: std::mem::replace(&mut now, set_time.unwrap_or(self.ctx.now)),
                now,
            });
        }
        all
    }
}

fn unwrap_audited(command: &Command) -> (&Op, Vec<&Audited>) {
    let op = command.op.as_ref().unwrap_or(DEADLINES);
    if let Op::Audited(audited) = op
        && let Some(inner) = &audited.command
    {
        let (op, mut audits) = unwrap_audited(inner);
        audits.push(audited);
        return (op, audits);
    }
    (op, Vec::new())
}

const fn done_id(outcome: &Outcome) -> Option<u64> {
    match &outcome.result {
        Some(outcome::Result::Done(done)) => Some(done.id),
        Some(outcome::Result::Refusal(_) | outcome::Result::Batch(_)) | None => None,
    }
}
