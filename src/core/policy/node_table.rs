//! The node table: the nodes as the policy engine sees them, with owners, tags, addresses and
//! routes.
//!
//! Every node has an index, and sets of nodes are bit sets over these indexes. Indexes are in the
//! order of node ids and do not change: a new node is appended, since ids only grow, and a removed
//! node leaves its index empty. So does a node while it is not authorized: no rule can then apply
//! to it. The same holds for an ingress of Funnel. A table shares unchanged parts with its
//! predecessor.

pub(crate) mod approved_routes;
mod for_tests;
mod node_lists;
pub(crate) mod policy_node;
pub(crate) mod policy_users;

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use hydrascale_state::{Change, Node, NodeChange, Service, State, User, UserKey};
use hydrascale_types::{NodeId, UserId};
use imbl::{OrdMap, Vector};
use ipnet::{IpNet, Ipv4Net};

use self::approved_routes::{ApprovedRoute, ApprovedRoutes, SortKey};
use self::node_lists::NodeLists;
use self::policy_node::{ChangedNode, PolicyNode};
use self::policy_users::PolicyUsers;
use super::document::Document;
use super::funnel::IngressTags;
use super::posture::{Attributes, Device, Posture};
use super::recorders::recorder_tags;
use super::selector::Role;
use crate::sets::address_set::AddressSet;
use crate::sets::node_set::NodeSet;
use crate::sets::ranges::tailnet_addresses;

/// Number of empty indexes that every table may have; above it, indexes are reassigned once more
/// than half of them are empty.
const EMPTY_MAX: usize = 64;

/// All nodes of a tailnet.
#[derive(Clone, Debug, Default)]
pub(super) struct NodeTable {
    pub(super) users: PolicyUsers,
    /// True if any user is an administrator.
    pub(super) has_admin: bool,
    /// Node ids by index, including removed nodes.
    ids: Arc<Vec<NodeId>>,
    /// Nodes by index; absent where a node was removed or is not authorized.
    nodes: Vector<Option<Arc<PolicyNode>>>,
    /// Indexes that have a node.
    all: NodeSet,
    /// Nodes of guests. Only selectors for their users or groups include them.
    pub(super) guests: NodeSet,
    owned: NodeLists<UserId>,
    tagged: NodeLists<String>,
    addresses: OrdMap<IpAddr, NodeId>,
    /// Approved routes of all nodes.
    pub(super) approved_routes: Arc<ApprovedRoutes>,
    needs_hostinfo: bool,
    /// Tags whose nodes have an empty index.
    pub(super) ingress_tags: IngressTags,
    /// Tags whose nodes have a rank even without routes.
    pub(super) recorder_tags: Arc<BTreeSet<String>>,
    /// Posture attributes that replace the attributes of all nodes while the policy's own tests
    /// run.
    pub(super) test_attributes: Option<Arc<Attributes>>,
    /// Stand-ins that meet every posture.
    pub(super) assumed_conforming: NodeSet,
    /// Range from which nodes get IPv4 addresses; set only for the policy's own tests.
    pub(super) ipv4_prefix: Option<Ipv4Net>,
    /// Services of the tailnet; set only for the policy's own tests.
    pub(super) services: Vec<Arc<Service>>,
}

/// Error: a new node has a lower id than the last one and cannot be appended.
struct OutOfOrder;

impl NodeTable {
    pub(super) fn of(state: &State, document: &Document) -> Self {
        Self::selecting(state, document, Node::is_authorized)
    }

    /// Creates the table of the selected nodes, without the ingresses of Funnel.
    pub(super) fn selecting(
        state: &State,
        document: &Document,
        selects: fn(&Node) -> bool,
    ) -> Self {
        let ingress_tags = IngressTags::of(document);
        let includes = |node: &Node| selects(node) && !ingress_tags.matches(node);
        let table = Self::with(state, document.needs_hostinfo(), recorder_tags(document), includes);
        Self { ingress_tags, ..table }
    }

