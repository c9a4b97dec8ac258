//! Serial numbers that clients report, and the devices to which they belong.

use std::sync::Arc;

use bytes::Bytes;
use hydrascale_proto::state::v1::{
    ConfirmSerialNumbers, RefusalCode, ReportSerialNumbers, SerialNumbers, SerialOwnerRow,
};
use hydrascale_types::{MachineKey, NodeId};

use super::inventory_of;
use crate::apply::result::{OpResult, done, invalid, refuse};
use crate::apply::txn::Txn;
use crate::{Approval, Node, NodeAttributes, State, reason};

/// Maximum number of serial numbers of a node. A PC has one for the product, the board and the case.
pub const SERIAL_NUMBERS_MAX: usize = 4;
/// Maximum length of one. That of a VMware machine has 54 characters.
pub const SERIAL_BYTES_MAX: usize = 96;
/// Maximum number of owned serial numbers, which can outlast their nodes.
const OWNERS_MAX: usize = 500_000;
/// Texts that firmware has in place of a number, as keys without punctuation.
const PLACEHOLDERS: [&str; 14] = [
    "0123456789",
    "123456789",
    "1234567890",
    "DEFAULTSTRING",
    "EMPTY",
    "INVALID",
    "NONE",
    "NOTAPPLICABLE",
    "NOTAVAILABLE",
    "NOTSPECIFIED",
    "NULL",
    "SYS1234567890",
    "TOBEFILLEDBYOEM",
    "UNKNOWN",
];

/// Standing of a serial number that a node reports.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SerialStatus {
    /// It belongs to the node's device.
    Own,
    /// It belongs to another device.
    Duplicate,
    /// It belongs to no device, because this one had reported other numbers before.
    Unconfirmed,
    /// It identifies no device.
    Placeholder,
}

/// Returns the form in which serial numbers are compared; `None` for a placeholder.
pub fn serial_key(number: &str) -> Option<String> {
    let key: String =
        number.chars().filter(char::is_ascii_graphic).map(|c| c.to_ascii_uppercase()).collect();
    let plain: String = key.chars().filter(char::is_ascii_alphanumeric).collect();
    let is_placeholder = plain.len() < 4
        || plain.bytes().all(|byte| plain.as_bytes().first() == Some(&byte))
        || plain.contains("SERIALNUMBER")
        || PLACEHOLDERS.contains(&plain.as_str());
    (!is_placeholder).then_some(key)
}

impl Node {
    /// Returns the serial numbers as the client has reported them.
    pub fn reported_serial_numbers(&self) -> &[String] {
        self.serial_numbers.as_ref().map_or(&[], |serials| &serials.numbers)
    }

    fn serial_keys(&self) -> impl Iterator<Item = String> {
        self.reported_serial_numbers().iter().filter_map(|number| serial_key(number))
    }

    fn claims(&self) -> &[String] {
        self.serial_numbers.as_ref().map_or(&[], |serials| &serials.claims)
    }

    fn drop_synced_attributes(&mut self) {
        let others = self.attributes.0.iter().filter(|attribute| inventory_of(attribute).is_none());
        self.attributes = NodeAttributes(others.cloned().collect());
    }
}

impl State {
    /// Returns the standing of one of a node's serial numbers.
    pub fn serial_status(&self, node: &Node, number: &str) -> SerialStatus {
        let Some(key) = serial_key(number) else { return SerialStatus::Placeholder };
        match self.serial_owner(&key) {
            Some(owner) if owner == node.machine_key => SerialStatus::Own,
            Some(_) => SerialStatus::Duplicate,
            None => SerialStatus::Unconfirmed,
        }
    }

    /// Returns the reason for which a node's serial numbers need attention. A placeholder beside a
    /// real number is common, and needs none.
    pub fn serial_flag(&self, node: &Node) -> Option<SerialStatus> {
        let all = Vec::from_iter(
            node.reported_serial_numbers().iter().map(|number| self.serial_status(node, number)),
        );
        let first = [
            SerialStatus::Duplicate,
            SerialStatus::Unconfirmed,
            SerialStatus::Own,
            SerialStatus::Placeholder,
        ]
        .into_iter()
        .find(|status| all.contains(status));
        first.filter(|status| *status != SerialStatus::Own)
    }

    fn serial_owner(&self, key: &str) -> Option<MachineKey> {
        self.serial_owners
            .get(key)?
            .machine_key
            .as_ref()
            .try_into()
            .ok()
            .map(MachineKey::from_bytes)
    }

    /// Returns the keys of the numbers that a node reports, and that belong to its device.
    pub(super) fn own_serial_keys(&self, node: &Node) -> impl Iterator<Item = String> {
        node.serial_keys().filter(|key| self.serial_owner(key) == Some(node.machine_key))
    }
}

