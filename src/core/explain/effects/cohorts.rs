//! Cohorts: nodes that neither state can tell apart. The access between two nodes depends only on
//! their cohorts, and on whether they have the same owner.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use hydrascale_state::AliasTarget;
use hydrascale_types::{Meter, NodeId, UserId};

use super::side::{Side, all_ids};

/// Index in [`Cohorts::all`].
pub(super) type CohortNo = usize;

/// Division of the nodes of both states.
#[derive(Default)]
pub(super) struct Cohorts {
    pub(super) all: Vec<Cohort>,
    numbers: BTreeMap<NodeId, CohortNo>,
    /// Nodes by their owner in either state.
    owned: BTreeMap<UserId, Vec<NodeId>>,
}

pub(super) struct Cohort {
    pub(super) nodes: Vec<NodeId>,
    /// The node whose netmap is computed.
    pub(super) first: NodeId,
    /// Owner of `first`.
    pub(super) owner: Option<UserId>,
    /// Another node, of another owner.
    second: Option<NodeId>,
    /// True if the nodes can connect with the same addresses in both states, or in neither.
    pub(super) is_steady: bool,
}

impl Cohorts {
    /// Returns `None` if that exceeds the meter.
    pub(super) fn of(sides: &[Side; 2], meter: &Meter) -> Option<Self> {
        let kinds = kinds(sides, meter)?;
        let mut cohorts = Self::default();
        // `autogroup:self` makes a netmap depend on the other nodes of the owner: on their kinds, and
        // on whether there are several of a kind.
        let mut mixes: BTreeMap<UserId, BTreeMap<usize, bool>> = BTreeMap::new();
        for (id, kind) in &kinds {
            for owner in owners(sides, *id).into_iter().flatten() {
                cohorts.owned.entry(owner).or_default().push(*id);
                let mix = mixes.entry(owner).or_default();
                mix.insert(*kind, mix.contains_key(kind));
            }
        }
        let owner_kinds = numbered(mixes);
        let owner_of = |id: NodeId| owners(sides, id).pop_last().flatten();
        cohorts.numbers = numbered(kinds.iter().map(|(id, kind)| {
            (*id, (*kind, owner_of(*id).and_then(|owner| owner_kinds.get(&owner))))
        }));
        for (&id, number) in &cohorts.numbers {
            let owner = owner_of(id);
            if let Some(cohort) = cohorts.all.get_mut(*number) {
                cohort.nodes.push(id);
                if owner.is_none() || owner != cohort.owner {
                    cohort.second = Some(id);
                }
            } else {
                let is_steady = sides[0].addresses(id) == sides[1].addresses(id);
                cohorts.all.push(Cohort {
                    nodes: vec![id],
                    first: id,
                    owner,
                    second: None,
                    is_steady,
                });
            }
        }
        Some(cohorts)
    }

    pub(super) fn number(&self, id: NodeId) -> Option<CohortNo> {
        self.numbers.get(&id).copied()
    }

    /// Returns the nodes of these cohorts, in ID order.
    pub(super) fn nodes(&self, numbers: &[CohortNo]) -> Vec<NodeId> {
        let cohorts = numbers.iter().filter_map(|number| self.all.get(*number));
        let mut nodes = Vec::from_iter(cohorts.flat_map(|cohort| cohort.nodes.iter().copied()));
        nodes.sort();
        nodes
    }

    /// Returns the cohort if these cohorts have only one node.
    pub(super) fn single(&self, numbers: &[CohortNo]) -> Option<CohortNo> {
        let first = *numbers.first().filter(|_| numbers.len() == 1)?;
        (self.all.get(first)?.nodes.len() == 1).then_some(first)
    }

    /// Returns other nodes that have the owner of the first node of a cohort, one from each cohort.
    pub(super) fn siblings(&self, of: &Cohort, meter: &Meter) -> BTreeMap<CohortNo, NodeId> {
        let owned = of.owner.and_then(|owner| self.owned.get(&owner)).into_iter().flatten();
        let others = owned.inspect(|_| meter.add(8)).filter(|id| **id != of.first);
        others.filter_map(|id| Some((self.number(*id)?, *id))).collect()
    }
}

impl Cohort {
    /// Returns a node that has another owner than the first node of `other`.
    pub(super) fn stranger_to(&self, other: &Self) -> Option<NodeId> {
        let is_related =
            self.first == other.first || (self.owner.is_some() && self.owner == other.owner);
        if is_related { self.second } else { Some(self.first) }
    }

    /// Returns the user who owns all nodes, if there is one.
    pub(super) fn only_owner(&self) -> Option<UserId> {
        self.owner.filter(|_| self.second.is_none())
    }
}

/// Returns the owners that a node has in the states in which it exists.
fn owners(sides: &[Side; 2], id: NodeId) -> BTreeSet<Option<UserId>> {
    sides.iter().filter_map(|side| Some(side.devices.get(&id)?.owner)).collect()
}

/// Numbers the nodes by their kinds in both engines, and by what netmaps add to the policy.
fn kinds(sides: &[Side; 2], meter: &Meter) -> Option<BTreeMap<NodeId, usize>> {
    let [before, after] = sides;
    let by_policy = [before.input.engine.kinds(meter)?, after.input.engine.kinds(meter)?];
    let unique = BTreeSet::from_iter(sides.iter().flat_map(unique_nodes));
    Some(numbered(all_ids(sides).into_iter().map(|id| {
        let traits = sides.each_ref().map(|side| {
            let device = side.devices.get(&id)?;
            let families = Vec::from_iter(device.addresses.iter().map(IpAddr::is_ipv6));
            let region = side.input.state.routing_region(id);
            Some((families, device.is_expired, &device.profiles, side.input.runs_ssh(id), region))
        });
        let [old_name, new_name] =
            sides.each_ref().map(|side| Some(&side.input.state.node(id)?.given_name));
        let kept = [old_name == new_name, before.addresses(id) == after.addresses(id)];
        let alone = (unique.contains(&id) || owners(sides, id).len() > 1).then_some(id);
        (id, (by_policy.each_ref().map(|kinds| kinds.get(&id).copied()), traits, kept, alone))
    })))
}

/// Returns the nodes that netmaps name one by one: connectors, ingresses, targets of aliases, and
/// locked-out nodes with the other nodes of their owners.
fn unique_nodes(side: &Side) -> impl Iterator<Item = NodeId> {
    let input = &side.input;
    let aliases = input.state.dns_aliases();
    let targets =
        aliases.filter_map(move |alias| match input.state.alias_target(&alias.value)? {
            AliasTarget::Node(node) => Some(node.id),
            AliasTarget::Service(_) => None,
        });
    targets
        .chain(input.connectors.nodes())
        .chain(input.engine.ingresses())
        .chain(input.locked_out.with_siblings(&input.state))
}

/// Replaces equal values by equal numbers, which count from 0 in the order of appearance.
fn numbered<K: Ord, V: Ord>(entries: impl IntoIterator<Item = (K, V)>) -> BTreeMap<K, usize> {
    let mut numbers = BTreeMap::new();
    let pairs = entries.into_iter().map(|(key, value)| {
        let unused = numbers.len();
        (key, *numbers.entry(value).or_insert(unused))
    });
    pairs.collect()
}
