//! Indexes of the journal.
//!
//! Each kind of key has a map of its own. In a shared map, every entry would be as large as the
//! largest key.

use std::net::IpAddr;

use hydrascale_proto::state::v1::{FieldKind, JournalRow};
use hydrascale_types::{MachineKey, NodeId, UserId};

use super::fields::Field;
use super::{Share, is_deletion, saved_node, saved_user};
use crate::tables::index::OrdMultimap;

/// Estimated memory of the five entries that only a deleted node has, in half-full tree nodes.
const DELETED_NODE_BYTES: u64 = 512;

/// IDs of the changes, by each value that they are looked up with.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Index {
    pub(super) by_field: OrdMultimap<Field, u64>,
    pub(super) by_record: OrdMultimap<u64, u64>,
    pub(super) by_share: OrdMultimap<Share, u64>,
    pub(super) by_deleted_user: OrdMultimap<UserId, u64>,
    /// This index and the following ones have only the deletions of nodes.
    pub(super) by_deleted_node: OrdMultimap<NodeId, u64>,
    pub(super) by_machine: OrdMultimap<MachineKey, u64>,
    pub(super) by_owner: OrdMultimap<UserId, u64>,
    pub(super) by_address: OrdMultimap<IpAddr, u64>,
}

/// Operation on the entries of a change.
#[derive(Clone, Copy)]
pub(super) enum Edit {
    Insert,
    Remove,
}

impl Index {
    /// Inserts or removes all entries of a change.
    pub(super) fn edit(&mut self, edit: Edit, change: &JournalRow) {
        let id = change.id;
        edit.apply(&mut self.by_field, [Field::of(change)], id);
        edit.apply(&mut self.by_record, change.records.iter().copied(), id);
        edit.apply(&mut self.by_share, [Share::of(change)], id);
        let user = saved_user(change).map(|_| UserId(change.object_id));
        edit.apply(&mut self.by_deleted_user, user, id);
        if let Some(node) = saved_node(change).and_then(|saved| saved.node) {
            edit.apply(&mut self.by_deleted_node, [NodeId(node.id)], id);
            edit.apply(&mut self.by_machine, MachineKey::from_slice(&node.machine_key), id);
            edit.apply(&mut self.by_owner, node.user_id.map(UserId), id);
            let addresses = [&node.ipv4, &node.ipv6].into_iter().flat_map(|text| text.parse());
            edit.apply(&mut self.by_address, addresses, id);
        }
    }
}

impl Edit {
    fn apply<K: Ord + Clone>(
        self,
        map: &mut OrdMultimap<K, u64>,
        keys: impl IntoIterator<Item = K>,
        id: u64,
    ) {
        for key in keys {
            match self {
                Self::Insert => map.insert(key, id),
                Self::Remove => map.remove(key, id),
            }
        }
    }
}

/// Returns the stored bytes of the entries that a change has in addition to the usual ones.
pub(crate) fn index_bytes(change: &JournalRow) -> u64 {
    if change.kind() == FieldKind::Node && is_deletion(change) { DELETED_NODE_BYTES } else { 0 }
}
