//! Describes the log entries that a recovery abandons. They are not applied, because any of them
//! may be a retry of the entry that stopped the replicas.

use hydrascale_proto::state::v1::command::Op;
use hydrascale_proto::state::v1::{Command, Outcome, outcome};
use hydrascale_raft::{RecoverError, ReplicaConfig, read_unapplied};
use hydrascale_types::TailnetId;

use super::trigger::needs_backup;
use crate::machine::{decode, operation_names};

/// Returns a line for each change from the log index `first` on that clients do not repeat by
/// themselves. Blocks on the disk.
///
/// # Errors
/// As for [`read_unapplied`].
pub fn abandoned_changes(config: &ReplicaConfig, first: u64) -> Result<Vec<String>, RecoverError> {
    let mut lines = Vec::new();
    read_unapplied(config, |index, entry| {
        if index >= first {
            lines.extend(describe_entry(index, entry));
        }
    })?;
    Ok(lines)
}

fn describe_entry(index: u64, entry: &[u8]) -> Vec<String> {
    let Ok((id, command)) = decode(entry) else {
        return vec![format!("entry {index}: invalid command")];
    };
    describe_at(index, id, &command)
}

/// Returns a line for each change in an entry that was refused, with the reason.
pub(crate) fn describe_refusals(
    index: u64,
    id: TailnetId,
    command: &Command,
    outcome: &Outcome,
) -> Vec<String> {
    match (&command.op, &outcome.result) {
        (Some(Op::Batch(batch)), Some(outcome::Result::Batch(results))) => {
            let pairs = batch.commands.iter().zip(&results.outcomes);
            pairs.flat_map(|(one, result)| describe_refusals(index, id, one, result)).collect()
        }
        (_, Some(outcome::Result::Refusal(refusal))) => {
            let reason = refusal.message.replace(char::is_control, " ");
            let changes = describe_at(index, id, command);
            changes.iter().map(|change| format!("{change}: {reason}")).collect()
        }
        _ => Vec::new(),
    }
}

fn describe_at(index: u64, id: TailnetId, command: &Command) -> Vec<String> {
    let place = if id == TailnetId::FIRST { String::new() } else { format!(" in tailnet {id}") };
    describe(command).iter().map(|change| format!("entry {index}{place}: {change}")).collect()
}

/// Uses only names and audit texts, because the fields of a command can contain secrets.
fn describe(command: &Command) -> Vec<String> {
    if let Some(Op::Batch(batch)) = &command.op {
        return batch.commands.iter().flat_map(describe).collect();
    }
    if let Some(Op::Audited(audited)) = &command.op
        && let Some(record) = &audited.entry
    {
        let text = format!("{} {}, by {}", record.action, record.target, record.actor);
        return vec![text.replace(char::is_control, " ")];
    }
    if !needs_backup(command) {
        return Vec::new();
    }
    operation_names(command).into_iter().map(str::to_owned).collect()
}

#[cfg(test)]
mod tests {
    use hydrascale_proto::state::v1::{AuditEntry, Audited, Batch};
    use prost::Message;

    use super::*;
    use crate::Machine;
    use crate::testing::op;
    use hydrascale_raft::{ApplyContext, StateMachine};
    use hydrascale_state::testing::init;

    #[test]
    fn a_conversion_lists_only_the_refused_changes_of_a_batch() {
        let machine = Machine::new();
        let commands = [init().into(), op::create_user("ann"), op::create_user("ann"), op::tick()];
        let batch = Batch { commands: commands.map(|op| Command { op: Some(op) }).into() };
        let entry = Command { op: Some(batch.into()) }.encode_to_vec();
        machine.apply(&ApplyContext { index: 7, now_ms: 1, level: 4 }, &entry).unwrap();
        let refused = machine.refused_by_conversion();
        assert!(
            refused.len() == 1 && refused[0].starts_with("entry 7: CreateUser: "),
            "{refused:?}"
        );
    }

    #[test]
    fn a_revocation_is_listed_with_its_target_and_a_tick_is_not() {
        let entry = Some(AuditEntry {
            actor: "ann".to_owned(),
            action: "node.delete".to_owned(),
            target: "node 7".to_owned(),
            ..AuditEntry::default()
        });
        let command = Some(Box::new(Command { op: Some(op::delete_node(7)) }));
        let revocation = Op::Audited(Box::new(Audited { command, entry, ..Audited::default() }));
        let commands = [op::tick(), revocation].map(|inner| Command { op: Some(inner) }).to_vec();
        let bytes = Command { op: Some(Op::Batch(Batch { commands })) }.encode_to_vec();
        assert_eq!(describe_entry(9, &bytes), ["entry 9: node.delete node 7, by ann"]);
    }
}
