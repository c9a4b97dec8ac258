//! Commands that set up inventories and store their attributes.

use std::time::Duration;

use hydrascale_proto::state::v1::{
    Attribute, DeleteInventory, InventoryRow, InventoryUpdate, PutInventory, Refusal, RefusalCode,
    RequestSync, SyncInventory, SyncResult,
};
use hydrascale_types::{NodeId, Timestamp};

use super::{
    ATTRIBUTE_TEXT_BYTES_MAX, DEVICE_ATTRIBUTES_MAX, inventory_of, is_inventory_name, source_hash,
};
use crate::apply::result::{OpResult, done, forbidden, invalid, refuse};
use crate::apply::txn::Txn;
use crate::{AttributeKind, Entity, Node, NodeAttributes, names, reason};

/// Maximum number of inventories. Each can have an alarm, and attributes on every node.
const INVENTORIES_MAX: usize = 8;
/// Maximum size of a source, most of which can be certificates.
const SOURCE_BYTES_MAX: usize = 64 << 10;
/// Longest time for which attributes last without a synchronisation.
const VALIDITY_MAX: Duration = Duration::from_hours(366 * 24);
/// Number of nodes that lose their attributes in one step of a deadline.
const EXPIRED_NODES_MAX: usize = 16;

impl Txn<'_> {
    pub(crate) fn put_inventory(&mut self, op: &PutInventory) -> OpResult {
        names::check_text(&op.summary)?;
        if !(1..=SOURCE_BYTES_MAX).contains(&op.encrypted_source.len()) {
            return Err(invalid(reason::too_many_inventories(INVENTORIES_MAX, SOURCE_BYTES_MAX)));
        }
        let row = self.inventory_to_change(&op.name)?;
        self.put(InventoryRow {
            encrypted_source: op.encrypted_source.to_vec().into(),
            summary: op.summary.clone(),
            accepted_removals: 0,
            ..row
        });
        self.record_creation(&Entity::Inventory(op.name.clone()), None);
        Ok(done(0))
    }

    pub(crate) fn delete_inventory(&mut self, op: &DeleteInventory) -> OpResult {
        self.existing_inventory(&op.name)?;
        self.delete::<InventoryRow>(op.name.clone());
        Ok(done(0))
    }

    pub(crate) fn request_sync(&mut self, op: &RequestSync) -> OpResult {
        let row = self.existing_inventory(&op.name)?;
        if row.encrypted_source.is_empty() {
            return Err(refuse(
                RefusalCode::Precondition,
                reason::inventory_without_provider(&op.name),
            ));
        }
        let accepted_removals = op.accepted_removals.min(row.held);
        self.put(InventoryRow { accepted_removals, requests: row.requests + 1, ..row });
        Ok(done(0))
    }

    pub(crate) fn sync_inventory(&mut self, op: &SyncInventory) -> OpResult {
        let row = self.inventory_to_change(&op.name)?;
        if source_hash(&row) != op.source_hash {
            return Err(refuse(
                RefusalCode::Precondition,
                reason::inventory_source_differs(&op.name),
            ));
        }
        let is_valid = |attribute: &Attribute| {
            inventory_of(attribute) == Some(op.name.as_str())
                && attribute.expires_at_ms.is_none()
                && attribute.name.len().max(attribute.json.len()) <= ATTRIBUTE_TEXT_BYTES_MAX
        };
        if !op.updates.iter().all(|update| {
            update.attributes.len() <= DEVICE_ATTRIBUTES_MAX
                && update.attributes.iter().all(is_valid)
                && update.attributes.is_sorted_by(|one, next| one.name < next.name)
        }) {
            return Err(invalid(reason::too_many_attributes(
                DEVICE_ATTRIBUTES_MAX,
                DEVICE_ATTRIBUTES_MAX * ATTRIBUTE_TEXT_BYTES_MAX,
            )));
        }
        match &op.result {
            Some(result) => self.record_sync(row, result),
            None => drop(self.existing_inventory(&op.name)?),
        }
        if op.source_hash.is_empty() {
            self.record_creation(&Entity::Inventory(op.name.clone()), None);
        }
        let mut changed = 0;
        for update in &op.updates {
            self.work.check()?;
            changed += u64::from(self.update_from_inventory(&op.name, update));
        }
        Ok(done(changed))
    }

    fn record_sync(&mut self, row: InventoryRow, result: &SyncResult) {
        let now = self.now();
        let validity = Duration::from_millis(result.valid_for_ms).min(VALIDITY_MAX);
        self.put(InventoryRow {
            synced_at_ms: now.unix_ms(),
            valid_until_ms: now.saturating_add(validity).unix_ms(),
            devices: result.devices,
            held: result.held,
            held_since_ms: if row.held == 0 { now.unix_ms() } else { row.held_since_ms },
            accepted_removals: 0,
            ..row
        });
    }

    /// Returns true if the node was changed.
    fn update_from_inventory(&mut self, name: &str, update: &InventoryUpdate) -> bool {
        let Some(node) = self.state.node(NodeId(update.node_id)).cloned() else { return false };
        let only_keeps =
            update.attributes.iter().all(|attribute| node.attributes.0.contains(attribute));
        let is_entitled = node.user_id.map(|id| id.0) == update.user_id
            && self.state.own_serial_keys(&node).any(|key| key == update.number);
        let changed = node.with_synced(name, &update.attributes);
        let is_due = (only_keeps || is_entitled) && changed.attributes != node.attributes;
        if is_due {
            self.put_node(changed);
        }
        is_due
    }

    /// Takes the attributes of an inventory from some nodes. The deadline stays due for the others.
    pub(crate) fn expire_inventory(&mut self, name: &str) {
        for id in Vec::from_iter(self.state.nodes_in_inventory(name).take(EXPIRED_NODES_MAX)) {
            if let Some(node) = self.state.node(id).map(|node| node.with_synced(name, &[])) {
                self.put_node(node);
            }
        }
    }

    /// Keeps the length of the periods that a clock which was ahead has started.
    pub(crate) fn move_inventories_back(&mut self, to: Timestamp) {
        for row in
            self.state.inventories.clone().values().filter(|row| row.synced_at_ms > to.unix_ms())
        {
            self.put(InventoryRow {
                synced_at_ms: to.unix_ms(),
                valid_until_ms: row.valid_until_ms.saturating_sub(row.synced_at_ms - to.unix_ms()),
                held_since_ms: row.held_since_ms.min(to.unix_ms()),
                ..InventoryRow::clone(row)
            });
        }
    }

    fn existing_inventory(&self, name: &str) -> Result<InventoryRow, Refusal> {
        self.check_reaches_all_nodes()?;
        let missing = || {
            refuse(RefusalCode::NotFound, reason::inventory_not_found(format_args!("{name:.64}")))
        };
        self.state.inventory(name).cloned().ok_or_else(missing)
    }

    /// Returns the inventory with this name, or a new one.
    fn inventory_to_change(&self, name: &str) -> Result<InventoryRow, Refusal> {
        self.check_reaches_all_nodes()?;
        if let Some(row) = self.state.inventory(name) {
            return Ok(row.clone());
        }
        if !is_inventory_name(name) {
            return Err(invalid(reason::inventory_name_invalid(format_args!("{name:.64}"))));
        }
        if self.state.inventories.len() >= INVENTORIES_MAX {
            return Err(invalid(reason::too_many_inventories(INVENTORIES_MAX, SOURCE_BYTES_MAX)));
        }
        Ok(InventoryRow {
            name: name.to_owned(),
            summary: "imported file".to_owned(),
            created_at_ms: self.now().unix_ms(),
            ..InventoryRow::default()
        })
    }

    /// An inventory, or the move of a serial number, can change any node.
    pub(super) fn check_reaches_all_nodes(&self) -> Result<(), Refusal> {
        match self.authority().is_limited() {
            true => Err(forbidden(reason::limit_excludes(
                "an inventory",
                self.authority().limit_text(),
            ))),
            false => Ok(()),
        }
    }
}

impl Node {
    /// Returns the node with these attributes from an inventory. They replace posture attributes
    /// with the same names, so that a value which was set by hand cannot hide a failure.
    pub(super) fn with_synced(&self, inventory: &str, attributes: &[Attribute]) -> Self {
        let is_replaced = |stored: &Attribute| {
            inventory_of(stored) == Some(inventory)
                || stored.kind() != AttributeKind::Capability
                    && attributes.iter().any(|new| new.name == stored.name)
        };
        let kept = self.attributes.0.iter().filter(|stored| !is_replaced(stored));
        Self {
            attributes: NodeAttributes::sorted(kept.chain(attributes).cloned().collect()),
            ..self.clone()
        }
    }
}
