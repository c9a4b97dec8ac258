//! State of Tailnet Lock, and its queries.

use std::sync::Arc;

use bytes::Bytes;
use hydrascale_machine::Row;
use hydrascale_proto::state::v1::{
    self, DisabledLockRow, LockUpdateRow, NodeLockRow, PendingLockRow,
};
use hydrascale_types::tailcfg::TkaInfo;
use hydrascale_types::{LockKey, NodeId};
use imbl::OrdMap;

use crate::lock::{Authority, KeySignature, Update, UpdateHash};
use crate::tables::codec::{encode, optional};
use crate::tables::load_error::RowError;
use crate::tables::{Codec, Loadable, Record, Storage, row_bytes};
use crate::{Node, State};

/// State of Tailnet Lock. Cloning is cheap.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Lock {
    /// Chain of the pending or enabled lock.
    pub(crate) chain: Option<Arc<Authority>>,
    /// Node that started the lock, while it is pending.
    pub(crate) pending_by: Option<NodeId>,
    pub(crate) nodes: OrdMap<NodeId, NodeLock>,
    pub(crate) disabled: OrdMap<u64, Arc<DisabledLockRow>>,
}

/// Values of one node.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct NodeLock {
    pub(crate) node_id: NodeId,
    pub(crate) key: Option<LockKey>,
    /// Newest signature. It stays when the node gets another key, so that the client can extend it.
    pub(crate) signature: Option<Arc<KeySignature>>,
}

impl Lock {
    /// Returns the chain if the lock is enabled.
    pub fn enabled(&self) -> Option<&Authority> {
        self.chain.as_deref().filter(|_| self.pending_by.is_none())
    }

    /// Returns the chain of the pending lock, and the node that started it.
    pub fn pending(&self) -> Option<(&Authority, NodeId)> {
        self.chain.as_deref().zip(self.pending_by)
    }

    /// Returns the lock key that a node reported. The node has not proved that it owns the key.
    pub fn key_of(&self, id: NodeId) -> Option<LockKey> {
        self.nodes.get(&id)?.key
    }

    /// Returns the newest signature of a node if its signer is trusted. It may cover an earlier
    /// node key.
    pub fn last_signature(&self, id: NodeId) -> Option<&KeySignature> {
        let authority = self.enabled()?;
        let signature = self.nodes.get(&id)?.signature.as_deref();
        signature.filter(|signature| authority.trusts(signature.signer()))
    }

    /// Returns the signature with which peers accept the node.
    pub fn signature(&self, node: &Node) -> Option<&KeySignature> {
        let last = self.last_signature(node.id);
        last.filter(|signature| signature.node_key() == node.node_key)
    }

    /// Returns true if peers ignore the node because it has no valid signature.
    pub fn locks_out(&self, node: &Node) -> bool {
        self.enabled().is_some() && self.signature(node).is_none()
    }

    /// Returns true if the node is locked out, and would not be with this verified signature.
    pub fn is_admitted_by(&self, node: &Node, signature: &KeySignature) -> bool {
        self.locks_out(node)
            && signature.node_key() == node.node_key
            && self.enabled().is_some_and(|authority| authority.trusts(signature.signer()))
    }

    /// Returns the secret of the disabled lock that had this update.
    pub fn secret_for(&self, hash: UpdateHash) -> Option<&[u8]> {
        let mut locks = self.disabled.values();
        let lock = locks.find(|lock| lock.update_hashes.iter().any(|known| **known == hash.0))?;
        Some(&lock.secret)
    }

    /// Returns the secret of the lock that was disabled last.
    pub fn last_secret(&self) -> Option<&[u8]> {
        self.disabled.get_max().map(|(_, lock)| &*lock.secret)
    }

