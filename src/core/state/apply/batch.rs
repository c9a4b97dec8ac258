//! Batches: several operations in one command, each with its own outcome.
//!
//! After a savepoint every change of a map copies a path of its tree. The operations that come in
//! storms therefore share one savepoint if they can.
//!
//! When the entry has reached its work limit, the remaining operations are left to their proposer, which
//! sends them again. The first operation always runs.

use hydrascale_proto::state::v1::{Batch, BatchOutcome, Command, Outcome, outcome};

use super::commands::SavepointUse;
use super::result::{OpResult, invalid};
use super::txn::Txn;
use super::work::entry_full;
use crate::{State, reason};

impl Txn<'_> {
    pub(crate) fn batch(&mut self, commands: &[Command]) -> BatchOutcome {
        let savepoint = self.savepoint();
        let outcomes = match self.run_together(commands, &savepoint.state) {
            Some(outcomes) => {
                self.keep(savepoint);
                outcomes
            }
            None => {
                self.roll_back(savepoint);
                self.work.restart(1);
                self.run_separately(commands)
            }
        };
        BatchOutcome { outcomes }
    }

    /// Refuses a batch inside another command.
    pub(crate) fn nested_batch(&self, _: &Batch) -> OpResult {
        Err(invalid(reason::batch_nested()))
    }

    fn run_separately(&mut self, commands: &[Command]) -> Vec<Outcome> {
        let run = |(position, command): (u32, &Command)| Outcome {
            result: command.op.as_ref().map(|op| match self.work.is_spent() {
                true => outcome::Result::Refusal(entry_full()),
                false => self.run(op, position),
            }),
        };
        (0..).zip(commands).map(run).collect()
    }

    /// Runs the operations without a savepoint between them. Returns `None` unless the result
    /// equals the result of [`Self::run_separately`]: if one is refused, or if the state before
    /// each is needed to derive events or to elect routers.
    fn run_together(&mut self, commands: &[Command], before: &State) -> Option<Vec<Outcome>> {
        if !before.webhooks.rows.is_empty() {
            return None;
        }
        let mut outcomes = Vec::with_capacity(commands.len());
        for (position, command) in (0..).zip(commands) {
            let op =
                command.op.as_ref().filter(|op| SavepointUse::of(op) == SavepointUse::Shared)?;
            if self.work.is_spent() {
                return None;
            }
            let done = self.dispatch_in_bounds(op, position).ok()?;
            self.process_deadlines();
            outcomes.push(Outcome { result: Some(outcome::Result::Done(done)) });
        }
        let mut changed = self.change.nodes.keys().filter_map(|id| before.node(*id));
        let has_router = changed.any(|node| {
            !node.approved_routes.is_empty() || before.services.reports.contains_key(&node.id)
        });
        (!has_router && !self.change.signatures).then_some(outcomes)
    }
}

#[cfg(test)]
impl State {
    /// Panics unless the commands have the same effects as a batch and one after the other.
    pub(crate) fn assert_batch_is_sequence(&self, ctx: &super::ApplyContext, commands: &[Command]) {
        let [mut batched, mut separate] = [(); 2].map(|()| Txn::new(self.clone(), ctx));
        let outcomes = batched.batch(commands).outcomes;
        assert_eq!(outcomes, separate.run_separately(commands));
        assert_eq!(batched.finish(), separate.finish());
    }
}

#[cfg(test)]
mod tests {
    use hydrascale_proto::state::v1::SetApprovedRoutes;
    use hydrascale_proto::state::v1::command::Op;

    use super::*;
    use crate::ApplyContext;
    use crate::testing::{Tailnet, op, refusal_of};

    #[test]
    fn routers_that_come_online_in_one_batch_elect_the_primary_as_in_sequence() {
        let mut net = Tailnet::new();
        net.replica_up(1, 1);
        let opens = [1, 2].map(|device| {
            let node_id = net.add_node(device).0;
            net.ok(op::report_hostinfo(node_id, r#"{"RoutableIPs":["10.0.0.0/8"]}"#));
            let routes = vec!["10.0.0.0/8".to_owned()];
            net.ok(SetApprovedRoutes { node_id, routes, keep: None });
            let op = op::open_stream(node_id, 1, 1);
            Command { op: Some(op) }
        });
        let ctx = ApplyContext {
            index: net.index + 1,
            now: net.now,
            level: hydrascale_machine::FEATURE_LEVELS.max,
        };
        let [first, second] = opens;
        net.state.assert_batch_is_sequence(&ctx, &[second, first]);
    }

    fn batch(ops: impl IntoIterator<Item = Option<Op>>) -> Op {
        let commands = ops.into_iter().map(|op| Command { op }).collect();
        Op::Batch(Batch { commands })
    }

    #[test]
    fn an_unknown_operation_stops_the_replica_and_changes_nothing() {
        let before = Tailnet::new();
        let ctx = ApplyContext {
            index: 7,
            now: before.now,
            level: hydrascale_machine::FEATURE_LEVELS.max,
        };
        for op in [None, Some(batch([Some(op::create_user("alice")), None]))] {
            let mut state = before.state.clone();
            let error = state.apply(&ctx, &Command { op }).unwrap_err();
            assert!(error.to_string().contains("log index 7"), "{error}");
            assert_eq!(state, before.state);
        }
    }

    #[test]
    fn a_batch_inside_a_batch_is_refused() {
        let applied = Tailnet::new().apply(batch([Some(batch([]))]));
        let Some(outcome::Result::Batch(answer)) = applied.outcome.result else {
            panic!("no batch")
        };
        let (_, message) = refusal_of(&answer.outcomes[0]);
        assert_eq!(message, "batches cannot be nested");
    }
}
