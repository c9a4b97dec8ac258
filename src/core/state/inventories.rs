//! Inventories: outside lists of devices, from which nodes get posture attributes by their serial
//! numbers. An inventory itself is never stored. Decisions: `inventories/DESIGN.md`.

mod apply;
mod matching;
mod serial_numbers;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use bytes::Bytes;
use hydrascale_proto::state::v1::{Attribute, InventoryRow};
use hydrascale_types::{NodeId, Timestamp};

pub use self::matching::{Device, Inventory, Mismatch, SyncPlan};
pub use self::serial_numbers::{SERIAL_BYTES_MAX, SERIAL_NUMBERS_MAX, SerialStatus, serial_key};
use crate::deadline::Deadline;
use crate::{AttributeKind, Node, State};

/// Maximum number of attributes that one inventory gives to a node. Postures search them one by one.
pub const DEVICE_ATTRIBUTES_MAX: usize = 32;
/// Maximum length of the name of such an attribute, and of its value as JSON.
pub const ATTRIBUTE_TEXT_BYTES_MAX: usize = 128;
/// Fleet has a second namespace, for the results of its policies.
const FLEET_POLICY: &str = "fleetPolicy";

/// Returns true for a namespace of attributes that an inventory can have.
pub fn is_inventory_name(name: &str) -> bool {
    (1..=32).contains(&name.len())
        && name.bytes().all(|byte| byte.is_ascii_alphanumeric())
        && !["node", "ip", "self", "custom", FLEET_POLICY].contains(&name)
}

/// Returns the value by which a synchronisation names the source that it has read.
pub fn source_hash(inventory: &InventoryRow) -> Bytes {
    match inventory.encrypted_source.is_empty() {
        true => Bytes::new(),
        false => Bytes::copy_from_slice(blake3::hash(&inventory.encrypted_source).as_bytes()),
    }
}

/// Returns the name of the inventory that has set an attribute.
fn inventory_of(attribute: &Attribute) -> Option<&str> {
    let (namespace, _) =
        attribute.name.split_once(':').filter(|_| attribute.kind() == AttributeKind::Synced)?;
    Some(if namespace == FLEET_POLICY { "fleet" } else { namespace })
}

impl Node {
    /// Returns the attributes from an inventory, sorted by name.
    fn synced_attributes<'a>(&'a self, inventory: &'a str) -> impl Iterator<Item = &'a Attribute> {
        self.attributes.0.iter().filter(move |attribute| inventory_of(attribute) == Some(inventory))
    }

    /// Returns the inventories from which the node has attributes.
    pub fn inventories(&self) -> Vec<String> {
        let mut names =
            Vec::from_iter(self.attributes.0.iter().filter_map(inventory_of).map(str::to_owned));
        names.sort_unstable();
        names.dedup();
        names
    }
}

impl State {
    /// Returns the inventories in the order of their names.
    pub fn inventories(&self) -> impl Iterator<Item = &InventoryRow> {
        self.inventories.values().map(Arc::as_ref)
    }

    /// Returns the inventory with this name.
    pub fn inventory(&self, name: &str) -> Option<&InventoryRow> {
        self.inventories.get(name).map(Arc::as_ref)
    }

    /// Returns the nodes that have attributes from an inventory.
    pub fn nodes_in_inventory(&self, name: &str) -> impl Iterator<Item = NodeId> + use<'_> {
        self.index.nodes_by_inventory.get(name.to_owned()).copied()
    }

    pub(crate) fn index_inventory(
        &mut self,
        name: &str,
        _: Option<&InventoryRow>,
        _: Option<&InventoryRow>,
    ) {
        self.refresh_inventory_deadline(name);
    }

    pub(crate) fn index_synced_attributes(
        &mut self,
        id: NodeId,
        old: Option<&Node>,
        new: Option<&Node>,
    ) {
        if old.map(|node| &node.attributes) == new.map(|node| &node.attributes) {
            return;
        }
        let [from, to] = [old, new].map(|node| node.map(Node::inventories).unwrap_or_default());
        self.index.nodes_by_inventory.move_to_keys(&from, &to, &id);
        for name in from.iter().chain(&to) {
            self.refresh_inventory_deadline(name);
        }
    }

    /// The attributes of an inventory that does not exist are due at once.
    fn refresh_inventory_deadline(&mut self, name: &str) {
        let until = self.inventory(name).map_or(0, |row| row.valid_until_ms);
        let at = self.nodes_in_inventory(name).next().map(|_| Timestamp::from_unix_ms(until));
        self.index.deadlines.set(Deadline::Inventory(name.to_owned()), at);
    }
}
