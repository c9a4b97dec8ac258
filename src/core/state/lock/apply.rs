//! Tailnet Lock: its start, its updates, the signatures of nodes, and its end.

use std::sync::Arc;

use bytes::Bytes;
use hydrascale_proto::state::v1::{self, Refusal, RefusalCode};
use hydrascale_types::{LockKey, NodeId};

use super::state::NodeLock;
use crate::NodeChange;
use crate::apply::result::{OpResult, done, invalid, refuse};
use crate::apply::txn::Txn;
use crate::lock::{Authority, KeySignature, LockError, Update};
use crate::reason::{self, Reason};

/// Number of disabled locks whose secrets are kept for offline clients, at up to 64 KiB each.
const DISABLED_LOCKS_MAX: u64 = 16;

impl From<LockError> for Refusal {
    fn from(error: LockError) -> Self {
        precondition(error.reason())
    }
}

impl Txn<'_> {
    pub(crate) fn begin_lock(&mut self, op: &v1::BeginLock) -> OpResult {
        if self.state.lock.enabled().is_some() {
            return Err(precondition(reason::lock_enabled()));
        }
        let chain = Authority::new(Update::decode(&op.genesis)?)?;
        let earlier = &self.state.lock.disabled;
        if earlier.values().any(|secret| chain.is_disabled_by(&secret.value)) {
            return Err(invalid(reason::lock_secret_public()));
        }
        self.delete_chain_and_signatures();
        self.start_lock_chain(chain);
        self.put(v1::PendingLockRow { node_id: op.node_id });
        Ok(done(0))
    }

    pub(crate) fn sign_nodes(&mut self, op: &v1::SignNodes) -> OpResult {
        let chain = self.state.lock.chain.clone().ok_or_else(not_enabled)?;
        for bytes in &op.signatures {
            let signature = KeySignature::decode(bytes)?;
            if !chain.trusts(signature.signer()) {
                return Err(LockError::Untrusted.into());
            }
            if let Some(node) = self.state.node_by_node_key(&signature.node_key()) {
                self.put_signature(node.id, Some(signature));
            }
        }
        Ok(done(0))
    }

    pub(crate) fn enable_lock(&mut self, op: &v1::EnableLock) -> OpResult {
        let pending = self.state.lock.pending();
        let Some((_, by)) = pending.filter(|(chain, _)| *op.genesis_hash == chain.head().0) else {
            return Err(precondition(reason::lock_init_outdated()));
        };
        self.delete::<v1::PendingLockRow>(());
        let node = self.state.node(by);
        if node.is_none_or(|node| self.state.lock.locks_out(node)) {
            return Err(precondition(reason::lock_locks_out()));
        }
        self.change.signatures = true;
        Ok(done(0))
    }

    pub(crate) fn update_lock(&mut self, op: &v1::UpdateLock) -> OpResult {
        let old = self.state.lock.enabled().ok_or_else(not_enabled)?.clone();
        for bytes in &op.updates {
            let update = Update::decode(bytes)?;
            let chain = self.state.lock.enabled().ok_or_else(not_enabled)?;
            self.work.add(chain.updates().len());
            self.work.check()?;
            if chain.contains(update.hash()) {
                continue;
            }
            if !op.may_fork && update.parent() != Some(chain.head()) {
                return Err(LockError::Outdated.into());
            }
            self.push_lock_update(update)?;
        }
        let new = self.state.lock.enabled().ok_or_else(not_enabled)?;
        self.count_node_pass();
        let nodes = self.state.lock.nodes.values();
        self.change.signatures |= nodes
            .filter_map(|node| Some(node.signature.as_ref()?.signer()))
            .any(|signer| old.trusts(signer) != new.trusts(signer));
        Ok(done(0))
    }

    pub(crate) fn disable_lock(&mut self, op: &v1::DisableLock) -> OpResult {
        let chain = self.state.lock.enabled().ok_or_else(not_enabled)?;
        if !chain.is_disabled_by(&op.value) {
            return Err(invalid(reason::lock_secret_wrong()));
        }
        let last = self.state.lock.disabled.get_max();
        let number = last.map_or(0, |(number, _)| number + 1);
        let hash = |update: &Update| Bytes::copy_from_slice(&update.hash().0);
        let row = v1::DisabledLockRow {
            number,
            secret: op.secret.clone(),
            value: op.value.clone(),
            update_hashes: chain.updates().map(hash).collect(),
        };
        self.put(row);
        if let Some(oldest) = number.checked_sub(DISABLED_LOCKS_MAX) {
            self.delete::<v1::DisabledLockRow>(oldest);
        }
        self.delete_chain_and_signatures();
        self.change.signatures = true;
        Ok(done(0))
    }

    pub(crate) fn set_node_lock(&mut self, op: &v1::SetNodeLock) -> OpResult {
        self.store_node_lock(op.node_id, op.lock.as_ref())
    }

    /// Stores the lock key and the signature with which a node registered.
    pub(crate) fn store_node_lock(
        &mut self,
        node_id: u64,
        values: Option<&v1::NodeLock>,
    ) -> OpResult {
        let (Some(node), Some(values)) = (self.state.node(NodeId(node_id)), values) else {
            return Ok(done(node_id));
        };
        let id = node.id;
        if let Ok(signature) = KeySignature::decode(&values.signature)
            && self.state.lock.is_admitted_by(node, &signature)
        {
            self.put_signature(id, Some(signature));
        }
        if let Some(key) = LockKey::from_slice(&values.key) {
            self.alter_node_lock(id, |values| values.key = Some(key));
        }
        Ok(done(node_id))
    }

    fn delete_chain_and_signatures(&mut self) {
        self.delete_lock_chain();
        self.count_node_pass();
        for (id, _) in self.state.lock.nodes.clone() {
            self.put_signature(id, None);
        }
    }

    fn put_signature(&mut self, id: NodeId, signature: Option<KeySignature>) {
        let differs = self.alter_node_lock(id, |values| values.signature = signature.map(Arc::new));
        if differs && self.state.lock.enabled().is_some() {
            let change = NodeChange { full: true, ..NodeChange::default() };
            self.change.node(id, change);
        }
    }

    /// Changes the values of a node; returns true if they differ.
    fn alter_node_lock(&mut self, id: NodeId, alter: impl FnOnce(&mut NodeLock)) -> bool {
        let old = self.state.lock.nodes.get(&id).cloned().unwrap_or_default();
        let mut new = old.clone();
        alter(&mut new);
        if new == old {
            return false;
        }
        self.put(NodeLock { node_id: id, ..new });
        true
    }
}

fn precondition(reason: Reason) -> Refusal {
    refuse(RefusalCode::Precondition, reason)
}

fn not_enabled() -> Refusal {
    precondition(reason::lock_not_enabled())
}
