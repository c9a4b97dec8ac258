//! Cohorts: nodes that no rule of two engines can tell apart.
//!
//! The results of such nodes differ only in their own addresses and those of their owners' nodes. So each
//! result changes for all nodes of a cohort or for none, and it is enough to compute it for one.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use hydrascale_state::{AttributeKind, User, UserRole};
use hydrascale_types::{Meter, NodeId, UserId};

use super::Difference;
use super::comparison::owned_with;
use crate::engine::Engine;
use crate::login::LoginRule;
use crate::node_table::policy_node::PolicyNode;
use crate::selector::resolved_terms::ResolvedTerm;
use crate::sets::node_set::NodeSet;

/// Steps that it takes to sort one node or one address.
const ITEM_STEPS: usize = 8;

impl Difference {
    /// Divides nodes into cohorts: each result differs between the engines for all nodes of a cohort, or
    /// for none. Returns `None` if that exceeds the meter, or if there is no [`Self::audience`].
    pub fn cohorts(
        &self,
        engines: [&Engine; 2],
        nodes: &[NodeId],
        meter: &Meter,
    ) -> Option<Vec<Vec<NodeId>>> {
        let [before, after] = engines;
        let mut indexes = NodeSet::of(nodes.iter().filter_map(|id| after.table.index(*id)));
        indexes.add(&owned_with(engines, &indexes));
        let mut partition = Partition::new(indexes, before.table.size().max(after.table.size()));
        partition.isolate(self.changed_nodes.as_ref()?);
        let terms = distinct_terms(engines);
        for set in terms.iter().flat_map(|term| term.concerned_nodes()) {
            partition.split(set, meter)?;
        }
        for engine in engines {
            partition.isolate(&special_nodes(engine));
        }
        let ranges = RangeEnds::of(&terms, meter)?;
        let mut owners = Owners { engines, by_user: BTreeMap::new(), kinds: BTreeMap::new() };
        let mut login_rules = engines.iter().flat_map(|engine| &engine.plan.login_rules);
        let has_localparts = login_rules.any(LoginRule::has_localparts);
        let key = |id: NodeId| {
            let index = after.table.index(id)?;
            let node = after.table.node(index).filter(|node| !has_own_capabilities(node))?;
            Some(CohortKey {
                part: partition.part(index),
                addresses: ranges.places(node),
                owner_kind: node.owner.map(|owner| owners.kind(owner, &partition)),
                login: node
                    .owner
                    .filter(|_| has_localparts && self.may_change_ssh_policy(after, id)),
            })
        };
        Some(grouped(nodes, key))
    }
}

impl Engine {
    /// Returns a number for each node to which rules apply. Nodes with equal numbers are alike as
    /// sources and as destinations, except for `autogroup:self`. `None` if that exceeds the meter.
    pub fn kinds(&self, meter: &Meter) -> Option<BTreeMap<NodeId, usize>> {
        let mut partition = Partition::new(self.table.all(), self.table.size());
        let terms = distinct_terms([self, self]);
        for set in terms.iter().flat_map(|term| term.concerned_nodes()) {
            partition.split(set, meter)?;
        }
        partition.isolate(&special_nodes(self));
        let ranges = RangeEnds::of(&terms, meter)?;
        let mut with_localpart = NodeSet::default();
        for rule in self.plan.login_rules.iter().filter(|rule| rule.has_localparts()) {
            with_localpart.add(&self.terms.matched_nodes(&rule.src));
        }
        let mut numbers = BTreeMap::new();
        let kinds = self.table.iter().map(|(index, node)| {
            let role = node.owner.and_then(|id| self.table.users.user(id)).map(User::role_in_force);
            let login = node.owner.filter(|_| with_localpart.contains(index));
            let alone = has_own_capabilities(node).then_some(index);
            let key = (partition.part(index), ranges.places(node), role, login, alone);
            let unused = numbers.len();
            (node.id, *numbers.entry(key).or_insert(unused))
        });
        Some(kinds.collect())
    }
}

/// Values that are equal for the nodes of a cohort.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct CohortKey {
    part: usize,
    addresses: [Option<usize>; 2],
    owner_kind: Option<usize>,
    /// The owner, if the SSH policy can contain a part of the owner's email address.
    login: Option<UserId>,
}

/// Groups nodes by their keys. A node without a key stays alone.
fn grouped(nodes: &[NodeId], mut key: impl FnMut(NodeId) -> Option<CohortKey>) -> Vec<Vec<NodeId>> {
    let mut cohorts: BTreeMap<Result<CohortKey, NodeId>, Vec<NodeId>> = BTreeMap::new();
    for id in nodes.iter().copied() {
        cohorts.entry(key(id).ok_or(id)).or_default().push(id);
    }
    cohorts.into_values().collect()
}

