//! Transfer of labels from replaced ephemeral nodes to their successors.

use std::collections::BTreeMap;

use hydrascale_proto::state::v1::{AuditEntry, AuditRow, Refusal, ReuseNames};

use crate::Node;
use crate::apply::result::{OpResult, done};
use crate::apply::txn::Txn;
use crate::audit::describe_identity;

/// Maximum number of successors that one command looks at; the leader proposes further commands.
const SUCCESSORS_MAX: usize = 100;

impl Txn<'_> {
    pub(crate) fn reuse_names(&mut self, op: &ReuseNames) -> OpResult {
        let mut successors = BTreeMap::new();
        for id in self.state.due_successors(self.now()).take(SUCCESSORS_MAX) {
            let node = self.existing_node(id)?;
            if let Some(label) = node.wanted_label() {
                successors.entry(label).or_insert(node);
            }
        }
        for (label, successor) in &successors {
            if let Some(holder) = self.state.node_by_given_name(label).cloned() {
                // An earlier predecessor may have got this label just now.
                if !successor.may_replace(&holder) {
                    continue;
                }
                let nameless = Node { given_name: String::new(), ..Node::clone(&holder) };
                let numbered = self.free_label(label, "", &nameless);
                self.relabel(&holder, numbered.clone(), "node.yield_name", op)?;
                // Aliases have followed the predecessor, but they belong to the successor.
                self.retarget_aliases(&numbered, label);
            }
            self.relabel(successor, label.clone(), "node.reuse_name", op)?;
            // The job of the leader proposes the rest.
            if self.work.is_spent() {
                break;
            }
        }
        Ok(done(0))
    }

    fn relabel(
        &mut self,
        old: &Node,
        given_name: String,
        action: &str,
        op: &ReuseNames,
    ) -> Result<(), Refusal> {
        let new = Node { given_name, ..old.clone() };
        let entry = AuditEntry {
            actor: "node.ephemeral.reuse_names".to_owned(),
            replica_id: op.replica_id,
            action: action.to_owned(),
            target: format!("node {} ({})", new.id, new.given_name),
            count: 1,
            ..AuditEntry::default()
        };
        let record = AuditRow {
            changes: describe_identity(Some(old), &new),
            objects: new.audit_owner(),
            is_of_joins: true,
            ..AuditRow::default()
        };
        self.put_node(new);
        self.append_record(entry, record)
    }
}

#[cfg(test)]
mod tests;
