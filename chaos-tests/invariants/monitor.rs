//! Invariants of a log of commands.

use hydrascale_proto::state::v1::{Command, outcome};
use hydrascale_state::{Applied, ApplyContext, State};
use hydrascale_types::Timestamp;

use crate::Invariant::Atomic;
use crate::absence::Absences;
use crate::access_history::Past;
use crate::credentials::Credentials;
use crate::ephemeral::EphemeralNodes;
use crate::ids::Ids;
use crate::undo::DeletedNodes;
use crate::violation::require;
use crate::work::RevokedNodes;
use crate::{
    Violation, access, accounts, address_pools, audit, batch, bounds, change, check_state,
    creators, events, guests, history, inventories, log_streams, paths, preconditions, reviews,
    running_time, settings, work,
};

/// Command with its effect.
#[derive(Clone, Copy, Debug)]
pub struct Step<'a> {
    /// Position and time of the command.
    pub ctx: &'a ApplyContext,
    /// Command of the log.
    pub command: &'a Command,
    /// State to which the command was applied.
    pub before: &'a State,
    /// State that resulted.
    pub after: &'a State,
    /// Result of apply.
    pub applied: &'a Applied,
}

/// Checks the commands of one log, and remembers what later commands must not undo.
#[derive(Clone, Debug, Default)]
pub struct Monitor {
    credentials: Credentials,
    ids: Ids,
    absences: Absences,
    ephemeral: EphemeralNodes,
    deleted: DeletedNodes,
    revoked: RevokedNodes,
    past: Past,
    /// Time after the previous command.
    now: Option<Timestamp>,
}

impl Monitor {
    /// Checks the next command of the log, and the state after it with [`check_state`].
    pub fn observe(&mut self, step: &Step<'_>) -> Vec<Violation> {
        let mut found = Vec::new();
        let now = step.applied.set_time.unwrap_or(step.ctx.now);
        let earlier = self.now.replace(now).unwrap_or(step.ctx.now);
        let Some((ticked, deadlines)) = step.replay(&[]) else {
            return found;
        };
        if let Some(outcome::Result::Refusal(refusal)) = &step.applied.outcome.result {
            let reason = &refusal.reason;
            let applied = step.applied;
            let is_same = (&applied.writes, &applied.change, applied.set_time)
                == (&deadlines.writes, &deadlines.change, None);
            require!(found, Atomic, is_same, "the refusal {reason} has writes or a change");
        }
        let operations = step.operations(ticked, earlier);
        for (position, operation) in operations.iter().enumerate() {
            if operation.done.is_none() {
                let is_same = operation.before == operation.after;
                require!(found, Atomic, is_same, "refused operation {position} changed the state");
                continue;
            }
            events::check(operation, &mut found);
            access::check(operation, &mut found);
            accounts::check(operation, &mut found);
            address_pools::check(operation, &mut found);
            paths::check(operation, &mut found);
            preconditions::check(operation, &mut found);
            history::check(operation, &mut found);
            guests::check(operation, &mut found);
            inventories::check(operation, &mut found);
            log_streams::check(operation, &mut found);
            reviews::check(operation, &mut found);
            running_time::check(operation, &mut found);
            settings::check(operation, &mut found);
            work::check(operation, &mut found);
            if position == 1 {
                work::check_progress(operation, &mut found);
            }
            self.revoked.observe(operation, &mut found);
            self.deleted.observe(operation, &mut found);
            self.absences.observe(operation, &mut found);
            self.ephemeral.observe(operation, &mut found);
            // Most commands find no deadline due.
            if position > 0 || !deadlines.writes.is_empty() {
                self.credentials.observe(operation, step.ctx.index, &mut found);
                preconditions::check_callers(operation, &mut found);
                self.ids.observe(operation, &mut found);
                audit::check_records(operation, &mut found);
                creators::check_ends(operation, &mut found);
                creators::check_new_holder(operation, &mut found);
            }
        }
        audit::check_writes(step, &operations, &mut found);
        change::check(step, earlier, now, &mut found);
        self.past.observe(step, earlier, &mut found);
        batch::check(step, &mut found);
        bounds::check_backlog(step, now, &mut found);
        bounds::check_deadlines(step.after, now, &mut found);
        found.extend(check_state(step.after));
        found
    }
}

#[cfg(test)]
mod tests {
    use hydrascale_proto::state::v1::Batch;
    use hydrascale_proto::state::v1::command::Op;
    use hydrascale_state::testing::op;

    use super::*;
    use crate::testing::Monitored;

    #[test]
    fn a_refusal_that_changes_the_state_is_reported_also_in_a_batch() {
        let refused = op::delete_node(9);
        let commands = [refused.clone(), op::create_user("bob"), refused.clone()]
            .map(|op| Command { op: Some(op) })
            .to_vec();
        for op in [refused, Op::Batch(Batch { commands })] {
            Monitored::new().apply(op.clone());
            let found = Monitored::new().forge(op, |after, _| {
                *after = Monitored::new().with(op::create_user("eve")).state;
            });
            assert!(found.contains(&Atomic), "{found:?}");
        }
    }

    #[test]
    fn a_refusal_that_writes_a_row_is_reported() {
        let writes = Monitored::new().apply(op::create_user("bob")).writes;
        let refused = op::delete_node(9);
        let found = Monitored::new().forge(refused, |_, applied| applied.writes = writes);
        assert_eq!(found, [Atomic]);
    }
}
