//! Indexes over the rows. They exist only in memory and are a pure function of the rows: loading
//! the rows again produces equal indexes.

use std::net::IpAddr;

use hydrascale_types::{MachineKey, NodeId, NodeKey, RegionId, ReplicaId, Timestamp, UserId};
use imbl::{OrdMap, OrdSet};
use ipnet::IpNet;

use crate::Node;
use crate::deadline::Deadlines;
use crate::nodes::label_numbers::LabelNumbers;

/// Multimap with ordered keys and values.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct OrdMultimap<K: Ord, V: Ord>(OrdSet<(K, V)>);

impl<K: Ord, V: Ord> Default for OrdMultimap<K, V> {
    fn default() -> Self {
        Self(OrdSet::new())
    }
}

impl<K: Ord + Clone, V: Ord + Clone + Default> OrdMultimap<K, V> {
    pub(crate) fn insert(&mut self, key: K, value: V) {
        self.0.insert((key, value));
    }

    pub(crate) fn remove(&mut self, key: K, value: V) {
        self.0.remove(&(key, value));
    }

    /// Moves a value from one key to another.
    pub(crate) fn move_value(&mut self, old: Option<K>, new: Option<K>, value: V) {
        if old == new {
            return;
        }
        if let Some(key) = old {
            self.remove(key, value.clone());
        }
        if let Some(key) = new {
            self.insert(key, value);
        }
    }

    /// Moves a value from some keys to others. Both lists are sorted.
    pub(crate) fn move_to_keys(&mut self, old: &[K], new: &[K], value: &V) {
        for key in old.iter().filter(|key| new.binary_search(key).is_err()) {
            self.remove(key.clone(), value.clone());
        }
        for key in new.iter().filter(|key| old.binary_search(key).is_err()) {
            self.insert(key.clone(), value.clone());
        }
    }

    /// Returns the values of a key in order. `V::default()` must be the smallest value.
    pub(crate) fn get(&self, key: K) -> impl Iterator<Item = &V> + '_ {
        self.get_from(key, V::default())
    }

    /// Returns the values of a key in order, from `first` on.
    #[inline]
    pub(crate) fn get_from(&self, key: K, first: V) -> impl Iterator<Item = &V> + '_ {
        let from = (key.clone(), first);
        self.0.range(from..).take_while(move |(k, _)| *k == key).map(|(_, value)| value)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &(K, V)> {
        self.0.iter()
    }

    pub(crate) fn len(&self) -> usize {
        self.0.len()
    }

    pub(crate) fn contains(&self, key: K, value: V) -> bool {
        self.0.contains(&(key, value))
    }

    pub(crate) fn contains_key(&self, key: K) -> bool {
        self.get(key).next().is_some()
    }
}

/// All indexes.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Index {
    pub(crate) nodes_by_machine: OrdMultimap<MachineKey, NodeId>,
    pub(crate) nodes_by_user: OrdMultimap<UserId, NodeId>,
    pub(crate) nodes_by_home: OrdMultimap<RegionId, NodeId>,
    /// Also has the pending nodes, which readers must skip.
    pub(crate) routers_by_subnet: OrdMultimap<IpNet, NodeId>,
    /// Also has the routes that are not advertised.
    pub(crate) nodes_by_approved_route: OrdMultimap<IpNet, NodeId>,
    /// Nodes for which [`offers_routes`] is true.
    pub(crate) offering_routes: OrdSet<NodeId>,
    pub(crate) with_router_priority: OrdSet<NodeId>,
    /// Nodes with attributes from an inventory, which may be deleted.
    pub(crate) nodes_by_inventory: OrdMultimap<String, NodeId>,
    /// Can have the IDs of deleted nodes.
    pub(crate) pending: OrdSet<NodeId>,
    pub(crate) node_by_key: OrdMap<NodeKey, NodeId>,
    pub(crate) node_by_ip: OrdMap<IpAddr, NodeId>,
    pub(crate) node_by_name: OrdMap<String, NodeId>,
    pub(crate) label_numbers: LabelNumbers,
    pub(crate) pre_auth_key_by_prefix: OrdMap<String, u64>,
    pub(crate) api_key_by_prefix: OrdMap<String, u64>,
    pub(crate) pre_auth_keys_by_user: OrdMultimap<UserId, u64>,
    pub(crate) api_keys_by_user: OrdMultimap<UserId, u64>,
    pub(crate) oauth_tokens_by_client: OrdMultimap<String, String>,
    pub(crate) logins_by_age: OrdSet<(Timestamp, String)>,
    pub(crate) logins_by_machine: OrdMultimap<MachineKey, (Timestamp, String)>,
    pub(crate) map_streams_by_replica: OrdMultimap<ReplicaId, NodeId>,
    pub(crate) replica_by_region: OrdMap<RegionId, ReplicaId>,
    pub(crate) deadlines: Deadlines,
}

