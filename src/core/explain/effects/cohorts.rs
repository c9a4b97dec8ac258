//! Cohorts: nodes that neither state can tell apart. The access between two nodes depends only on
//! their cohorts, and on whether they have the same owner.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::hash::Hash;
use std::net::IpAddr;
use std::sync::Arc;

use hydrascale_state::AliasTarget;
use hydrascale_types::{Meter, NodeId, UserId};

use super::side::{Device, Side};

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
        let pairs = pairs(sides);
        let kinds = kinds(sides, &pairs, meter)?;
        let mut cohorts = Self::default();
        // `autogroup:self` makes a netmap depend on the other nodes of the owner: on their kinds, and
        // on whether there are several of a kind.
        let mut mixes: BTreeMap<UserId, BTreeMap<usize, bool>> = BTreeMap::new();
        for (pair, kind) in pairs.iter().zip(&kinds) {
            for owner in pair.owners().flatten() {
                cohorts.owned.entry(owner).or_default().push(pair.id);
                let mix = mixes.entry(owner).or_default();
                mix.insert(*kind, mix.contains_key(kind));
            }
        }
        let owner_kinds = BTreeMap::from_iter(mixes.keys().zip(numbered(mixes.values())));
        let keys = pairs
            .iter()
            .zip(kinds)
            .map(|(pair, kind)| (kind, pair.owner().and_then(|owner| owner_kinds.get(&owner))));
        let numbers = numbered(keys);
        for (pair, number) in pairs.iter().zip(&numbers) {
            let (id, owner) = (pair.id, pair.owner());
            if let Some(cohort) = cohorts.all.get_mut(*number) {
                cohort.nodes.push(id);
                if owner.is_none() || owner != cohort.owner {
                    cohort.second = Some(id);
                }
            } else {
                let is_steady = pair.is_steady();
                cohorts.all.push(Cohort {
                    nodes: vec![id],
                    first: id,
                    owner,
                    second: None,
                    is_steady,
                });
            }
        }
        cohorts.numbers = pairs.iter().map(|pair| pair.id).zip(numbers).collect();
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

/// A node in both states.
struct Pair<'a> {
    id: NodeId,
    devices: [Option<&'a Device>; 2],
}

impl Pair<'_> {
    /// Returns the owners that it has in the states in which it exists.
    fn owners(&self) -> impl Iterator<Item = Option<UserId>> {
        let [old, new] = self.devices.map(|device| Some(device?.owner));
        old.into_iter().chain(new.filter(|_| new != old))
    }

    fn owner(&self) -> Option<UserId> {
        self.owners().max().flatten()
    }

    fn is_steady(&self) -> bool {
        let [old, new] =
            self.devices.map(|device| device.map(|device| &*device.addresses).unwrap_or_default());
        old == new
    }
}

/// Returns the nodes of either side in ID order.
fn pairs(sides: &[Side; 2]) -> Vec<Pair<'_>> {
    let mut rest = sides.each_ref().map(|side| side.devices.iter().peekable());
    let next = || {
        let id = *rest.iter_mut().filter_map(|side| Some(side.peek()?.0)).min()?;
        let devices = rest.each_mut().map(|side| Some(side.next_if(|(next, _)| **next == id)?.1));
        Some(Pair { id, devices })
    };
    std::iter::from_fn(next).collect()
}

/// Numbers the nodes by their kinds in both engines, and by what netmaps add to the policy.
fn kinds(sides: &[Side; 2], pairs: &[Pair<'_>], meter: &Meter) -> Option<Vec<usize>> {
    let [before, after] = sides.each_ref().map(|side| &side.input);
    let old_kinds = before.engine.kinds(meter)?;
    let new_kinds = match Arc::ptr_eq(&before.engine, &after.engine) {
        true => BTreeMap::new(),
        false => after.engine.kinds(meter)?,
    };
    let by_policy = [old_kinds, new_kinds];
    let unique = BTreeSet::from_iter(sides.iter().flat_map(unique_nodes));
    let mut renamed = after.state.differing_nodes(&before.state);
    renamed.retain(|id| {
        let [old, new] = [before, after].map(|input| Some(&input.state.node(*id)?.given_name));
        old != new
    });
    Some(numbered(pairs.iter().map(|pair| {
        let id = pair.id;
        let traits = pair.devices.map(|device| {
            let device = device?;
            let families =
                [IpAddr::is_ipv4, IpAddr::is_ipv6].map(|is_of| device.addresses.iter().any(is_of));
            Some((families, device.is_expired, &device.profiles, device.runs_ssh, device.region))
        });
        let kept = [!renamed.contains(&id), pair.is_steady()];
        let alone = (unique.contains(&id) || pair.owners().count() > 1).then_some(id);
        (by_policy.each_ref().map(|kinds| kinds.get(&id).copied()), traits, kept, alone)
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
fn numbered<V: Eq + Hash>(values: impl IntoIterator<Item = V>) -> Vec<usize> {
    let mut numbers = HashMap::new();
    let number = |value| {
        let unused = numbers.len();
        *numbers.entry(value).or_insert(unused)
    };
    values.into_iter().map(number).collect()
}
