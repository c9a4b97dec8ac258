//! A serial number gives attributes to one device, and moves only by a confirmation.

use hydrascale_proto::state::v1::command::Op;
use hydrascale_state::inventories::SerialStatus;
use hydrascale_state::{Node, State};

use crate::Invariant::Inventories;
use crate::Violation;
use crate::operation::Operation;
use crate::violation::require;

fn has_status(state: &State, node: &Node, status: SerialStatus) -> bool {
    node.reported_serial_numbers().iter().any(|number| state.serial_status(node, number) == status)
}

/// Checks an accepted operation.
pub(crate) fn check(operation: &Operation<'_>, found: &mut Vec<Violation>) {
    let Operation { op, before, after, .. } = operation;
    for node in after.nodes() {
        let id = node.id;
        let is_entitled =
            node.inventories().is_empty() || has_status(after, node, SerialStatus::Own);
        require!(
            found,
            Inventories,
            is_entitled,
            "node {id} has attributes, but no number of its own"
        );
        let old = before.node(id).filter(|old| old.machine_key == node.machine_key);
        for number in node.reported_serial_numbers() {
            let is_moved = old
                .is_some_and(|old| before.serial_status(old, number) == SerialStatus::Duplicate)
                && after.serial_status(node, number) == SerialStatus::Own;
            let is_allowed = !is_moved || matches!(op, Op::ConfirmSerialNumbers(_));
            require!(
                found,
                Inventories,
                is_allowed,
                "{} has moved {number} to node {id}",
                op.name()
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use hydrascale_proto::state::v1::{Attribute, AttributeKind, NodeRow};
    use hydrascale_state::testing::op;

    use super::*;
    use crate::testing::{Monitored, edited};

    #[test]
    fn attributes_of_a_node_without_a_serial_number_are_reported() {
        let edit = |row: &mut NodeRow| {
            row.attributes.push(Attribute {
                kind: AttributeKind::Synced.into(),
                name: "intune:isEncrypted".to_owned(),
                json: "true".to_owned(),
                expires_at_ms: None,
            });
        };
        let found =
            Monitored::new().forge(op::tick(), |state, _| *state = edited(state, "nodes", edit));
        assert!(found.contains(&Inventories), "{found:?}");
    }
}
