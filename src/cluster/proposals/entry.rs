//! Turns a batch into log entries, and their outcomes into one result for each proposer.

use bytes::Bytes;
use hydrascale_net::cpu_share::Account;
use hydrascale_proto::state::v1 as pb;
use hydrascale_proto::state::v1::command::Op;
use hydrascale_proto::state::v1::outcome;
use hydrascale_raft::FEATURE_LEVELS;
use hydrascale_state::{decode_outcome, is_entry_full, is_operation_too_large, required_level};
use prost::Message;
use tokio::time::sleep;

use super::QueuedProposal;
use crate::consensus::Consensus;
use crate::error::ProposeError;
use crate::metrics::{ClusterMetrics, Limit};

/// Sends a batch. The operations that an entry had no budget for follow in another entry, which
/// queues behind the entries of other tailnets.
pub(super) async fn send(
    consensus: &dyn Consensus,
    mut batch: Vec<QueuedProposal>,
    account: &Account,
    metrics: &ClusterMetrics,
) {
    let _reservations =
        Vec::from_iter(batch.iter_mut().filter_map(|queued| queued.reservation.take()));
    let (mut ops, mut answers): (Vec<Op>, Vec<_>) =
        batch.into_iter().map(|queued| (queued.op, queued.done)).unzip();
    while !ops.is_empty() {
        let command = into_command(std::mem::take(&mut ops));
        let mut outcomes = split(commit(consensus, &command).await, answers.len()).into_iter();
        for (op, answer) in into_ops(command, answers.len()).zip(std::mem::take(&mut answers)) {
            let result = outcomes.next().unwrap_or_else(no_result);
            if let Err(ProposeError::Refused(refusal)) = &result {
                if is_entry_full(refusal) {
                    metrics.limit_hit(Limit::EntrySteps);
                    ops.push(op);
                    answers.push(answer);
                    continue;
                }
                if is_operation_too_large(refusal) {
                    metrics.limit_hit(Limit::OperationSteps);
                }
            }
            metrics.command_ended(inner_op(&op).name(), result.as_ref().err());
            // The caller may have stopped waiting.
            let _ = answer.send(result);
        }
        if !ops.is_empty() && !account.debt().is_zero() {
            metrics.limit_hit(Limit::LogShare);
            sleep(account.debt()).await;
        }
    }
}

async fn commit(
    consensus: &dyn Consensus,
    command: &pb::Command,
) -> Result<pb::Outcome, ProposeError> {
    let level = command.op.as_ref().map_or(FEATURE_LEVELS.min, required_level);
    let outcome = consensus.propose(Bytes::from(command.encode_to_vec()), level).await?;
    decode_outcome(outcome).map_err(|error| ProposeError::Unknown {
        reason: format!("cannot decode the outcome: {error}"),
    })
}

/// Returns the operation inside an audited one, and any other operation itself.
pub(super) fn inner_op(op: &Op) -> &Op {
    let Op::Audited(audited) = op else {
        return op;
    };
    let inner = audited.command.as_ref().and_then(|one| one.op.as_ref());
    inner.unwrap_or(op)
}

/// Combines one or more operations into one command.
fn into_command(mut ops: Vec<Op>) -> pb::Command {
    if ops.len() == 1 {
        return pb::Command { op: ops.pop() };
    }
    let commands = ops.into_iter().map(|op| pb::Command { op: Some(op) }).collect();
    pb::Command { op: Some(Op::Batch(pb::Batch { commands })) }
}

/// Reverses [`into_command`] for this number of operations.
fn into_ops(command: pb::Command, count: usize) -> impl Iterator<Item = Op> {
    let (only, batched) = match command.op {
        Some(Op::Batch(batch)) if count > 1 => (None, batch.commands),
        op => (op, Vec::new()),
    };
    only.into_iter().chain(batched.into_iter().filter_map(|inner| inner.op))
}

/// Splits an outcome into one result per proposer.
fn split(
    outcome: Result<pb::Outcome, ProposeError>,
    proposers: usize,
) -> Vec<Result<pb::Done, ProposeError>> {
    let outcome = match outcome {
        Ok(outcome) => outcome,
        Err(error) => return vec![Err(error); proposers],
    };
    match outcome.result {
        Some(outcome::Result::Batch(batch)) => {
            batch.outcomes.into_iter().map(|outcome| single(outcome.result)).collect()
        }
        other => vec![single(other); 1],
    }
}

fn single(result: Option<outcome::Result>) -> Result<pb::Done, ProposeError> {
    match result {
        Some(outcome::Result::Done(done)) => Ok(done),
        Some(outcome::Result::Refusal(refusal)) => Err(ProposeError::Refused(refusal)),
        Some(outcome::Result::Batch(_)) | None => no_result(),
    }
}

fn no_result() -> Result<pb::Done, ProposeError> {
    Err(ProposeError::Unknown { reason: "the outcome has no result".to_owned() })
}