    /// Returns the table of the same state for another document, with the same indexes.
    pub(super) fn for_document(&self, state: &State, document: &Document) -> Self {
        let compact = Self::of(state, document);
        let node = |id: NodeId| compact.node(compact.index_of(id)?).cloned();
        let mut table = Self { nodes: Vector::new(), ..compact.clone() };
        table.fill(self.ids.iter().map(|id| (*id, node(*id))));
        table
    }

    fn with(
        state: &State,
        needs_hostinfo: bool,
        recorder_tags: BTreeSet<String>,
        includes: impl Fn(&Node) -> bool,
    ) -> Self {
        let nodes = state.nodes().map(|node| {
            let included =
                includes(node).then(|| PolicyNode::of(node, state, needs_hostinfo, &recorder_tags));
            (node.id, included)
        });
        let mut table = Self { needs_hostinfo, ..Self::empty(PolicyUsers::of(state)) };
        table.addresses = state.addresses().clone();
        table.fill(nodes);
        table.recorder_tags = Arc::new(recorder_tags);
        table
    }

    /// Creates a table; `nodes` are in id order.
    #[cfg(test)]
    pub(super) fn new(nodes: Vec<PolicyNode>, users: PolicyUsers) -> Self {
        let mut table = Self::empty(users);
        let addresses =
            nodes.iter().flat_map(|node| node.addresses.iter().map(|address| (*address, node.id)));
        table.addresses = addresses.collect();
        table.fill(nodes.into_iter().map(|node| (node.id, Some(node))));
        table
    }

    /// Returns the table with these users and with further nodes, which have higher IDs and no routes.
    pub(super) fn extended(&self, nodes: Vec<PolicyNode>, users: PolicyUsers) -> Self {
        let mut table = Self { has_admin: has_admin(&users), users, ..self.clone() };
        for node in nodes {
            let index = table.size();
            Arc::make_mut(&mut table.ids).push(node.id);
            table.all.insert(index);
            if table.is_of_guest_user(&node) {
                table.guests.insert(index);
            }
            table.addresses.extend(node.addresses.iter().map(|address| (*address, node.id)));
            table.owned.move_index(index, [&[], node.owner.as_slice()]);
            table.tagged.move_index(index, [&[], node.tags.as_slice()]);
            table.nodes.push_back(Some(Arc::new(node)));
        }
        table
    }

    fn empty(users: PolicyUsers) -> Self {
        Self { has_admin: has_admin(&users), users, ..Self::default() }
    }

    fn fill(&mut self, nodes: impl Iterator<Item = (NodeId, Option<PolicyNode>)>) {
        let mut ids = Vec::new();
        for (id, node) in nodes {
            ids.push(id);
            self.nodes.push_back(node.map(Arc::new));
        }
        self.ids = Arc::new(ids);
        self.all = NodeSet::of(self.iter().map(|(index, _)| index));
        let owners = self.iter().filter_map(|(index, node)| Some((node.owner?, index)));
        self.owned = NodeLists::of(owners);
        let guests = self.users.all.find(UserKey::Guest).flat_map(|guest| self.owned(guest.id));
        self.guests = NodeSet::of(guests.copied());
        let tags = self
            .iter()
            .flat_map(|(index, node)| node.tags.iter().map(move |tag| (tag.clone(), index)));
        self.tagged = NodeLists::of(tags);
        let nodes_with_routes = self.iter().filter(|(_, node)| node.has_routes());
        let nodes_with_routes = NodeSet::of(nodes_with_routes.map(|(index, _)| index));
        self.approved_routes = Arc::new(ApprovedRoutes::of(nodes_with_routes, self));
    }

