//! Application of commands, the only way to change the state.
//!
//! It is deterministic: replicas apply the same commands at the same log positions and must end
//! with the same rows. No code here reads a clock, generates randomness, iterates over a hash map,
//! uses floating-point arithmetic, or reads the environment or the local configuration. A command
//! contains every such value that it needs.
//!
//! A refusal is an outcome, not an error: the command changed nothing. Deadlines that were due
//! before the command are processed even if it is refused, as by a `Tick`.

mod batch;
pub(crate) mod commands;
mod migration;
pub(crate) mod old_rules;
pub(crate) mod precondition;
pub(crate) mod result;
mod transaction;
pub(crate) mod txn;
pub(crate) mod work;

use hydrascale_machine::{FEATURE_LEVELS, RowWrite};
use hydrascale_proto::state::v1::caller::Credential;
use hydrascale_proto::state::v1::command::Op;
use hydrascale_proto::state::v1::{
    Audited, Command, Done, Outcome, Refusal, RefusalCode, Tick, outcome,
};

use self::commands::Phase;
pub use self::commands::{Queue, Undoable, is_cluster_command, required_level};
use self::result::{OpResult, refuse};
pub use self::result::{decode_outcome, encode_outcome, is_policy_changed, login_not_found};
pub use self::txn::ApplyContext;
use hydrascale_types::{NodeKey, Timestamp};

use self::txn::Txn;
use super::{Change, State};
use crate::reason;

/// Result of applying a command.
#[derive(Clone, Debug, PartialEq)]
pub struct Applied {
    /// Response to the proposer.
    pub outcome: Outcome,
    /// Row changes, at most one per key.
    pub writes: Vec<RowWrite>,
    /// Differences to the previous state, for readers.
    pub change: Change,
    /// New replicated time, if the command sets it.
    pub set_time: Option<Timestamp>,
}

/// Error of a command that cannot be applied. The replica must stop: without the command, its state
/// would diverge from the state of the other replicas.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ApplyError {
    /// The operation was proposed by a newer program and is unknown to this one.
    #[error("unknown operation at log index {index}: upgrade this replica")]
    UnknownOperation {
        /// Log index of the command's entry.
        index: u64,
    },
}

impl State {
    /// Applies one command.
    ///
    /// # Errors
    /// Fails if the operation is unknown. The state is then unchanged, and the replica must stop.
    pub fn apply(&mut self, ctx: &ApplyContext, command: &Command) -> Result<Applied, ApplyError> {
        self.apply_beside(ctx, command, &|_| false, None)
    }

    /// Like [`Self::apply`], in a cluster whose other tailnets have the nodes with the keys for which
    /// `is_foreign` is true. That is all that a command learns about them. An additional tailnet gets
    /// the `first` one, which has the running time and the credentials of operators.
    ///
    /// # Errors
    /// As [`Self::apply`].
    pub fn apply_beside(
        &mut self,
        ctx: &ApplyContext,
        command: &Command,
        is_foreign: &dyn Fn(&NodeKey) -> bool,
        first: Option<&Self>,
    ) -> Result<Applied, ApplyError> {
        if !is_known(command) {
            return Err(ApplyError::UnknownOperation { index: ctx.index });
        }
        let mut txn = Txn::new(self.clone(), ctx);
        txn.is_foreign = is_foreign;
        txn.running_time = first.unwrap_or(self).running_time();
        txn.first_tailnet = first;
        txn.process_deadlines();
        txn.elect_primaries(self);
        txn.queue_events(self, "");
        // A backlog of deadlines must not keep the command from running.
        txn.work.restart(1);
        let result = match &command.op {
            Some(Op::Batch(batch)) => outcome::Result::Batch(txn.batch(&batch.commands)),
            Some(op) => txn.run(op, 0),
            None => return Err(ApplyError::UnknownOperation { index: ctx.index }),
        };
        txn.announce_resplit_routers(self);
        txn.announce_substitute_routers(self);
        txn.start_history_of_new_tailnet(self);
        Ok(txn.commit(self, result))
    }

    /// Returns the refusal that the command would get now, so that a command that would be refused
    /// costs no log entry. Commands applied in the meantime can change the result.
    pub fn would_refuse(&self, op: &Op, now: Timestamp) -> Option<Refusal> {
        let ctx = ApplyContext { index: 0, now, level: FEATURE_LEVELS.max };
        let mut txn = Txn::new(self.clone(), &ctx);
        txn.process_deadlines();
        match txn.run(op, 0) {
            outcome::Result::Refusal(refusal) => Some(refusal),
            outcome::Result::Done(_) | outcome::Result::Batch(_) => None,
        }
    }
}

