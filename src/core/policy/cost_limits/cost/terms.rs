//! Cost of resolving selectors and their postures.

use std::collections::{BTreeMap, BTreeSet};

use hydrascale_state::Service;
use ipnet::IpNet;

use super::{Cost, LOOKUP_STEPS, NODES};
use crate::cost_limits::{ENTRY_BYTES, product};
use crate::document::Document;
use crate::posture::Posture;
use crate::selector::{Autogroup, Selector};
use crate::sets::address_set::AddressSet;
use crate::sets::ranges::{internet, tailnet_addresses};

/// Memory of a resolved term, with its sets of nodes.
const TERM_BYTES: usize = 2048;

/// Number of steps for testing one node against a term.
pub(super) const NODE_STEPS: usize = 4;

/// Assumed number of nodes of a user.
const NODES_PER_USER: usize = 4;

/// Assumed number of nodes of a tag, or of a group of an identity provider.
const NODES_PER_TAG: usize = NODES / 10;

/// Sums over a list of selectors.
#[derive(Clone, Copy, Default)]
pub(super) struct Extent {
    pub(super) terms: usize,
    /// Address ranges; a selector of nodes counts as one.
    pub(super) ranges: usize,
    /// Prefixes that cover the ranges.
    pub(super) prefixes: usize,
    /// Assumed number of nodes or routes.
    pub(super) nodes: usize,
    /// Services that the selectors can name.
    pub(super) services: usize,
    /// Steps for finding the numbers of the terms.
    pub(super) lookup_steps: usize,
    /// True for `autogroup:self`, whose rules test all nodes of an owner.
    pub(super) has_self: bool,
    /// Size of the definitions, in entries.
    entries: usize,
}

/// A list of postures; by default the empty one.
#[derive(Clone, Copy, Default)]
pub(super) struct Postures {
    /// Equal for equal lists.
    pub(super) number: usize,
    /// Size of the names, in entries.
    names: usize,
    /// Size of the conditions, in entries.
    conditions: usize,
}

/// The terms that were counted, and the sizes of the definitions in a document.
pub(super) struct Terms<'a> {
    document: &'a Document,
    service_count: usize,
    services_by_tag: BTreeMap<&'a str, usize>,
    extents: BTreeMap<&'a Selector, Extent>,
    posture_entries: BTreeMap<&'a String, usize>,
    posture_lists: BTreeMap<&'a [String], Postures>,
    default_postures: Postures,
    counted: BTreeSet<(&'a Selector, usize)>,
    prefixes: BTreeSet<IpNet>,
    /// Number of nodes that were tested against each list of postures.
    tested: BTreeMap<usize, usize>,
}