    /// Returns the table of a later state and the nodes that changed; `None` if indexes must be
    /// reassigned.
    pub(super) fn follow(
        &self,
        state: &State,
        change: &Change,
    ) -> Option<(Self, Vec<ChangedNode>)> {
        let mut next = self.clone();
        let mut changed_nodes = Vec::new();
        for (id, node) in &change.nodes {
            if concerns(node) || (self.needs_hostinfo && node.hostinfo) {
                changed_nodes.extend(next.update(*id, state).ok()?);
            }
        }
        // Of the nodes that Tailnet Lock admits or locks out, the change lists only routers.
        if change.signatures {
            let is_recorder = |tag: &String| self.recorder_tags.contains(tag);
            for node in state.nodes().filter(|node| node.tags.iter().any(is_recorder)) {
                changed_nodes.extend(next.update(node.id, state).ok()?);
            }
        }
        if !change.users.is_empty() {
            next.users = PolicyUsers::of(state);
            next.has_admin = has_admin(&next.users);
        }
        if changed_nodes.is_empty() {
            return Some((next, changed_nodes));
        }
        next.addresses = state.addresses().clone();
        if changed_nodes.iter().any(|node| self.approved_routes.are_changed_by(node)) {
            next.approved_routes = Arc::new(self.approved_routes.after(&changed_nodes, &next));
        }
        let removed = next.size().saturating_sub(state.node_count());
        let is_sparse = removed > EMPTY_MAX && removed * 2 > next.size();
        (!is_sparse).then_some((next, changed_nodes))
    }

    /// Updates a node from the state; returns `None` if it has not changed.
    fn update(&mut self, id: NodeId, state: &State) -> Result<Option<ChangedNode>, OutOfOrder> {
        let node = state
            .node(id)
            .filter(|node| node.is_authorized())
            .filter(|node| !self.ingress_tags.matches(node));
        self.set(id, node, state)
    }

    /// Fills or empties the index of a node; returns `None` if it has not changed.
    fn set(
        &mut self,
        id: NodeId,
        node: Option<&Arc<Node>>,
        state: &State,
    ) -> Result<Option<ChangedNode>, OutOfOrder> {
        let new = node.map(|node| {
            Arc::new(PolicyNode::of(node, state, self.needs_hostinfo, &self.recorder_tags))
        });
        let size = self.size();
        let index = match self.index_of(id) {
            Some(index) => index,
            None if state.node(id).is_none() => return Ok(None),
            None if self.ids.last().is_some_and(|last| *last > id) => return Err(OutOfOrder),
            None => {
                Arc::make_mut(&mut self.ids).push(id);
                self.nodes.push_back(None);
                self.nodes.len() - 1
            }
        };
        let old = self.nodes.get(index).cloned().flatten();
        // A new index is a change even if it stays empty: the engine must keep it for the node.
        if old == new && self.size() == size {
            return Ok(None);
        }
        self.nodes.set(index, new.clone());
        self.all.set(index, new.is_some());
        let is_guest = new
            .as_ref()
            .and_then(|node| state.user(node.owner?))
            .is_some_and(|user| user.is_guest());
        if self.guests.contains(index) != is_guest {
            self.guests.set(index, is_guest);
        }
        let both = [&old, &new].map(Option::as_deref);
        let owners = both.map(|node| node.map_or(&[][..], |node| node.owner.as_slice()));
        self.owned.move_index(index, owners);
        let tags = both.map(|node| node.map_or(&[][..], |node| &node.tags));
        self.tagged.move_index(index, tags);
        Ok(Some(ChangedNode { index, old, new }))
    }

    /// Returns the number of indexes, including empty ones.
    pub(super) fn size(&self) -> usize {
        self.ids.len()
    }

    /// Returns the node ids by index, including removed nodes.
    pub(super) fn ids(&self) -> &[NodeId] {
        &self.ids
    }

    /// Returns the index of a node, also if the node was removed.
    fn index_of(&self, id: NodeId) -> Option<usize> {
        self.ids.binary_search(&id).ok()
    }

    /// Returns the index of a node; `None` if it does not exist or is not authorized.
    pub(super) fn index(&self, id: NodeId) -> Option<usize> {
        self.index_of(id).filter(|index| self.node(*index).is_some())
    }

