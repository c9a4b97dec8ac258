//! Comparison of two states, for caches that do not follow every change.

use std::collections::BTreeSet;
use std::sync::Arc;

use hydrascale_types::NodeId;
use imbl::OrdMap;
use imbl::ordmap::DiffItem;

use crate::State;

impl State {
    /// Returns the nodes that may differ in their row, owner or pre-auth key (with its owner), or
    /// that exist, are online, connected or duplicated in only one of the states.
    pub fn differing_nodes(&self, other: &Self) -> BTreeSet<NodeId> {
        let mut ids = differing(&self.nodes, &other.nodes, Arc::ptr_eq);
        ids.extend(differing(&self.map_streams, &other.map_streams, |one, other| {
            one.processes.duplicated_until.is_some() == other.processes.duplicated_until.is_some()
        }));
        let announced = |state: &Self| state.tailnet().map(|tailnet| tailnet.announced_until);
        if announced(self) != announced(other) {
            let expired =
                self.nodes().filter(|node| self.is_connected(node) != other.is_connected(node));
            ids.extend(expired.map(|node| node.id));
        }
        let users = BTreeSet::from_iter(self.users.changed_since(&other.users));
        let mut keys = differing(&self.pre_auth_keys, &other.pre_auth_keys, Arc::eq);
        if !users.is_empty() {
            let nodes = users.iter().flat_map(|id| self.nodes_by_user(*id));
            ids.extend(nodes.map(|node| node.id));
            let owned = self
                .pre_auth_keys()
                .filter(|key| key.user_id.is_some_and(|id| users.contains(&id)));
            keys.extend(owned.map(|key| key.id));
        }
        if !keys.is_empty() {
            let nodes = self
                .nodes()
                .filter(|node| node.pre_auth_key_id.is_some_and(|id| keys.contains(&id)));
            ids.extend(nodes.map(|node| node.id));
        }
        ids
    }
}

/// Returns the keys that only one map has, or whose values differ. It skips the parts that two versions of
/// one map share.
pub(crate) fn changed_keys<'a, K: Clone + Ord, V: PartialEq>(
    one: &'a OrdMap<K, V>,
    other: &'a OrdMap<K, V>,
) -> impl Iterator<Item = K> {
    one.diff(other).map(|item| match item {
        DiffItem::Add(key, _)
        | DiffItem::Remove(key, _)
        | DiffItem::Update { new: (key, _), .. } => key.clone(),
    })
}

/// Returns the keys that only one map has, or whose values are not the same.
pub(crate) fn differing<K: Clone + Ord, V>(
    one: &OrdMap<K, V>,
    other: &OrdMap<K, V>,
    is_same: impl Fn(&V, &V) -> bool,
) -> BTreeSet<K> {
    let mut keys = BTreeSet::new();
    if one.ptr_eq(other) {
        return keys;
    }
    let mut others = other.iter().peekable();
    for (key, value) in one {
        let mut has_same = false;
        while let Some((other_key, other_value)) = others.next_if(|(next, _)| *next <= key) {
            if other_key == key {
                has_same = is_same(value, other_value);
                break;
            }
            keys.insert(other_key.clone());
        }
        if !has_same {
            keys.insert(key.clone());
        }
    }
    keys.extend(others.map(|(key, _)| key.clone()));
    keys
}