impl<'a> Terms<'a> {
    pub(super) fn new(document: &'a Document, services: &[&'a Service]) -> Self {
        let mut services_by_tag: BTreeMap<&str, usize> = BTreeMap::new();
        for tag in services.iter().copied().flat_map(|service| &service.tags) {
            *services_by_tag.entry(tag.as_str()).or_default() += 1;
        }
        let postures = document.names.postures.iter();
        let mut terms = Self {
            document,
            service_count: services.len(),
            services_by_tag,
            extents: BTreeMap::new(),
            posture_entries: postures
                .map(|(name, posture)| (name, posture_entries(posture)))
                .collect(),
            posture_lists: BTreeMap::new(),
            default_postures: Postures::default(),
            counted: BTreeSet::new(),
            prefixes: BTreeSet::new(),
            tested: BTreeMap::new(),
        };
        terms.default_postures = terms.look_up(&document.default_src_posture);
        terms
    }

    pub(super) fn reset(&mut self) {
        self.counted.clear();
        self.prefixes.clear();
        self.tested.clear();
    }

    pub(super) const fn service_count(&self) -> usize {
        self.service_count
    }

    pub(super) fn ipset_prefixes(&self) -> usize {
        self.document.names.ipsets.values().map(|set| self.of_addresses(set).prefixes).sum()
    }

    /// Measures a list of postures. Many rules share the default list, which is read only once.
    pub(super) fn postures(&mut self, names: &'a [String]) -> Postures {
        match std::ptr::eq(names, &*self.document.default_src_posture) {
            true => self.default_postures,
            false => self.look_up(names),
        }
    }

    fn look_up(&mut self, names: &'a [String]) -> Postures {
        if names.is_empty() {
            return Postures::default();
        }
        let postures = Postures {
            number: self.posture_lists.len() + 1,
            names: names.iter().map(|name| text_entries(name)).sum(),
            conditions: names.iter().filter_map(|name| self.posture_entries.get(name)).sum(),
        };
        *self.posture_lists.entry(names).or_insert(postures)
    }

    /// Adds the cost of the terms that are new, and returns the extent of all.
    pub(super) fn add(
        &mut self,
        selectors: impl IntoIterator<Item = &'a Selector>,
        postures: Postures,
        cost: &mut Cost,
    ) -> Extent {
        let mut sum = Extent::default();
        for selector in selectors {
            let known = self.extents.get(selector).copied();
            let extent = known.unwrap_or_else(|| self.extent(selector));
            if self.counted.insert((selector, postures.number)) {
                self.extents.insert(selector, extent);
                let entries = extent.entries + postures.names + postures.conditions;
                cost.term_entries += product([entries]);
                cost.bytes += TERM_BYTES + product([entries, 2 * ENTRY_BYTES]);
                cost.steps += product([entries, LOOKUP_STEPS])
                    + self.node_steps(selector, extent.nodes, postures);
            }
            sum.terms += 1;
            sum.has_self |= *selector == Selector::Auto(Autogroup::SelfNodes);
            sum.ranges += extent.ranges;
            sum.prefixes += extent.prefixes;
            sum.nodes += extent.nodes;
            sum.services += extent.services;
            sum.lookup_steps += (text_entries(name(selector)) + postures.names) * LOOKUP_STEPS;
        }
        sum.lookup_steps = product([sum.lookup_steps]);
        sum
    }

    /// Returns the steps for finding the nodes of a new term, and for testing their postures.
    fn node_steps(&mut self, selector: &Selector, nodes: usize, postures: Postures) -> usize {
        // A node has few tags and is in few distinct prefixes, however many the policy names.
        let is_tag = matches!(selector, Selector::Tag(_)) && postures.number == 0;
        let is_distinct =
            is_tag || self.prefix(selector).is_some_and(|prefix| self.prefixes.insert(prefix));
        let tested = self.tested.entry(postures.number).or_default();
        let untested = nodes.min(NODES - *tested);
        *tested += untested;
        product([untested, postures.conditions]) + if is_distinct { 0 } else { nodes * NODE_STEPS }
    }

    fn prefix(&self, selector: &Selector) -> Option<IpNet> {
        if let Selector::Host(name) = selector {
            return self.document.names.hosts.get(name).copied();
        }
        let Selector::Prefix(prefix) = selector else {
            return None;
        };
        Some(*prefix)
    }

    fn extent(&self, selector: &Selector) -> Extent {
        let names = &self.document.names;
        let one = Extent { ranges: 1, prefixes: 1, entries: 1, ..Extent::default() };
        match selector {
            Selector::Any => Extent { nodes: NODES, services: self.service_count, ..one },
            Selector::Auto(Autogroup::Internet) => {
                Extent { nodes: 0, ..self.of_addresses(internet()) }
            }
            Selector::User(_) | Selector::Auto(Autogroup::SelfNodes) => {
                Extent { nodes: NODES_PER_USER, ..one }
            }
            Selector::Auto(_) | Selector::Domain(_) => Extent { nodes: NODES, ..one },
            Selector::Service(_) => Extent { services: 1, ..one },
            Selector::Tag(tag) => {
                let services = self.services_by_tag.get(tag.as_str()).copied().unwrap_or(0);
                Extent { nodes: NODES_PER_TAG, services, ..one }
            }
            Selector::Group(name) => match names.groups.get(name) {
                Some(members) => Extent {
                    nodes: NODES.min(members.len() * NODES_PER_USER),
                    entries: members.iter().map(|member| text_entries(&member.text)).sum(),
                    ..one
                },
                None => Extent { nodes: NODES_PER_TAG, ..one },
            },
            Selector::IpSet(name) => {
                names.ipsets.get(name).map_or(one, |set| self.of_addresses(set))
            }
            Selector::Host(_) | Selector::Prefix(_) => {
                self.of_addresses(&AddressSet::of(self.prefix(selector)))
            }
        }
    }

    fn of_addresses(&self, set: &AddressSet) -> Extent {
        let ranges = set.ranges().len().max(1);
        let nodes = NODES.min(set.ranges().map(|range| range.size().min(NODES)).sum());
        let has_services = set.ranges().any(|range| tailnet_addresses().overlaps_range(range));
        Extent {
            ranges,
            entries: ranges,
            prefixes: set.ranges().map(|range| range.prefixes_max()).sum(),
            nodes,
            services: if has_services { nodes.min(self.service_count) } else { 0 },
            ..Extent::default()
        }
    }
}

fn name(selector: &Selector) -> &str {
    match selector {
        Selector::User(name)
        | Selector::Domain(name)
        | Selector::Group(name)
        | Selector::Tag(name)
        | Selector::Service(name)
        | Selector::IpSet(name)
        | Selector::Host(name) => name,
        Selector::Any | Selector::Auto(_) | Selector::Prefix(_) => "",
    }
}

const fn text_entries(text: &str) -> usize {
    1 + text.len() / ENTRY_BYTES
}

/// Counts each condition, and each value of a list.
fn posture_entries(posture: &Posture) -> usize {
    let texts = posture.conditions.iter().map(|condition| &condition.text);
    texts.map(|text| text_entries(text) + text.split(',').count()).sum()
}