    pub(super) fn node(&self, index: usize) -> Option<&PolicyNode> {
        self.nodes.get(index)?.as_deref()
    }

    /// Returns all nodes with their indexes, in order.
    pub(super) fn iter(&self) -> impl Iterator<Item = (usize, &PolicyNode)> {
        let nodes = self.nodes.iter().enumerate();
        nodes.filter_map(|(index, node)| Some((index, node.as_deref()?)))
    }

    /// Returns the indexes of all nodes.
    pub(super) fn all(&self) -> NodeSet {
        self.all.clone()
    }

    /// Returns the indexes at which two tables with equal indexes have different nodes. It skips the
    /// parts that both share.
    pub(super) fn changed_indexes(&self, other: &Self) -> NodeSet {
        let mut changed = NodeSet::default();
        let mut compare = |indexes: std::ops::Range<usize>| {
            for index in indexes {
                let [one, other] = [self, other].map(|table| table.node(index));
                let is_shared = one.map(std::ptr::from_ref) == other.map(std::ptr::from_ref);
                if !is_shared && one != other {
                    changed.insert(index);
                }
            }
        };
        let (mut start, mut other_start) = (0, 0);
        for (leaf, other_leaf) in self.nodes.leaves().zip(other.nodes.leaves()) {
            if start != other_start || !std::ptr::eq(leaf, other_leaf) {
                compare(start..start + leaf.len());
            }
            (start, other_start) = (start + leaf.len(), other_start + other_leaf.len());
        }
        compare(start..self.size().max(other.size()));
        changed
    }

    /// Returns the nodes at these indexes, in order.
    pub(super) fn nodes_at(&self, indexes: &NodeSet) -> impl Iterator<Item = &PolicyNode> {
        indexes.iter().filter_map(|index| self.node(index))
    }

    /// Returns the nodes of these users as changed nodes with equal old and new values.
    pub(super) fn unchanged_nodes(
        &self,
        owners: &BTreeSet<UserId>,
    ) -> impl Iterator<Item = ChangedNode> {
        let indexes = owners.iter().flat_map(|owner| self.owned(*owner));
        indexes.map(|index| {
            let node = self.nodes.get(*index).cloned().flatten();
            ChangedNode { index: *index, old: node.clone(), new: node }
        })
    }

    /// Returns the indexes of the owner's nodes, in order.
    pub(super) fn owned(&self, owner: UserId) -> &[usize] {
        self.owned.get(&owner)
    }

    /// Returns true if a node of this table belongs to a guest.
    pub(super) fn is_guest(&self, node: &PolicyNode) -> bool {
        !self.guests.is_empty() && self.is_of_guest_user(node)
    }

    fn is_of_guest_user(&self, node: &PolicyNode) -> bool {
        node.owner.and_then(|owner| self.users.user(owner)).is_some_and(User::is_guest)
    }

    /// Returns the addresses that no range includes.
    pub(super) fn guest_addresses(&self) -> AddressSet {
        AddressSet::of(
            self.nodes_at(&self.guests).flat_map(|node| &node.addresses).copied().map(IpNet::from),
        )
    }

    /// Returns true if the same guests have the same addresses as in an earlier table.
    pub(super) fn has_guests_of(&self, earlier: &Self, changed_nodes: &[ChangedNode]) -> bool {
        changed_nodes.iter().all(|node| {
            match (earlier.guests.contains(node.index), self.guests.contains(node.index)) {
                (true, true) => !node.is_readdressed(),
                (was_guest, is_guest) => was_guest == is_guest,
            }
        })
    }

    /// Returns the indexes of the nodes with a tag, in order.
    pub(super) fn tagged(&self, tag: &String) -> &[usize] {
        self.tagged.get(tag)
    }

