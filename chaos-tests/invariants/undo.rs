//! An undo brings back only nodes that were deleted and not revoked, and ends no expiry or suspension.

use std::collections::BTreeMap;
use std::sync::Arc;

use hydrascale_proto::state::v1::command::Op;
use hydrascale_state::{Entity, Node};
use hydrascale_types::{NodeId, UserId};

use crate::Invariant::Revocation;
use crate::creators::must_end;
use crate::operation::Operation;
use crate::violation::{Violation, require};

/// Deleted nodes that may return, as they were before their deletion.
#[derive(Clone, Debug, Default)]
pub(crate) struct DeletedNodes(BTreeMap<NodeId, Arc<Node>>);

impl DeletedNodes {
    /// Checks an accepted operation.
    pub(crate) fn observe(&mut self, operation: &Operation<'_>, found: &mut Vec<Violation>) {
        let Operation { op, before, after, .. } = operation;
        if matches!(op, Op::Undo(_)) {
            self.check_undo(operation, found);
        }
        if matches!(op, Op::DeleteNode(_) | Op::PruneNodes(_) | Op::Undo(_)) {
            let is_deleted = |id: NodeId| after.node(id).is_none() || after.awaits_deletion(id);
            let deleted = before.nodes().filter(|node| is_deleted(node.id) && !node.ephemeral);
            self.0.extend(deleted.map(|node| (node.id, Arc::clone(node))));
        }
        self.0.retain(|_, node| !is_revoked(operation, node));
    }

    fn check_undo(&self, operation: &Operation<'_>, found: &mut Vec<Violation>) {
        let Operation { before, after, .. } = operation;
        for new in after.nodes() {
            let id = new.id;
            let old = before.node(id).or_else(|| self.0.get(&id));
            let keeps_key = old.is_some_and(|old| {
                old.node_key == new.node_key && (!old.expired_on_request || new.expired_on_request)
            });
            require!(
                found,
                Revocation,
                keeps_key,
                "an undo has revived a revoked key of node {id}"
            );
            let has_left =
                before.node(id).is_none() && new.user_id.is_some_and(|user| after.has_left(user));
            require!(found, Revocation, !has_left, "node {id} has returned to a user who has left");
        }
        for old in before.users() {
            let stays =
                after.user(old.id).is_none_or(|new| old.suspended_by.is_subset(&new.suspended_by));
            require!(
                found,
                Revocation,
                stays,
                "an undo has ended the suspension of user {}",
                old.id
            );
        }
    }
}

fn is_revoked(operation: &Operation<'_>, node: &Node) -> bool {
    matches!(operation.op, Op::DeleteStolenNode(op) if op.node_id == node.id.0)
        || matches!(operation.op, Op::OffboardUser(op) if node.user_id == Some(UserId(op.user_id)))
        || must_end(operation, &Entity::Node(node.id))
}
