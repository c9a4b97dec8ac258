//! Changes to more nodes than one log entry can write, such as the suspension of their user.
//!
//! The command changes nodes within the work limit of the entry, and lists the others as pending. A pending node has
//! no access, so the revocation takes effect at once. Ticks then write its row and its indexes, and
//! elect other routers. The list is a table, so any leader can continue.

mod apply;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::sync::Arc;

use hydrascale_proto::state::v1::{PendingNode, PendingNodesRow};
use hydrascale_types::{NodeId, Timestamp, UserId};

use crate::apply::txn::Txn;
use crate::{Change, Entity, NodeChange, State};

/// Number of consecutive node IDs that share a row, so that listing many nodes writes few rows.
const BLOCK_NODES: u64 = 256;

impl State {
    /// Returns a copy in which all pending nodes have been changed. This work has no limit.
    #[must_use]
    pub fn with_pending_changes(&self, now: Timestamp) -> Self {
        let mut txn = Txn::outside_log(self.clone(), now);
        txn.continue_pending_nodes();
        txn.elect_primaries(self);
        txn.state.into_inner()
    }

    /// Returns true if the user has nodes, and later entries delete all of them.
    pub fn is_deleting_nodes_of(&self, user: UserId) -> bool {
        let mut nodes = self.nodes_by_user(user).peekable();
        nodes.peek().is_some() && nodes.all(|node| self.awaits_deletion(node.id))
    }

    /// Returns true if the node is revoked, and a later entry deletes it.
    pub fn awaits_deletion(&self, id: NodeId) -> bool {
        self.pending_change(id)
            .is_some_and(|node| node.revoked.contains(&Entity::Node(id).to_string()))
    }

    /// Returns true if a later entry expires the node, or revokes it or one of its approvals.
    pub(crate) fn awaits_revocation(&self, id: NodeId) -> bool {
        self.pending_change(id)
            .is_some_and(|node| !node.revoked.is_empty() || node.expired_at_ms.is_some())
    }

    fn pending_change(&self, id: NodeId) -> Option<&PendingNode> {
        let nodes = &self.pending_nodes.get(&(id.0 / BLOCK_NODES))?.nodes;
        nodes.get(nodes.binary_search_by_key(&id.0, |node| node.node_id).ok()?)
    }

    pub(crate) fn index_pending_nodes(
        &mut self,
        _block: &u64,
        old: Option<&PendingNodesRow>,
        new: Option<&PendingNodesRow>,
    ) {
        for id in added_or_removed(old, new) {
            let is_pending = self.index.pending.remove(&id).is_none();
            if is_pending {
                self.index.pending.insert(id);
            }
            if let Some(node) = self.nodes.get_mut(&id) {
                Arc::make_mut(node).is_pending = is_pending;
            }
        }
    }
}

impl Change {
    pub(crate) fn mark_pending_nodes(
        &mut self,
        before: &State,
        block: &u64,
        new: Option<&PendingNodesRow>,
    ) {
        let old = before.pending_nodes.get(block).map(Arc::as_ref);
        for id in added_or_removed(old, new) {
            if before.node(id).is_some() {
                self.node(id, NodeChange { routes: true, ..NodeChange::EXPIRY });
            }
        }
    }
}

fn added_or_removed(
    old: Option<&PendingNodesRow>,
    new: Option<&PendingNodesRow>,
) -> BTreeSet<NodeId> {
    let ids = |row: Option<&PendingNodesRow>| -> BTreeSet<NodeId> {
        row.into_iter().flat_map(|row| &row.nodes).map(|node| NodeId(node.node_id)).collect()
    };
    &ids(old) ^ &ids(new)
}
