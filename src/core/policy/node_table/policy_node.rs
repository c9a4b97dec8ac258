//! Nodes as the policy engine sees them.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;

use hydrascale_state::{Node, NodeAttributes, RouterRank, State, exit_routes};
use hydrascale_types::{NodeId, UserId};
use ipnet::IpNet;

use crate::posture::{Attributes, Device, Literal, Posture};
use crate::sets::address_set::Range;

/// A node as the policy engine sees it.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct PolicyNode {
    pub(crate) id: NodeId,
    /// Owner; absent for tagged nodes.
    pub(crate) owner: Option<UserId>,
    /// Sorted.
    pub(crate) tags: Vec<String>,
    /// IPv4 before IPv6.
    pub(crate) addresses: Vec<IpAddr>,
    /// Prefixes that its advertised and approved subnet routes carry. They contain the address of no
    /// node and no service.
    pub(crate) subnets: Vec<IpNet>,
    /// Exit routes that are advertised and approved.
    pub(crate) exits: Vec<IpNet>,
    /// Rank among routers or recorders. Other nodes have the default, so that the engine stays the
    /// same when they come and go.
    pub(crate) rank: RouterRank,
    /// Posture attributes; empty if the policy does not use postures.
    pub(crate) device: Device,
    /// Attributes that were set for this node alone.
    pub(crate) attributes: NodeAttributes,
}

impl PolicyNode {
    pub(crate) fn of(
        node: &Node,
        state: &State,
        needs_hostinfo: bool,
        recorder_tags: &BTreeSet<String>,
    ) -> Self {
        let subnets = state.carried_subnets(node);
        let exits: Vec<IpNet> = exit_routes(node).collect();
        let v4 = node.ipv4.map(IpAddr::from);
        let has_routes = !(exits.is_empty() && subnets.is_empty());
        let is_recorder = node.tags.iter().any(|tag| recorder_tags.contains(tag));
        let rank = if has_routes || is_recorder {
            state.router_rank(node.id)
        } else {
            RouterRank::default()
        };
        Self {
            id: node.id,
            owner: node.user_id.filter(|_| node.tags.is_empty()),
            tags: node.tags.clone(),
            addresses: v4.into_iter().chain(node.ipv6.map(IpAddr::from)).collect(),
            subnets,
            exits,
            rank,
            attributes: node.attributes.clone(),
            device: if needs_hostinfo { Device::of(&node.hostinfo) } else { Device::default() },
        }
    }

    /// Returns a node that does not exist, without routes and attributes.
    pub(crate) fn stand_in(
        id: NodeId,
        owner: Option<UserId>,
        tags: Vec<String>,
        addresses: Vec<IpAddr>,
    ) -> Self {
        Self {
            id,
            owner,
            tags,
            addresses,
            subnets: Vec::new(),
            exits: Vec::new(),
            rank: RouterRank::default(),
            device: Device::default(),
            attributes: NodeAttributes::default(),
        }
    }

    /// Returns true if the nodes differ at most in their posture attributes from Hostinfo.
    pub(crate) fn equals_but_for_device(&self, other: &Self) -> bool {
        *self == Self { device: self.device.clone(), ..other.clone() }
    }

    pub(crate) fn is_tagged(&self) -> bool {
        !self.tags.is_empty()
    }

    /// Returns true if the node has one of these tags.
    pub(crate) fn has_tag(&self, tags: &[String]) -> bool {
        tags.iter().any(|tag| self.tags.contains(tag))
    }

    /// Returns true if the node has an address in the range.
    pub(crate) fn is_in(&self, range: &Range) -> bool {
        self.addresses.iter().any(|address| range.contains(*address))
    }

    /// Returns true if the node meets one of the postures; `test_attributes` replace its own
    /// attributes.
    pub(crate) fn meets(&self, postures: &[Posture], test_attributes: Option<&Attributes>) -> bool {
        let attribute = |name: &str| match test_attributes {
            Some(attributes) => attributes.get(name).cloned(),
            None => self.attribute(name),
        };
        postures.iter().any(|posture| posture.holds(attribute))
    }

    /// Returns the value of a posture attribute; `None` if it is not set.
    pub(crate) fn attribute(&self, name: &str) -> Option<Literal> {
        let stored = || Literal::from_json(self.attributes.posture(name)?);
        self.device.attribute(name).or_else(stored)
    }

    /// Returns true if the node has approved routes.
    pub(crate) fn has_routes(&self) -> bool {
        !self.subnets.is_empty() || !self.exits.is_empty()
    }
}

/// A node that was added, changed or removed since an earlier node table.
#[derive(Clone)]
pub(crate) struct ChangedNode {
    pub(crate) index: usize,
    pub(crate) old: Option<Arc<PolicyNode>>,
    pub(crate) new: Option<Arc<PolicyNode>>,
}

impl ChangedNode {
    /// Returns true if the node has other addresses, is new, or was removed.
    pub(crate) fn is_readdressed(&self) -> bool {
        let [old, new] =
            [&self.old, &self.new].map(|node| node.as_ref().map(|node| &node.addresses));
        old != new
    }
}