    /// Returns the nodes with an address in the set.
    pub(super) fn with_address_in(&self, set: &AddressSet) -> NodeSet {
        if set.covers(tailnet_addresses()) {
            let inside = |node: &PolicyNode| node.addresses.iter().any(|ip| set.contains(*ip));
            let inside = self.iter().filter(|(_, node)| inside(node));
            return NodeSet::of(inside.map(|(index, _)| index));
        }
        let inside = set.ranges().flat_map(|range| {
            let (first, last) = range.ends();
            self.addresses.range(first..=last)
        });
        NodeSet::of(inside.filter_map(|(_, id)| self.index(*id)))
    }

    /// Returns those of `nodes` that meet one of the postures.
    pub(super) fn conforming(&self, nodes: &NodeSet, postures: &[Posture]) -> NodeSet {
        if let Some(attributes) = self.test_attributes.as_deref() {
            let meet = self
                .nodes_at(nodes)
                .next()
                .is_some_and(|node| node.meets(postures, Some(attributes)));
            return if meet { nodes.clone() } else { NodeSet::default() };
        }
        // Many nodes have equal attributes.
        let mut known: BTreeMap<(&Device, Option<NodeId>), bool> = BTreeMap::new();
        let mut conforming = self.assumed_conforming.intersection(nodes);
        for (index, node) in nodes.iter().filter_map(|index| Some((index, self.node(index)?))) {
            // Nodes with attributes of their own share no result.
            let alone = (!node.attributes.is_empty()).then_some(node.id);
            let meets = known.entry((&node.device, alone));
            if *meets.or_insert_with(|| node.meets(postures, None)) {
                conforming.insert(index);
            }
        }
        conforming
    }

    /// Returns the node with this address.
    pub(super) fn with_address(&self, address: IpAddr) -> Option<usize> {
        self.addresses.get(&address).and_then(|id| self.index(*id))
    }
}

/// Returns true if the change can affect the policy engine.
const fn concerns(node: &NodeChange) -> bool {
    node.added
        || node.removed
        || node.full
        || node.routes
        || node.online
        || node.expiry
        || node.attributes
}

fn has_admin(users: &PolicyUsers) -> bool {
    users.of_role(Role::Admin).next().is_some()
}

impl ApprovedRoutes {
    /// Collects the routes of these nodes.
    pub(super) fn of(nodes_with_routes: NodeSet, table: &NodeTable) -> Self {
        let mut all = Vec::new();
        let mut routers = NodeSet::default();
        let mut exit_nodes = NodeSet::default();
        for index in nodes_with_routes.iter() {
            let Some(node) = table.node(index) else {
                continue;
            };
            if !node.subnets.is_empty() {
                routers.insert(index);
            }
            if !node.exits.is_empty() {
                exit_nodes.insert(index);
            }
            let routes = node.subnets.iter().chain(&node.exits);
            all.extend(routes.map(|route| (*route, index)));
        }
        all.sort_by_cached_key(|(route, index)| (SortKey::of(*route), *index));
        let routes: Vec<ApprovedRoute> = all
            .chunk_by(|one, next| one.0 == next.0)
            .filter_map(|entries| {
                let (route, _) = *entries.first()?;
                Some(ApprovedRoute {
                    route,
                    key: SortKey::of(route),
                    nodes: entries.iter().map(|(_, index)| *index).collect(),
                })
            })
            .collect();
        let block_routers = approved_routes::block_routers(&routes);
        Self { routes, nodes_with_routes, routers, exit_nodes, block_routers }
    }

    /// Returns the routes after some nodes have changed.
    pub(super) fn after(&self, changed_nodes: &[ChangedNode], table: &NodeTable) -> Self {
        let mut nodes_with_routes = self.nodes_with_routes.clone();
        for changed in changed_nodes {
            let has_routes = changed.new.as_ref().is_some_and(|node| node.has_routes());
            nodes_with_routes.set(changed.index, has_routes);
        }
        Self::of(nodes_with_routes, table)
    }
}
