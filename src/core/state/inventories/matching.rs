//! Comparison of an inventory with the nodes. Providers and imported files share it.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use hydrascale_proto::state::v1::{Attribute, InventoryUpdate, SyncInventory, SyncResult};
use hydrascale_types::NodeId;
use serde_json::Value;

use super::{ATTRIBUTE_TEXT_BYTES_MAX, DEVICE_ATTRIBUTES_MAX, serial_key};
use crate::{AttributeKind, Node, State};

/// Number of nodes that can always lose attributes at once, unless they are all that have any.
const REMOVALS_MIN: usize = 3;
/// Beyond that number, a removal from more than one node in so many waits for a confirmation.
const NODES_PER_REMOVAL: usize = 10;
/// Maximum number of nodes in one command, which keeps it within the work limit of an entry.
const UPDATES_MAX: usize = 500;

/// Entry of an inventory.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Device {
    /// Serial number as the inventory has it.
    pub serial_number: String,
    /// Names or addresses of the assigned user, of which one must fit; empty if there is none.
    pub users: Vec<String>,
    /// Values by full attribute name.
    pub attributes: BTreeMap<String, Value>,
}

/// Reason why an entry does not match exactly one device.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Mismatch {
    /// Its serial number is empty or a placeholder.
    Placeholder,
    /// Another entry has the same serial number and other values.
    Conflict,
    /// No node reports the serial number.
    NoNode,
    /// These nodes report it, but it does not belong to their devices.
    NotOwner(Vec<NodeId>),
    /// Its node gets the attributes, but these nodes of other devices report the number too.
    Shared(Vec<NodeId>),
    /// The assigned user does not own this node.
    OtherUser(NodeId),
    /// This node also has the serial number of an entry with other values.
    SeveralEntries(NodeId),
}

/// Entries of an inventory, by serial number.
pub struct Inventory {
    name: String,
    devices: Vec<Device>,
    /// Position of the entry; `None` if entries contradict each other.
    by_key: BTreeMap<String, Option<usize>>,
}

/// Changes that bring the nodes in line with an inventory.
#[derive(Debug, Default, PartialEq)]
pub struct SyncPlan {
    /// Nodes whose attributes change.
    pub updates: Vec<InventoryUpdate>,
    /// Number of nodes that get or keep attributes through an entry.
    pub matched: usize,
    /// Nodes that lose an attribute, or would if the removal were not held.
    pub losers: Vec<NodeId>,
    /// True if the losers keep their attributes until someone confirms the removal.
    pub is_held: bool,
}

impl Device {
    fn agrees_with(&self, other: &Self) -> bool {
        (&self.users, &self.attributes) == (&other.users, &other.attributes)
    }

    /// Omits the values that are missing or too large to store.
    fn stored_attributes(&self) -> Vec<Attribute> {
        let stored =
            self.attributes.iter().filter(|(_, value)| !value.is_null()).map(|(name, value)| {
                Attribute {
                    kind: AttributeKind::Synced.into(),
                    name: name.clone(),
                    json: value.to_string(),
                    expires_at_ms: None,
                }
            });
        let fits = |attribute: &Attribute| {
            attribute.name.len().max(attribute.json.len()) <= ATTRIBUTE_TEXT_BYTES_MAX
        };
        stored.filter(fits).take(DEVICE_ATTRIBUTES_MAX).collect()
    }

    fn is_assigned_to_owner(&self, state: &State, node: &Node) -> bool {
        let owner = node.user_id.and_then(|id| state.user(id));
        self.users.is_empty()
            || owner.is_some_and(|owner| {
                let is_own = |text: &String| {
                    // People can often choose their name, but not their verified address.
                    let own = if text.contains('@') && !owner.email.is_empty() {
                        &owner.email
                    } else {
                        &owner.name
                    };
                    own.eq_ignore_ascii_case(text)
                };
                self.users.iter().any(is_own)
            })
    }
}

impl Inventory {
    /// Indexes the entries of the inventory with this name.
    pub fn new(name: &str, devices: Vec<Device>) -> Self {
        let mut by_key = BTreeMap::new();
        for (position, device) in devices.iter().enumerate() {
            let Some(key) = serial_key(&device.serial_number) else { continue };
            let first = by_key.entry(key).or_insert(Some(position));
            first.take_if(|first| !devices[*first].agrees_with(device));
        }
        Self { name: name.to_owned(), devices, by_key }
    }

    /// Returns the entries in their original order.
    pub fn devices(&self) -> &[Device] {
        &self.devices
    }

    /// Returns the entry that gives a node its attributes, with the key that has found it.
    fn entry_of(&self, state: &State, node: &Node) -> Result<(String, &Device), Mismatch> {
        let mut found: Option<(String, &Device)> = None;
        for key in state.own_serial_keys(node) {
            let Some(position) = self.by_key.get(&key) else { continue };
            let device = &self.devices[position.ok_or(Mismatch::Conflict)?];
            if !found.get_or_insert((key, device)).1.agrees_with(device) {
                return Err(Mismatch::SeveralEntries(node.id));
            }
        }
        let (key, device) = found.ok_or(Mismatch::NoNode)?;
        if device.is_assigned_to_owner(state, node) {
            Ok((key, device))
        } else {
            Err(Mismatch::OtherUser(node.id))
        }
    }