impl Index {
    /// Updates the indexes for a changed row of a node; unchanged fields are skipped.
    pub(crate) fn move_node(&mut self, id: NodeId, old: Option<&Node>, new: Option<&Node>) {
        let machine = |node: &Node| node.machine_key;
        self.nodes_by_machine.move_value(old.map(machine), new.map(machine), id);
        let user = |node: &Node| node.user_id;
        self.nodes_by_user.move_value(old.and_then(user), new.and_then(user), id);
        let home = |node: &Node| node.home_derp;
        self.nodes_by_home.move_value(old.and_then(home), new.and_then(home), id);
        let key = |node: &Node| node.node_key;
        move_key(&mut self.node_by_key, old.map(key), new.map(key), id);
        let ipv4 = |node: &Node| node.ipv4.map(IpAddr::V4);
        move_key(&mut self.node_by_ip, old.and_then(ipv4), new.and_then(ipv4), id);
        let ipv6 = |node: &Node| node.ipv6.map(IpAddr::V6);
        move_key(&mut self.node_by_ip, old.and_then(ipv6), new.and_then(ipv6), id);
        let [from, to] = [old, new].map(|node| node.map(|node| node.given_name.as_str()));
        self.move_name(from, to, id);
        if old.zip(new).is_none_or(|(old, new)| !new.has_routes_of(old)) {
            self.move_routes(id, old, new);
        }
        let has_priority = |node: &Node| !node.attributes.is_empty() && node.router_priority() > 0;
        if old.map(|node| &node.attributes) != new.map(|node| &node.attributes) {
            move_member(
                &mut self.with_router_priority,
                old.is_some_and(has_priority),
                new.is_some_and(has_priority),
                id,
            );
        }
        move_member(
            &mut self.offering_routes,
            old.is_some_and(offers_routes),
            new.is_some_and(offers_routes),
            id,
        );
    }

    fn move_routes(&mut self, id: NodeId, old: Option<&Node>, new: Option<&Node>) {
        let subnets = |node: &Node| Vec::from_iter(node.indexed_subnets());
        let [from, to] = [old, new].map(|node| node.map(subnets).unwrap_or_default());
        self.routers_by_subnet.move_to_keys(&from, &to, &id);
        let [from, to] =
            [old, new].map(|node| node.map_or(&[][..], |node| &node.approved_routes[..]));
        self.nodes_by_approved_route.move_to_keys(from, to, &id);
    }

    fn move_name(&mut self, old: Option<&str>, new: Option<&str>, id: NodeId) {
        if old == new {
            return;
        }
        if let Some(name) = old {
            self.node_by_name.remove(name);
            self.label_numbers.free(name);
        }
        if let Some(name) = new {
            self.node_by_name.insert(name.to_owned(), id);
            self.label_numbers.take(name);
        }
    }

    /// Returns the unique field that a new node shares with an existing node, and that node.
    pub(crate) fn conflict(&self, node: &Node) -> Option<(&'static str, NodeId)> {
        let key = self.node_by_key.get(&node.node_key).map(|id| ("node_key", *id));
        let name = self.node_by_name.get(&node.given_name).map(|id| ("given_name", *id));
        let ip = addresses(node).find_map(|ip| self.node_by_ip.get(&ip).map(|id| ("ip", *id)));
        key.or(name).or(ip)
    }
}

/// Returns true if a node advertises routes, or is or was an app connector.
fn offers_routes(node: &Node) -> bool {
    let is_connector = node.hostinfo.app_connector == Some(true) || node.learned.is_some();
    is_connector || !node.hostinfo.routable_ips.is_empty()
}

fn move_member(set: &mut OrdSet<NodeId>, was_member: bool, is_member: bool, id: NodeId) {
    if is_member && !was_member {
        set.insert(id);
    } else if was_member && !is_member {
        set.remove(&id);
    }
}

fn move_key<K: Ord + Clone>(
    map: &mut OrdMap<K, NodeId>,
    old: Option<K>,
    new: Option<K>,
    id: NodeId,
) {
    if old == new {
        return;
    }
    if let Some(key) = old {
        map.remove(&key);
    }
    if let Some(key) = new {
        map.insert(key, id);
    }
}

/// Returns the tailnet addresses of the node, IPv4 first.
pub(crate) fn addresses(node: &Node) -> impl Iterator<Item = IpAddr> {
    node.ipv4.map(IpAddr::V4).into_iter().chain(node.ipv6.map(IpAddr::V6))
}
