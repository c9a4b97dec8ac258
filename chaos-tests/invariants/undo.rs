//! An undo brings back only nodes that were deleted and not revoked, and ends no expiry or suspension.

use std::collections::BTreeMap;
use std::sync::Arc;

use hydrascale_proto::state::v1::command::Op;
use hydrascale_proto::state::v1::{FieldKind, Undo};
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
        if let Op::Undo(undo) = op {
            self.check_undo(operation, found);
            self.check_admissions(operation, undo, found);
        }
        if matches!(op, Op::DeleteNode(_) | Op::PruneNodes(_) | Op::Undo(_)) {
            let is_deleted = |id: NodeId| after.node(id).is_none() || after.awaits_deletion(id);
            let deleted = before.nodes().filter(|node| is_deleted(node.id) && !node.ephemeral);
            self.0.extend(deleted.map(|node| (node.id, Arc::clone(node))));
        }
        self.0.retain(|_, node| !is_revoked(operation, node));
    }

    /// An undo renews no expired key, and approves a node only by reverting a change of approval.
    fn check_admissions(&self, operation: &Operation<'_>, undo: &Undo, found: &mut Vec<Violation>) {
        let Operation { before, after, now, .. } = operation;
        for new in after.nodes() {
            let id = new.id;
            let known = before.node(id).or_else(|| self.0.get(&id));
            let Some(old) = known.filter(|old| !old.is_pending) else { continue };
            let is_renewed = old.is_expired(*now) && !new.is_expired(*now);
            require!(found, Revocation, !is_renewed, "an undo has renewed the key of node {id}");
            if old.awaits_approval && !new.awaits_approval {
                let mut reverted = before.journal().filter(|row| undo.changes.contains(&row.id));
                let is_requested = reverted.any(|row| {
                    row.kind() == FieldKind::Setting
                        || row.kind() == FieldKind::NodeApproval && row.object_id == id.0
                });
                require!(found, Revocation, is_requested, "an undo has approved node {id}");
            }
        }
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