    /// Returns the state for netmaps; `None` if the tailnet was never locked.
    pub fn info(&self) -> Option<TkaInfo> {
        match self.enabled() {
            Some(authority) => {
                Some(TkaInfo { head: authority.head().to_string(), disabled: false })
            }
            None => self.last_secret().map(|_| TkaInfo::DISABLED),
        }
    }
}

/// Update with its position in the chain.
pub(crate) struct LockUpdate {
    pub(crate) position: u64,
    pub(crate) update: Update,
}

impl Codec for LockUpdate {
    type Message = LockUpdateRow;

    fn to_bytes(&self) -> Bytes {
        encode(&LockUpdateRow { position: self.position, update: self.update.bytes().clone() })
    }

    fn from_message(row: LockUpdateRow) -> Result<Self, RowError> {
        let update = Update::decode(&row.update).map_err(|_| RowError::Field("update"))?;
        Ok(Self { position: row.position, update })
    }
}

/// An update is valid only after its predecessors, so commands replace the chain as a whole.
impl Loadable for LockUpdate {
    fn load(self, state: &mut State) -> Result<(), RowError> {
        let invalid = |_| RowError::Field("update");
        state.stored.replace::<Self>(0, row_bytes(Some(&self)));
        let position = match &mut state.lock.chain {
            Some(chain) => Arc::make_mut(chain).push(self.update).map_err(invalid)?,
            none => {
                *none = Some(Arc::new(Authority::new(self.update).map_err(invalid)?));
                0
            }
        };
        if position as u64 == self.position { Ok(()) } else { Err(RowError::Field("id")) }
    }

    /// Removes the whole chain.
    fn unload(self, state: &mut State) {
        state.lock.chain = None;
        state.count_lock_chain();
    }

    fn stored_rows(state: &State) -> impl Iterator<Item = Row> {
        let updates = state.lock.chain.iter().flat_map(|chain| chain.updates().cloned());
        (0..).zip(updates).map(|(position, update)| Self { position, update }.to_row())
    }
}

impl State {
    /// Counts the stored bytes of the chain after a command has changed it.
    pub(crate) fn count_lock_chain(&mut self) {
        let updates = self.lock.chain.iter().flat_map(|chain| chain.updates().cloned());
        let bytes =
            updates.map(|update| row_bytes(Some(&LockUpdate { position: 0, update }))).sum();
        let old = self.stored.of::<LockUpdate>();
        self.stored.replace::<LockUpdate>(old, bytes);
    }
}

impl Storage for PendingLockRow {
    fn set(state: &mut State, (): (), row: Option<Self>) -> u64 {
        state.lock.pending_by = row.map(|row| NodeId(row.node_id));
        0
    }

    fn rows(state: &State) -> impl Iterator<Item = Row> {
        state.lock.pending_by.iter().map(|id| Self { node_id: id.0 }.to_row())
    }
}

impl Codec for NodeLock {
    type Message = NodeLockRow;

    fn to_bytes(&self) -> Bytes {
        let key = self.key.map(|key| key.as_bytes().to_vec());
        let signature = self.signature.as_ref().map(|signature| signature.bytes().clone());
        let lock = v1::NodeLock {
            key: key.unwrap_or_default().into(),
            signature: signature.unwrap_or_default(),
        };
        encode(&NodeLockRow { node_id: self.node_id.0, lock: Some(lock) })
    }

    fn from_message(row: NodeLockRow) -> Result<Self, RowError> {
        let lock = row.lock.ok_or(RowError::Field("lock"))?;
        Ok(Self {
            node_id: NodeId(row.node_id),
            key: optional(&lock.key, |key| LockKey::from_slice(key).ok_or(RowError::Field("key")))?,
            signature: optional(&lock.signature, |bytes| {
                KeySignature::decode(bytes).map(Arc::new).map_err(|_| RowError::Field("signature"))
            })?,
        })
    }
}

impl State {
    pub(crate) fn validate_node_lock(&self, lock: &NodeLock) -> Result<(), RowError> {
        self.require_node(lock.node_id)
    }
}