/// Returns the terms of both engines, the shared ones only once.
fn distinct_terms(engines: [&Engine; 2]) -> Vec<&Arc<ResolvedTerm>> {
    let mut seen = BTreeSet::new();
    let all = engines.into_iter().flat_map(|engine| {
        (0..engine.plan.terms.len()).filter_map(move |term| engine.terms.resolved(term))
    });
    all.filter(|term| seen.insert(Arc::as_ptr(term))).collect()
}

/// Returns the routers, the hosts of services and the nodes with Funnel on. Their results depend on
/// more than their terms.
fn special_nodes(engine: &Engine) -> NodeSet {
    let hosts = engine.services().flat_map(|hosted| &hosted.hosts).copied();
    let ids = hosts.chain(engine.funnel_requests());
    let mut nodes = NodeSet::of(ids.filter_map(|id| engine.table.index(id)));
    nodes.add(&engine.table.approved_routes.nodes_with_routes);
    nodes
}

/// Returns true if the node has attributes that override those of the policy.
fn has_own_capabilities(node: &PolicyNode) -> bool {
    node.attributes.of_kind(AttributeKind::Capability).next().is_some()
}

/// Division of some nodes into numbered parts.
struct Partition {
    nodes: NodeSet,
    /// Part by node index.
    parts: Vec<usize>,
    /// For each part, the part that was last split off from it.
    split_off: Vec<usize>,
}

impl Partition {
    fn new(nodes: NodeSet, table_size: usize) -> Self {
        Self { nodes, parts: vec![0; table_size], split_off: vec![0] }
    }

    fn part(&self, index: usize) -> usize {
        self.parts.get(index).copied().unwrap_or_default()
    }

    /// Separates the nodes of a set from the other nodes of their parts; `None` if that exceeds the meter.
    fn split(&mut self, set: &NodeSet, meter: &Meter) -> Option<()> {
        let inside = set.intersection(&self.nodes);
        meter.add(inside.len() * ITEM_STEPS);
        let first_new = self.split_off.len();
        for index in inside.iter() {
            let part = self.parts.get_mut(index)?;
            let unused = self.split_off.len();
            let split_off = self.split_off.get_mut(*part)?;
            if *split_off < first_new {
                *split_off = unused;
            }
            *part = *split_off;
            if *part == unused {
                self.split_off.push(0);
            }
        }
        (!meter.is_exceeded()).then_some(())
    }

    /// Gives each node of a set a part of its own.
    fn isolate(&mut self, set: &NodeSet) {
        for index in set.iter() {
            if let Some(part) = self.parts.get_mut(index) {
                *part = self.split_off.len();
                self.split_off.push(0);
            }
        }
    }
}

/// Sorted first and last addresses of the ranges in terms. A filter contains the range around its node,
/// so two nodes of one term can differ.
struct RangeEnds {
    first: Vec<IpAddr>,
    last: Vec<IpAddr>,
}

impl RangeEnds {
    /// Returns `None` if the ranges exceed the meter.
    fn of(terms: &[&Arc<ResolvedTerm>], meter: &Meter) -> Option<Self> {
        let with_nodes = terms.iter().filter(|term| !term.matched_nodes().all(NodeSet::is_empty));
        let sets = Vec::from_iter(with_nodes.map(|term| &term.scope.addresses));
        meter.add(sets.iter().map(|set| set.ranges().len() * 2 * ITEM_STEPS).sum());
        if meter.is_exceeded() {
            return None;
        }
        let ranges = sets.into_iter().flat_map(|set| set.ranges());
        let (mut first, mut last): (Vec<_>, Vec<_>) = ranges.map(|range| range.ends()).unzip();
        first.sort_unstable();
        last.sort_unstable();
        Some(Self { first, last })
    }

    /// Returns numbers for the IPv4 and the IPv6 address of a node. Addresses with equal numbers are in
    /// the same ranges.
    fn places(&self, node: &PolicyNode) -> [Option<usize>; 2] {
        [false, true].map(|is_ipv6| {
            let address = node.addresses.iter().find(|address| address.is_ipv6() == is_ipv6)?;
            let started = self.first.partition_point(|first| first <= address);
            Some(started + self.last.partition_point(|last| last < address))
        })
    }
}

/// What one engine knows about an owner: the role, and for `autogroup:self` the parts of the nodes.
type OwnerKind = (Option<UserRole>, BTreeSet<usize>);

/// Numbers for owners, equal for those that no rule can tell apart.
struct Owners<'a> {
    engines: [&'a Engine; 2],
    by_user: BTreeMap<UserId, usize>,
    kinds: BTreeMap<[OwnerKind; 2], usize>,
}

impl Owners<'_> {
    fn kind(&mut self, owner: UserId, partition: &Partition) -> usize {
        *self.by_user.entry(owner).or_insert_with(|| {
            let kind = self.engines.map(|engine| {
                let parts = engine.table.owned(owner).iter().map(|index| partition.part(*index));
                (
                    engine.table.users.user(owner).map(User::role_in_force),
                    BTreeSet::from_iter(parts),
                )
            });
            let unused = self.kinds.len();
            *self.kinds.entry(kind).or_insert(unused)
        })
    }
}
