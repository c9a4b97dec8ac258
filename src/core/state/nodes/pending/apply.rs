//! Changes to many nodes: made at once within the work limit of the entry, and by later ticks otherwise.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use hydrascale_proto::state::v1::command::Op;
use hydrascale_proto::state::v1::{EndedNodeKey, PendingNode, PendingNodesRow, Refusal};
use hydrascale_types::{MachineKey, NodeId, Timestamp};

use super::BLOCK_NODES;
use crate::apply::txn::Txn;
use crate::{Approval, Entity};

/// Maximum number of pending nodes that one login changes. A device has a node for each of its users.
const NODES_PER_LOGIN_MAX: usize = 8;

impl Txn<'_> {
    /// Suspends or restores nodes, as their owners and their tailnet now require.
    pub(crate) fn follow_suspension(&mut self, ids: Vec<NodeId>) {
        self.change_nodes(ids, None);
    }

    /// Expires the keys of nodes.
    pub(crate) fn expire_nodes(&mut self, ids: Vec<NodeId>) {
        self.change_nodes(ids, Some(self.now().unix_ms()));
    }

    /// Leaves the elections for the subnets of nodes that have no access to later entries.
    pub(crate) fn defer_elections(&mut self, ids: &[NodeId]) {
        let unchanged = |id: &NodeId| PendingNode { node_id: id.0, ..PendingNode::default() };
        self.defer(ids.iter().map(unchanged).collect());
    }

    /// Undoes the expiry of node keys.
    pub(crate) fn restore_keys(&mut self, keys: Vec<EndedNodeKey>) {
        self.change_or_defer(keys.into_iter().map(|key| PendingNode {
            node_id: key.node_id,
            restored_key: Some(key),
            ..PendingNode::default()
        }));
    }

    /// Cancels the expiry of those nodes that are still waiting for it.
    pub(crate) fn cancel_pending_expiries(&mut self, ids: &BTreeSet<NodeId>) {
        self.edit_pending(ids, |node| node.expired_at_ms = None);
    }

    /// Cancels the pending restorations of these nodes, and returns their keys.
    pub(crate) fn cancel_restorations(&mut self, ids: &BTreeSet<NodeId>) -> Vec<EndedNodeKey> {
        let mut keys = Vec::new();
        self.edit_pending(ids, |node| keys.extend(node.restored_key.take()));
        keys
    }

    fn edit_pending(&mut self, ids: &BTreeSet<NodeId>, mut edit: impl FnMut(&mut PendingNode)) {
        for block in BTreeSet::from_iter(ids.iter().map(|id| id.0 / BLOCK_NODES)) {
            let Some(row) = self.state.pending_nodes.get(&block) else { continue };
            let mut nodes = row.nodes.clone();
            for node in nodes.iter_mut().filter(|node| ids.contains(&NodeId(node.node_id))) {
                edit(node);
            }
            if nodes != row.nodes {
                self.put(PendingNodesRow { block, nodes });
            }
        }
    }

    fn change_nodes(&mut self, ids: Vec<NodeId>, expired_at_ms: Option<i64>) {
        let change =
            |id: NodeId| PendingNode { node_id: id.0, expired_at_ms, ..PendingNode::default() };
        self.change_or_defer(ids.into_iter().map(change));
    }

    fn change_or_defer(&mut self, changes: impl Iterator<Item = PendingNode>) {
        let mut deferred = Vec::new();
        for change in changes {
            if self.work.is_spent() {
                deferred.push(change);
            } else {
                self.change_node(&change);
            }
        }
        self.defer(deferred);
    }

    /// Revokes entities. Only nodes and their approvals can wait for a later entry.
    pub(crate) fn revoke_entities<'e>(
        &mut self,
        entities: impl IntoIterator<Item = &'e Entity>,
    ) -> Result<(), Refusal> {
        let mut deferred = Vec::new();
        for entity in entities {
            if self.work.is_spent()
                && let Some(id) = self.node_to_defer(entity)
            {
                self.touch(|| entity.clone());
                deferred.push(PendingNode {
                    node_id: id.0,
                    revoked: vec![entity.to_string()],
                    ..PendingNode::default()
                });
            } else {
                self.revoke_entity(entity)?;
            }
        }
        self.defer(deferred);
        Ok(())
    }

    fn node_to_defer(&self, entity: &Entity) -> Option<NodeId> {
        let (Entity::Node(id) | Entity::Approval(id, _)) = entity else { return None };
        let node = self.state.node(*id)?;
        // Interrupting an ordinary node that keeps its access would save almost no work.
        let keeps_access =
            matches!(entity, Entity::Approval(_, Approval::Attributes | Approval::Routes));
        (!keeps_access || node.is_large()).then_some(*id)
    }

    fn defer(&mut self, changes: Vec<PendingNode>) {
        let mut blocks = BTreeMap::<u64, BTreeMap<u64, PendingNode>>::new();
        for change in changes {
            let node_id = change.node_id;
            self.touch(|| Entity::Node(NodeId(node_id)));
            let nodes = blocks.entry(node_id / BLOCK_NODES).or_insert_with_key(|block| {
                let stored =
                    self.state.pending_nodes.get(block).into_iter().flat_map(|row| &row.nodes);
                stored.map(|node| (node.node_id, node.clone())).collect()
            });
            let pending = nodes
                .entry(node_id)
                .or_insert_with(|| PendingNode { node_id, ..PendingNode::default() });
            pending.expired_at_ms = change.expired_at_ms.or(pending.expired_at_ms);
            pending.restored_key = change.restored_key.or(pending.restored_key);
            for entity in change.revoked {
                if let Err(position) = pending.revoked.binary_search(&entity) {
                    pending.revoked.insert(position, entity);
                }
            }
        }
        for (block, nodes) in blocks {
            self.put(PendingNodesRow { block, nodes: nodes.into_values().collect() });
        }
    }

    /// Changes pending nodes within the work limit of the entry.
    pub(crate) fn continue_pending_nodes(&mut self) {
        while !self.work.is_spent()
            && let Some(row) = self.state.pending_nodes.get_min().map(|(_, row)| Arc::clone(row))
        {
            let mut nodes = row.nodes.iter();
            while !self.work.is_spent()
                && let Some(change) = nodes.next()
            {
                // Its subnets have an election even if its row stays the same.
                self.count_routes(NodeId(change.node_id));
                self.change_node(change);
            }
            self.store_block(row.block, nodes.as_slice().to_vec());
        }
    }

    /// Changes the pending nodes of a device that logs in, so that no earlier command undoes the login.
    pub(crate) fn finish_pending_device(&mut self, machine: MachineKey) {
        if self.state.pending_nodes.is_empty() {
            return;
        }
        // A limited caller must not undo a revocation, and its checks cannot see a pending one.
        let is_limited = self.authority().is_limited();
        let changes: Vec<PendingNode> = self
            .state
            .nodes_by_machine(machine)
            .filter(|node| node.is_pending && (!is_limited || self.state.awaits_deletion(node.id)))
            .filter_map(|node| self.state.pending_change(node.id).cloned())
            .take(NODES_PER_LOGIN_MAX)
            .collect();
        self.finish_changes(changes);
    }

    /// Changes the pending node that an operation decides about, so that the later decision wins.
    #[expect(clippy::wildcard_enum_match_arm, reason = "few commands give a node something")]
    pub(crate) fn finish_pending_target(&mut self, op: &Op) {
        let node_id = match op {
            Op::ApproveNode(op) => op.node_id,
            Op::DecideServiceHost(op) => op.node_id,
            Op::MoveNode(op) => op.node_id,
            Op::SetApprovedRoutes(op) => op.node_id,
            Op::SetNodeAttributes(op) => op.node_id,
            Op::SetNodeExpiry(op) => op.node_id,
            Op::SetNodeTags(op) => op.node_id,
            _ => return,
        };
        let change = self.state.pending_change(NodeId(node_id)).cloned();
        self.finish_changes(change);
    }

    fn finish_changes(&mut self, changes: impl IntoIterator<Item = PendingNode>) {
        let caller = self.caller.take();
        for change in changes {
            self.count_routes(NodeId(change.node_id));
            self.change_node(&change);
            let block = change.node_id / BLOCK_NODES;
            let listed =
                self.state.pending_nodes.get(&block).into_iter().flat_map(|row| &row.nodes);
            let others = listed.filter(|other| other.node_id != change.node_id).cloned().collect();
            self.store_block(block, others);
        }
        self.caller = caller;
    }

    fn store_block(&mut self, block: u64, nodes: Vec<PendingNode>) {
        if nodes.is_empty() {
            self.delete::<PendingNodesRow>(block);
        } else {
            self.put(PendingNodesRow { block, nodes });
        }
    }

    fn change_node(&mut self, change: &PendingNode) {
        for entity in change.revoked.iter().filter_map(|text| text.parse::<Entity>().ok()) {
            // Only a caller can lack the right to revoke, and its command has checked that.
            let _ = self.revoke_entity(&entity);
        }
        let Ok(mut node) = self.existing_node(NodeId(change.node_id)) else { return };
        if let Some(key) = &change.restored_key
            && node.expires_at == Some(Timestamp::from_unix_ms(key.ended_at_ms))
        {
            node.expires_at = key.former_expiry_ms.map(Timestamp::from_unix_ms);
            node.expired_on_request = false;
        }
        if let Some(ms) = change.expired_at_ms
            && !node.is_expired(self.now())
        {
            node.expires_at = Some(Timestamp::from_unix_ms(ms).min(self.now()));
            node.expired_on_request = true;
        }
        self.put_node(node);
    }
}
