//! The nodes that must enforce a change. Whoever loses access need not cooperate, so these are the
//! destinations of the lost access, and the routers in front of them.

use std::collections::BTreeSet;

use hydrascale_netmap::{NetmapConfig, NetmapInput, NodeContext};
use hydrascale_policy::explain::Owners;
use hydrascale_policy::inbound::Flow;
use hydrascale_types::{NodeId, Timestamp};

use super::access::{AccessDiff, Direction};
use super::meter_for;
use super::parts::{Part, Parts};
use super::side::Side;

/// Returns the nodes that must refuse something in the second input that they admit in the first;
/// `None` if the comparison reaches its work limit. This can take seconds.
pub fn enforcers(
    inputs: [&NetmapInput; 2],
    config: &NetmapConfig,
    now: Timestamp,
) -> Option<BTreeSet<NodeId>> {
    let meter = meter_for(inputs);
    let contexts =
        inputs.map(|input| NodeContext { config, input, now: input.state.effective_now(now) });
    let sides = Side::pair(contexts, &meter);
    let [before, after] = &sides;
    let mut parts = Parts::default();
    let access = AccessDiff::of(&sides, NodeId(0), &mut parts, &meter);
    let mut nodes = BTreeSet::new();
    let mut unusable_sources = BTreeSet::new();
    let mut has_lost_networks = false;
    for flow in access.flows(Direction::Lost).take_while(|_| !meter.is_exceeded()) {
        meter.add(flow.from.nodes.len() + flow.to.nodes.len());
        nodes.extend(destinations(&flow, before));
        if !flow.to.networks.is_empty() {
            has_lost_networks = true;
            unusable_sources.extend(flow.from.nodes.iter().filter(|id| !after.is_usable(**id)));
        }
    }
    if has_lost_networks {
        // A filter that admits all addresses stays the same when a source leaves.
        let viewers = before.input.engine.viewers(&unusable_sources);
        let refiltered = parts.0.get(&Part::Filter).into_iter().flatten().copied();
        let changed = viewers.into_iter().chain(refiltered);
        nodes.extend(changed.filter(|id| before.carriers.contains(id)));
    }
    nodes.retain(|id| after.is_usable(*id));
    (!meter.is_exceeded()).then_some(nodes)
}

/// Returns the nodes among the destinations of a flow for which it has a source.
fn destinations(flow: &Flow, side: &Side) -> Vec<NodeId> {
    let owner = |id: &NodeId| side.devices.get(id).and_then(|device| device.owner);
    let owners = BTreeSet::from_iter(flow.from.nodes.iter().map(owner));
    let has_source = |id: &NodeId| match flow.owners {
        Owners::Any => true,
        Owners::Same => owners.contains(&owner(id)),
        Owners::Other => owner(id).is_none() || owners.iter().any(|other| *other != owner(id)),
    };
    flow.to.nodes.iter().copied().filter(has_source).collect()
}
