//! Funnel: ingress nodes pass connections from the internet to the nodes that have Funnel on.
//!
//! An ingress has no index in the node table, so no rule applies to it. This module adds the only
//! relation that it has: it is a peer of the Funnel nodes, and may call their ingress handler.

mod warnings;

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

pub use hydrascale_types::{FUNNEL_INGRESS, FunnelPorts};
use ipnet::IpNet;

pub(super) use self::warnings::funnel_warnings;
use hydrascale_state::{Change, Node, State};
use hydrascale_types::NodeId;
use hydrascale_types::tailcfg::{CapGrant, CapMap, FilterRule};

use super::attributes::{self, harm};
use super::document::{Document, NodeAttr};
use super::engine::Engine;
use super::selector::Selector;
use crate::filter::source_sets::exclude_sources;
use crate::sets::address_set::AddressSet;

/// Attribute of a node that may publish services through Funnel.
pub const FUNNEL: &str = "funnel";
/// Attribute without which `tailscale funnel` does not run.
const HTTPS: &str = "https";
/// Peer capability that opens `/v0/ingress` of the peer API.
const INGRESS_CAPABILITY: &str = "https://tailscale.com/cap/ingress";
/// Class of all ingresses.
const INGRESS_CLASS: u64 = u64::MAX - 1;
/// Flag in the class of a node that sees the ingresses.
const FUNNEL_CLASS: u64 = 1 << 63;

/// Tags whose nodes are ingresses.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct IngressTags(Arc<BTreeSet<String>>);

impl IngressTags {
    pub(super) fn of(document: &Document) -> Self {
        document.ingress_tags.clone()
    }

    pub(super) fn named_in(node_attrs: &[NodeAttr]) -> Self {
        let entries = node_attrs.iter().filter(|entry| entry.has(FUNNEL_INGRESS));
        Self(Arc::new(entries.flat_map(tags).cloned().collect()))
    }

    /// Returns true if the node has one of the tags.
    pub(super) fn matches(&self, node: &Node) -> bool {
        node.tags.iter().any(|tag| self.0.contains(tag))
    }

    fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

impl NodeAttr {
    pub(crate) fn has(&self, attribute: &str) -> bool {
        self.attr.iter().any(|name| name == attribute) || self.app.contains_key(attribute)
    }
}

fn tags(entry: &NodeAttr) -> impl Iterator<Item = &String> {
    entry.target.iter().filter_map(|located| {
        let Selector::Tag(tag) = &located.selector else {
            return None;
        };
        Some(tag)
    })
}

#[derive(Clone, Debug, PartialEq)]
struct Ingress {
    addresses: Vec<IpAddr>,
    tags: Vec<String>,
}

/// Ingresses and Funnel nodes of one state.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Funnel {
    /// Nodes that report that Funnel is on, whether or not the policy allows it.
    requesting: BTreeSet<NodeId>,
    /// Requesting nodes that are authorized and have the attribute, with their ports.
    nodes: BTreeMap<NodeId, FunnelPorts>,
    /// Authorized ingresses.
    ingresses: BTreeMap<NodeId, Ingress>,
}

impl Funnel {
    /// Finds the ingresses and Funnel nodes; `engine` was compiled for the same state.
    pub(super) fn of(state: &State, engine: &Engine) -> Self {
        Self::default().updated(state.nodes().map(|node| node.id), state, engine)
    }

    /// Returns the value for a later state and its engine, which has the same tags of ingresses.
    pub(super) fn follow(&self, state: &State, change: &Change, engine: &Engine) -> Self {
        self.clone().updated(change.nodes.keys().copied(), state, engine)
    }

    /// Returns true if a change that leaves the rules' results alone can change this value.
    pub(super) fn is_concerned(&self, state: &State, change: &Change, engine: &Engine) -> bool {
        change.nodes.keys().any(|id| {
            let (requests, ingress) = roles(*id, state, engine);
            requests != self.requesting.contains(id) || ingress.as_ref() != self.ingresses.get(id)
        })
    }