impl Txn<'_> {
    pub(crate) fn report_serial_numbers(&mut self, op: &ReportSerialNumbers) -> OpResult {
        let mut node = self.existing_node(NodeId(op.node_id))?;
        let is_valid = |number: &String| {
            number.len() <= SERIAL_BYTES_MAX
                && number.bytes().all(|byte| matches!(byte, b' '..=b'~'))
        };
        if op.numbers.len() > SERIAL_NUMBERS_MAX || !op.numbers.iter().all(is_valid) {
            return Err(invalid(reason::serial_numbers_invalid(
                SERIAL_NUMBERS_MAX,
                SERIAL_BYTES_MAX,
            )));
        }
        if !self.settings()?.collects_serial_numbers {
            return Ok(done(op.node_id));
        }
        if node.reported_serial_numbers() != op.numbers {
            node.drop_synced_attributes();
        }
        let mut serials = SerialNumbers {
            numbers: op.numbers.clone(),
            is_disabled: op.is_disabled,
            ..node.serial_numbers.as_deref().cloned().unwrap_or_default()
        };
        // Only once, or a node could take one number after another.
        if serials.claims.is_empty() {
            for key in op.numbers.iter().filter_map(|number| serial_key(number)) {
                if !self.state.serial_owners.contains_key(&key)
                    && self.state.serial_owners.len() < OWNERS_MAX
                {
                    self.put_serial_owner(&key, Some(node.machine_key));
                }
                if self.state.serial_owner(&key) == Some(node.machine_key) {
                    serials.claims.push(key);
                }
            }
        }
        node.serial_numbers = Some(Arc::new(serials));
        self.put_node(node);
        Ok(done(op.node_id))
    }

    pub(crate) fn confirm_serial_numbers(&mut self, op: &ConfirmSerialNumbers) -> OpResult {
        self.check_reaches_all_nodes()?;
        let mut node = self.existing_node(NodeId(op.node_id))?;
        let claims = Vec::from_iter(node.serial_keys());
        if claims.is_empty() || node.reported_serial_numbers() != op.numbers {
            return Err(refuse(RefusalCode::Precondition, reason::serial_numbers_missing(node.id)));
        }
        let given_up = node.claims().iter().filter(|key| !claims.contains(key));
        self.release_claims(&node, &Vec::from_iter(given_up.cloned()));
        for key in &claims {
            let former = self.state.serial_owner(key).filter(|owner| *owner != node.machine_key);
            for old in Vec::from_iter(
                former.into_iter().flat_map(|owner| self.state.nodes_by_machine(owner)).cloned(),
            ) {
                // An imported file is not stored, so the attributes could not come from there.
                if old.user_id == node.user_id
                    && old.tags == node.tags
                    && old.serial_keys().any(|own| own == *key)
                {
                    for name in old.inventories() {
                        node = node.with_synced(
                            &name,
                            &Vec::from_iter(old.synced_attributes(&name).cloned()),
                        );
                    }
                }
                let mut old = Node::clone(&old);
                old.drop_synced_attributes();
                self.put_node(old);
            }
            self.put_serial_owner(key, Some(node.machine_key));
        }
        let id = node.id;
        node.serial_numbers = Some(Arc::new(SerialNumbers {
            numbers: op.numbers.clone(),
            is_disabled: false,
            claims,
            is_confirmed: true,
        }));
        self.put_node(node);
        self.record_grant(id, Approval::Attributes);
        Ok(done(op.node_id))
    }

    /// Leaves confirmed numbers to no device, so that the next synchronisation gives nothing back.
    pub(crate) fn withdraw_confirmation(&mut self, node: &mut Node) {
        let Some(serials) = node.serial_numbers.as_mut().filter(|serials| serials.is_confirmed)
        else {
            return;
        };
        Arc::make_mut(serials).is_confirmed = false;
        for key in node.claims() {
            if self.state.serial_owner(key) == Some(node.machine_key) {
                self.put_serial_owner(key, None);
            }
        }
        for other in Vec::from_iter(
            self.state
                .nodes_by_machine(node.machine_key)
                .filter(|other| other.id != node.id)
                .cloned(),
        ) {
            let mut other = Node::clone(&other);
            other.drop_synced_attributes();
            self.put_node(other);
        }
    }

    /// Frees the numbers of a deleted node. Those that an inventory lists stay with the device,
    /// or the next node to report them would get its attributes.
    pub(crate) fn release_serial_numbers(&mut self, node: &Node) {
        if node.inventories().is_empty() {
            self.release_claims(node, node.claims());
        }
    }

    fn release_claims(&mut self, node: &Node, keys: &[String]) {
        for key in keys {
            let is_shared = self
                .state
                .nodes_by_machine(node.machine_key)
                .any(|other| other.id != node.id && other.claims().contains(key));
            if !is_shared && self.state.serial_owner(key) == Some(node.machine_key) {
                self.delete::<SerialOwnerRow>(key.clone());
            }
        }
    }

    fn put_serial_owner(&mut self, key: &str, owner: Option<MachineKey>) {
        let machine_key =
            owner.map(|owner| Bytes::copy_from_slice(owner.as_bytes())).unwrap_or_default();
        self.put(SerialOwnerRow { number: key.to_owned(), machine_key });
    }
}
