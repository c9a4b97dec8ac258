//! Sets of connections that are the product of sources, destinations and services.

use std::collections::BTreeMap;
use std::sync::Arc;

use hydrascale_types::UserId;
use serde::{Deserialize, Serialize};

use super::services::Services;
use crate::node_table::NodeTable;
use crate::sets::address_set::AddressSet;
use crate::sets::node_set::NodeSet;

/// One dimension of a [`Region`].
pub(crate) trait Set: Sized {
    fn is_empty(&self) -> bool;

    fn minus(&self, other: &Self) -> Self;

    fn intersection(&self, other: &Self) -> Self {
        self.minus(&self.minus(other))
    }
}

/// Nodes, and addresses that belong to no node.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Hosts {
    pub(super) nodes: NodeSet,
    pub(super) addresses: AddressSet,
}

impl Set for Hosts {
    fn is_empty(&self) -> bool {
        self.nodes.is_empty() && self.addresses.is_empty()
    }

    fn minus(&self, other: &Self) -> Self {
        Self {
            nodes: self.nodes.without(&other.nodes),
            addresses: self.addresses.minus(&other.addresses),
        }
    }

    fn intersection(&self, other: &Self) -> Self {
        Self {
            nodes: self.nodes.intersection(&other.nodes),
            addresses: self.addresses.intersection(&other.addresses),
        }
    }
}

impl Hosts {
    pub(super) fn of_nodes(nodes: NodeSet) -> Arc<Self> {
        let addresses = AddressSet::default();
        Arc::new(Self { nodes, addresses })
    }

    fn intersects(&self, other: &Self) -> bool {
        self.nodes.intersects(&other.nodes)
            || self.addresses.ranges().any(|range| other.addresses.overlaps_range(range))
    }

    /// Returns the hosts that form a pair with another host of `others`.
    fn paired_with(
        self: &Arc<Self>,
        others: &Self,
        owners: Owners,
        table: &NodeTable,
    ) -> Arc<Self> {
        let total = others.nodes.len() + usize::from(!others.addresses.is_empty());
        if owners == Owners::Any && total > 1 {
            return Arc::clone(self);
        }
        let mut owned: BTreeMap<UserId, usize> = BTreeMap::new();
        for owner in table.nodes_at(&others.nodes).filter_map(|node| node.owner) {
            *owned.entry(owner).or_default() += 1;
        }
        let has_partner = |index: &usize| {
            let itself = usize::from(others.nodes.contains(*index));
            let owner = table.node(*index).and_then(|node| node.owner);
            let related = owner.and_then(|owner| owned.get(&owner)).map_or(itself, |nodes| *nodes);
            (owners != Owners::Other && related > itself)
                || (owners != Owners::Same && total > related)
        };
        let keeps_addresses = owners != Owners::Same && total > 0;
        let addresses = keeps_addresses.then(|| self.addresses.clone());
        Arc::new(Self {
            nodes: NodeSet::of(self.nodes.iter().filter(has_partner)),
            addresses: addresses.unwrap_or_default(),
        })
    }
}

/// Condition on the owners of a source and a destination.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Owners {
    /// No condition.
    Any,
    /// Both are nodes of one user, as with `autogroup:self`.
    Same,
    /// All other pairs.
    Other,
}

/// Connections from each source to each other destination whose owners meet the condition.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Region {
    pub(super) src: Arc<Hosts>,
    pub(super) dst: Arc<Hosts>,
    pub(super) services: Arc<Services>,
    pub(super) owners: Owners,
}

impl Region {
    /// Returns the number of ranges that an operation on this region compares.
    pub(super) fn ranges(&self) -> usize {
        let addresses = |hosts: &Hosts| 1 + hosts.addresses.ranges().count();
        addresses(&self.src) + addresses(&self.dst) + self.services.ranges()
    }

    pub(super) fn intersects(&self, other: &Self) -> bool {
        (self.owners == other.owners || [self.owners, other.owners].contains(&Owners::Any))
            && self.dst.intersects(&other.dst)
            && self.src.intersects(&other.src)
            && self.services.intersects(&other.services)
    }

    /// Returns disjoint regions with the connections that are not in `hole`.
    pub(super) fn minus(&self, hole: &Self) -> Vec<Self> {
        if !self.intersects(hole) {
            return vec![self.clone()];
        }
        let mut parts = Vec::new();
        let mut inside = self.clone();
        inside.split(|region| &mut region.src, &*hole.src, &mut parts);
        inside.split(|region| &mut region.dst, &*hole.dst, &mut parts);
        inside.split(|region| &mut region.services, &*hole.services, &mut parts);
        let owners = match (self.owners, hole.owners) {
            (Owners::Any, Owners::Same) => Some(Owners::Other),
            (Owners::Any, Owners::Other) => Some(Owners::Same),
            _ => None,
        };
        parts.extend(owners.map(|owners| Self { owners, ..inside }));
        parts
    }

    /// Moves the part that is outside `hole` in one dimension to `parts`.
    fn split<S: Set>(&mut self, of: fn(&mut Self) -> &mut Arc<S>, hole: &S, parts: &mut Vec<Self>) {
        let outside = of(self).minus(hole);
        if !outside.is_empty() {
            let mut part = self.clone();
            *of(&mut part) = Arc::new(outside);
            parts.push(part);
            *of(self) = Arc::new(of(self).intersection(hole));
        }
    }

    /// Returns the region without any hosts.
    pub(super) fn idle(&self) -> Self {
        Self { src: Arc::default(), dst: Arc::default(), ..self.clone() }
    }

    /// Returns the region without hosts that are in no pair; `None` if it has no connection.
    pub(super) fn trimmed(&self, table: &NodeTable) -> Option<Self> {
        let trimmed = Self {
            src: self.src.paired_with(&self.dst, self.owners, table),
            dst: self.dst.paired_with(&self.src, self.owners, table),
            ..self.clone()
        };
        let is_empty = trimmed.src.is_empty() || trimmed.dst.is_empty() || self.services.is_empty();
        (!is_empty).then_some(trimmed)
    }
}