    /// Compares all nodes. Up to `accepted` of them can lose attributes without a confirmation.
    pub fn plan(&self, state: &State, accepted: usize) -> SyncPlan {
        let nodes = || state.nodes().map(AsRef::as_ref);
        let plan = self.compare(state, nodes(), false);
        let (lost, managed) = (plan.losers.len(), state.nodes_in_inventory(&self.name).count());
        let is_mass = lost > REMOVALS_MIN.max(managed / NODES_PER_REMOVAL)
            || plan.matched == 0
            || lost == managed && lost > 1;
        match is_mass && lost > accepted {
            true => SyncPlan { is_held: true, ..self.compare(state, nodes(), true) },
            false => plan,
        }
    }

    /// Compares some nodes between two polls. Only a poll removes attributes.
    pub fn plan_for(&self, state: &State, nodes: &BTreeSet<NodeId>) -> SyncPlan {
        self.compare(state, nodes.iter().filter_map(|id| state.node(*id)).map(AsRef::as_ref), true)
    }

    fn compare<'a>(
        &self,
        state: &State,
        nodes: impl Iterator<Item = &'a Node>,
        keeps_lost: bool,
    ) -> SyncPlan {
        let mut plan = SyncPlan::default();
        for node in nodes {
            let entry = self.entry_of(state, node).ok();
            plan.matched += usize::from(entry.is_some());
            let (number, mut attributes) =
                entry.map(|(key, device)| (key, device.stored_attributes())).unwrap_or_default();
            let is_lost =
                |stored: &&Attribute| attributes.iter().all(|new| new.name != stored.name);
            let lost = Vec::from_iter(node.synced_attributes(&self.name).filter(is_lost).cloned());
            if !lost.is_empty() {
                plan.losers.push(node.id);
            }
            if keeps_lost {
                attributes.extend(lost.into_iter().take(DEVICE_ATTRIBUTES_MAX - attributes.len()));
                attributes.sort_by(|one, other| one.name.cmp(&other.name));
            }
            if !node.synced_attributes(&self.name).eq(&attributes) {
                plan.updates.push(InventoryUpdate {
                    node_id: node.id.0,
                    number,
                    user_id: node.user_id.map(|id| id.0),
                    attributes,
                });
            }
        }
        plan
    }

    /// Returns the entries that do not match exactly one device, by position.
    pub fn mismatches(&self, state: &State) -> Vec<(usize, Mismatch)> {
        let mut reporters = BTreeMap::<String, Vec<&Node>>::new();
        for node in state.nodes() {
            for key in node.reported_serial_numbers().iter().filter_map(|number| serial_key(number))
            {
                reporters.entry(key).or_default().push(node);
            }
        }
        let mismatch = |device: &Device| {
            let Some(key) = serial_key(&device.serial_number) else {
                return Some(Mismatch::Placeholder);
            };
            if self.by_key.get(&key) == Some(&None) {
                return Some(Mismatch::Conflict);
            }
            let Some(nodes) = reporters.get(&key) else { return Some(Mismatch::NoNode) };
            let (owners, others): (Vec<&Node>, Vec<&Node>) =
                nodes.iter().partition(|node| state.own_serial_keys(node).any(|own| own == key));
            let others = Vec::from_iter(others.iter().map(|node| node.id));
            match owners
                .iter()
                .map(|node| self.entry_of(state, node).err())
                .min_by_key(Option::is_some)
            {
                None => Some(Mismatch::NotOwner(others)),
                Some(None) if !others.is_empty() => Some(Mismatch::Shared(others)),
                Some(mismatch) => mismatch,
            }
        };
        self.devices
            .iter()
            .enumerate()
            .filter_map(|(position, device)| Some((position, mismatch(device)?)))
            .collect()
    }

    /// Returns the commands for a plan. `valid_for_ms` is set if the whole inventory was just read.
    pub fn commands(
        &self,
        plan: &SyncPlan,
        source_hash: &Bytes,
        valid_for_ms: Option<u64>,
    ) -> Vec<SyncInventory> {
        let mut result = valid_for_ms.map(|valid_for_ms| SyncResult {
            valid_for_ms,
            devices: self.devices.len() as u64,
            held: if plan.is_held { plan.losers.len() as u64 } else { 0 },
        });
        let nothing = (plan.updates.is_empty() && result.is_some()).then_some(&[][..]);
        let command = |updates: &[InventoryUpdate]| SyncInventory {
            name: self.name.clone(),
            source_hash: source_hash.clone(),
            result: result.take(),
            updates: updates.to_vec(),
        };
        plan.updates.chunks(UPDATES_MAX).chain(nothing).map(command).collect()
    }
}