    fn updated(
        mut self,
        ids: impl Iterator<Item = NodeId>,
        state: &State,
        engine: &Engine,
    ) -> Self {
        for id in ids {
            let (requests, ingress) = roles(id, state, engine);
            match requests {
                true => self.requesting.insert(id),
                false => self.requesting.remove(&id),
            };
            match ingress {
                Some(ingress) => self.ingresses.insert(id, ingress),
                None => self.ingresses.remove(&id),
            };
        }
        let allowed = self.requesting.iter().filter_map(|id| {
            let grants = &engine.plan.attribute_grants;
            let index = engine.table.index(*id)?;
            let is_wanted = |name: &str| name == FUNNEL || FunnelPorts::is_attribute(name);
            let attributes =
                attributes::of_node(grants, &engine.terms, &engine.table, index, is_wanted);
            let is_allowed = attributes.contains_key(FUNNEL);
            is_allowed.then(|| (*id, allowed_ports(&attributes)))
        });
        self.nodes = allowed.collect();
        self
    }

    /// Returns the ingresses and the Funnel nodes.
    pub(super) fn members(&self) -> impl Iterator<Item = NodeId> {
        self.ingresses.keys().chain(self.nodes.keys()).copied()
    }

    /// Returns the peers that a node has because of Funnel, in id order.
    pub(super) fn peers(&self, viewer: NodeId) -> impl Iterator<Item = NodeId> {
        let nodes = self.ingresses.contains_key(&viewer).then(|| self.nodes.keys());
        let ingresses = self.ingresses_of(viewer).into_iter().flat_map(BTreeMap::keys);
        nodes.into_iter().flatten().chain(ingresses).copied()
    }

    /// Returns true if one of the nodes is an ingress and the other one a Funnel node.
    pub(super) fn links(&self, one: NodeId, other: NodeId) -> bool {
        let serves =
            |ingress, node| self.ingresses.contains_key(ingress) && self.nodes.contains_key(node);
        serves(&one, &other) || serves(&other, &one)
    }

    /// Returns the class of a node that has `by_rules` without Funnel.
    pub(super) fn class(&self, viewer: NodeId, by_rules: u64) -> u64 {
        if self.ingresses.contains_key(&viewer) {
            INGRESS_CLASS
        } else if self.ingresses_of(viewer).is_some() {
            by_rules | FUNNEL_CLASS
        } else {
            by_rules
        }
    }

    /// Returns the ingresses of a Funnel node; `None` for other nodes, or if there are none.
    fn ingresses_of(&self, node: NodeId) -> Option<&BTreeMap<NodeId, Ingress>> {
        (!self.ingresses.is_empty() && self.nodes.contains_key(&node)).then_some(&self.ingresses)
    }

    /// Returns the nodes that have other ingresses in `later`.
    pub(super) fn changed_filters(&self, later: &Self) -> BTreeSet<NodeId> {
        let nodes = self.nodes.keys().chain(later.nodes.keys()).copied();
        let changed = nodes.filter(|id| self.ingresses_of(*id) != later.ingresses_of(*id));
        changed.collect()
    }

    /// Returns the attribute that peers get: the mark of an ingress, or the ports that the ingresses
    /// open for a Funnel node.
    pub(super) fn peer_attribute(&self, node: NodeId) -> Option<String> {
        if self.ingresses.contains_key(&node) {
            return Some(FUNNEL_INGRESS.to_owned());
        }
        self.nodes.get(&node).map(FunnelPorts::attribute)
    }
}

/// Returns true if a node reports that Funnel is on, and the node as an ingress if it is one.
fn roles(id: NodeId, state: &State, engine: &Engine) -> (bool, Option<Ingress>) {
    let Some(node) = state.node(id) else {
        return (false, None);
    };
    let is_ingress = node.is_authorized() && engine.table.ingress_tags.matches(node);
    let ingress = is_ingress.then(|| {
        let v4 = node.ipv4.map(IpAddr::from);
        Ingress {
            addresses: v4.into_iter().chain(node.ipv6.map(IpAddr::from)).collect(),
            tags: node.tags.clone(),
        }
    });
    (node.hostinfo.ingress_enabled, ingress)
}

