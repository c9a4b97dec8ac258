//! Sources of a filter rule. Many lists name the same groups and tags, so they share their parts.

use std::cell::OnceCell;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::net::IpAddr;
use std::rc::Rc;

use super::Sources;
use crate::sets::address_set::AddressSet;
use crate::sets::node_set::NodeSet;

/// Addresses of one term, or those that a list spells out.
pub(super) struct ListPart {
    pub(super) addresses: AddressSet,
    hash: u64,
    sources: Sources,
}

/// Union of parts. Lists are equal if they have the same addresses.
pub(super) struct SourceList {
    pub(super) sources: Sources,
    parts: Vec<Rc<ListPart>>,
    /// Hash of the union, which is needed only to compare lists with different parts.
    hash: OnceCell<u64>,
}

impl ListPart {
    /// `of_nodes` are the sorted addresses of all nodes, and `subnets` those behind all routers.
    pub(super) fn new(addresses: AddressSet, of_nodes: &[IpAddr], subnets: &AddressSet) -> Self {
        let mut nodes = NodeSet::default();
        for range in addresses.ranges() {
            let (first, last) = range.ends();
            let start = of_nodes.partition_point(|address| *address < first);
            let inside = of_nodes.iter().skip(start).take_while(|address| **address <= last);
            nodes.insert_range(start..start + inside.count());
        }
        let sources = Sources { nodes, subnets: addresses.intersection(subnets) };
        Self { hash: hash_of(&addresses), addresses, sources }
    }
}

impl SourceList {
    pub(super) fn new(parts: Vec<Rc<ListPart>>) -> Self {
        let mut nodes = NodeSet::default();
        for part in &parts {
            nodes.add(&part.sources.nodes);
        }
        let subnets = AddressSet::union_of(parts.iter().map(|part| &part.sources.subnets));
        Self { sources: Sources { nodes, subnets }, parts, hash: OnceCell::new() }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.parts.iter().all(|part| part.addresses.is_empty())
    }

    fn union_hash(&self) -> u64 {
        let sets = self.parts.iter().map(|part| &part.addresses);
        *self.hash.get_or_init(|| hash_of(&AddressSet::union_of(sets)))
    }
}

impl PartialEq for SourceList {
    fn eq(&self, other: &Self) -> bool {
        self.parts.iter().map(|part| part.hash).eq(other.parts.iter().map(|part| part.hash))
            || self.union_hash() == other.union_hash()
    }
}

fn hash_of(addresses: &AddressSet) -> u64 {
    BuildHasherDefault::<DefaultHasher>::default().hash_one(addresses)
}