/// Returns true if this program knows the operation and all operations inside it.
fn is_known(command: &Command) -> bool {
    match &command.op {
        None => false,
        Some(Op::Batch(batch)) => batch.commands.iter().all(is_known),
        Some(Op::Transaction(transaction)) => transaction.commands.iter().all(is_known),
        Some(Op::Audited(audited)) => audited.command.as_deref().is_none_or(is_known),
        Some(_) => true,
    }
}

/// Returns the actor in the audit record of an operation; empty if it has none.
fn actor(op: &Op) -> &str {
    let Op::Audited(audited) = op else { return "" };
    audited.entry.as_ref().map_or("", |entry| &entry.actor)
}

impl Txn<'_> {
    /// Replaces `state` with the result of the transaction.
    pub(crate) fn commit(mut self, state: &mut State, result: outcome::Result) -> Applied {
        self.record_access_changes(state);
        let set_time = self.set_time;
        let (new, writes, change) = self.finish();
        *state = new;
        Applied { outcome: Outcome { result: Some(result) }, writes, change, set_time }
    }

    fn run(&mut self, op: &Op, position: u32) -> outcome::Result {
        let rank = self.state.rank_of_operation(op, self.now());
        let outer = std::mem::replace(&mut self.rank, rank);
        let result = self.run_step(actor(op), |txn, before| {
            let done = txn.dispatch_in_bounds(op, position)?;
            txn.record_changes(op, before);
            Ok(done)
        });
        self.rank = outer;
        result
    }

    /// Runs a step completely or not at all, then processes the deadlines that it made due.
    /// The step gets the state before it.
    pub(crate) fn run_step(
        &mut self,
        actor: &str,
        step: impl FnOnce(&mut Self, &State) -> OpResult,
    ) -> outcome::Result {
        let before = self.savepoint();
        match step(self, &before.state) {
            Ok(done) => {
                self.process_deadlines();
                self.elect_primaries(&before.state);
                self.queue_events(&before.state, actor);
                self.keep(before);
                outcome::Result::Done(done)
            }
            Err(refusal) => {
                self.roll_back(before);
                outcome::Result::Refusal(refusal)
            }
        }
    }

    fn audited(&mut self, audited: &Audited) -> OpResult {
        let op = audited.command.as_ref().and_then(|inner| inner.op.as_ref());
        let (Some(op), Some(entry)) = (op, &audited.entry) else {
            return Err(refuse(RefusalCode::Invalid, reason::audited_command_incomplete()));
        };
        let credential = audited.caller.as_ref().and_then(|caller| caller.credential.as_ref());
        self.check_precondition(credential, audited.precondition.as_ref())?;
        let before = self.state.clone();
        let done = match &audited.caller {
            Some(caller) => self.dispatch_as(caller, &entry.actor, op),
            None => self.dispatch(op),
        }?;
        // `tailscale up --client-id` creates a key for each join.
        let is_of_joins =
            matches!((credential, op), (Some(Credential::OauthToken(_)), Op::CreatePreAuthKey(_)));
        self.audit(entry, &before, done, is_of_joins)
    }

    /// Runs an operation if the command table allows it in this tailnet at this time.
    pub(crate) fn dispatch(&mut self, op: &Op) -> OpResult {
        crate::tailnet::isolation::check_operation(&self.state, op)?;
        if self.state.tailnet.is_none() && Phase::of(op) != Phase::Always {
            return Err(refuse(RefusalCode::Precondition, reason::tailnet_not_initialised()));
        }
        self.finish_pending_target(op);
        self.call_metered(op)
    }

    /// Calls the handler of an operation, without any checks. This is the only place where the effect
    /// of a command depends on the feature level.
    pub(crate) fn call_handler(&mut self, op: &Op) -> OpResult {
        if self.level < FEATURE_LEVELS.max {
            self.call_old_handler(op)
        } else {
            let users = self.state.users.clone();
            let done = self.call_current_handler(op)?;
            self.hold_nodes_of_promoted(&users);
            self.record_holders(op, &done).map(|()| done)
        }
    }

    /// Continues the changes to pending nodes. Every command processes the deadlines that are due.
    fn tick(&mut self, _: &Tick) -> OpResult {
        self.continue_pending_nodes();
        Ok(Done::default())
    }
}