fn allowed_ports(attributes: &CapMap) -> FunnelPorts {
    FunnelPorts::of(attributes.keys()).unwrap_or_else(FunnelPorts::standard)
}

impl Engine {
    /// Returns the authorized nodes that have Funnel on and may have it on, in id order.
    pub fn funnel_nodes(&self) -> impl Iterator<Item = NodeId> {
        self.funnel.nodes.keys().copied()
    }

    /// Returns the nodes that have Funnel on, whether or not the policy allows it, in id order.
    pub fn funnel_requests(&self) -> impl Iterator<Item = NodeId> {
        self.funnel.requesting.iter().copied()
    }

    /// Returns the public ports of one of [`Self::funnel_nodes`].
    pub fn funnel_ports(&self, node: NodeId) -> Option<&FunnelPorts> {
        self.funnel.nodes.get(&node)
    }

    /// Returns the authorized ingresses, in id order.
    pub fn ingresses(&self) -> impl Iterator<Item = NodeId> {
        self.funnel.ingresses.keys().copied()
    }

    /// Returns true if the node is an authorized ingress.
    pub fn is_ingress(&self, node: NodeId) -> bool {
        self.funnel.ingresses.contains_key(&node)
    }

    /// Returns true if the policy makes the nodes of some tag ingresses.
    pub fn has_ingress_tags(&self) -> bool {
        !self.table.ingress_tags.is_empty()
    }

    /// Returns the packet filter of a node in which the ingresses have their capability and nothing
    /// else. Sources such as `*` would otherwise include them.
    pub fn admit_ingresses(&self, id: NodeId, mut filter: Vec<FilterRule>) -> Vec<FilterRule> {
        let node = self.table.index(id).and_then(|index| self.table.node(index));
        let Some((ingresses, node)) = self.funnel.ingresses_of(id).zip(node) else {
            return filter;
        };
        let addresses = || ingresses.values().flat_map(|ingress| ingress.addresses.iter().copied());
        exclude_sources(&mut filter, &AddressSet::of(addresses().map(IpNet::from)));
        let mut sources: Vec<String> = addresses().map(|address| address.to_string()).collect();
        sources.sort_unstable();
        let grant = CapGrant {
            dsts: node.addresses.iter().copied().map(IpNet::from).collect(),
            cap_map: [(INGRESS_CAPABILITY.to_owned(), Vec::new())].into(),
        };
        filter.push(FilterRule::grant(sources, vec![grant]));
        filter
    }

    /// Completes the attributes that the rules give a node. A node that may use Funnel gets the
    /// attributes that its client asks for, with a single list of ports, because the client reads
    /// only one. An ingress gets the entries of `nodeAttrs` that name one of its tags.
    pub(super) fn with_funnel_attributes(&self, node: NodeId, mut attributes: CapMap) -> CapMap {
        if let Some(ingress) = self.funnel.ingresses.get(&node) {
            let entries = self.document().node_attrs.iter();
            for entry in entries.filter(|entry| tags(entry).any(|tag| ingress.tags.contains(tag))) {
                attributes.extend(entry.attr.iter().map(|name| (name.clone(), Vec::new())));
                attributes.extend(entry.app.clone());
            }
            attributes.retain(|name, _| name != FUNNEL && harm(name).is_none());
            return attributes;
        }
        attributes.remove(FUNNEL_INGRESS);
        let is_usable = self.has_ingress_tags() && attributes.contains_key(FUNNEL);
        let ports = is_usable.then(|| allowed_ports(&attributes).for_command());
        attributes.retain(|name, _| !FunnelPorts::is_attribute(name));
        if let Some(ports) = ports {
            attributes.insert(ports.attribute(), Vec::new());
            attributes.entry(HTTPS.to_owned()).or_default();
        }
        attributes
    }
}
