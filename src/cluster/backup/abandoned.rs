//! Describes the log entries that a recovery abandons. They are not applied, because any of them
//! may be a retry of the entry that stopped the replicas.

use hydrascale_proto::state::v1::Command;
use hydrascale_proto::state::v1::command::Op;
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
    let place = if id == TailnetId::FIRST { String::new() } else { format!(" in tailnet {id}") };
    describe(&command).iter().map(|change| format!("entry {index}{place}: {change}")).collect()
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
    use crate::testing::op;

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
