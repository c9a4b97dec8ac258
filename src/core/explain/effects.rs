//! Effects of a change: the difference between the netmaps of two states, and between what could be
//! obtained in them. Invariants and decisions: `effects/DESIGN.md`.

mod access;
mod cohorts;
mod enforcers;
mod extent;
mod hosts;
mod nodes;
mod parts;
mod potential;
mod reader;
mod risks;
mod rules;
mod side;
mod ssh;
#[cfg(test)]
mod tests;
mod text;
mod types;
mod view;

use std::collections::BTreeSet;

use hydrascale_netmap::dns::DnsSettings;
use hydrascale_netmap::{NetmapConfig, NetmapInput, NodeContext};
use hydrascale_policy::explain::AccessList;
use hydrascale_policy::inbound::Flow;
use hydrascale_state::Authority;
use hydrascale_state::rights::Area;
use hydrascale_types::{Meter, NodeId, Timestamp};

use self::access::{AccessDiff, Direction};
use self::cohorts::Cohorts;
pub use self::enforcers::enforcers;
use self::extent::Extent;
use self::hosts::HostDiff;
use self::nodes::NodeEvent;
use self::parts::Parts;
use self::potential::PotentialDiff;
use self::reader::Reader;
use self::rules::RuleDiff;
use self::side::Side;
pub use self::types::{
    AccessChange, Effects, Ends, HostChange, Listing, NetmapChange, NodeEffect, Potential, Risk,
};
use self::view::View;

/// Maximum work of a comparison, in steps of about 10 ns.
const STEPS_MAX: u64 = 200_000_000;
/// Additional steps for each node, so that the size of a tailnet alone does not reach the limit.
const STEPS_PER_NODE: u64 = 10_000;

fn meter_for(inputs: [&NetmapInput; 2]) -> Meter {
    let nodes = inputs[0].state.node_count().max(inputs[1].state.node_count()) as u64;
    Meter::new("comparison_steps", STEPS_MAX + nodes * STEPS_PER_NODE)
}

/// Exact difference between two states of a tailnet.
pub struct Comparison {
    /// Before and after, like every pair in this module.
    inputs: [NetmapInput; 2],
    access: AccessDiff,
    potential: PotentialDiff,
    rules: RuleDiff,
    hosts: Vec<HostDiff>,
    nodes: Vec<(NodeEvent, NodeId)>,
    parts: Parts,
    has_magic_dns: [bool; 2],
    is_incomplete: bool,
    now: Timestamp,
}

impl Comparison {
    /// Compares two states at the time `now`. This can take seconds.
    pub fn of(
        before: &NetmapInput,
        after: &NetmapInput,
        config: &NetmapConfig,
        now: Timestamp,
    ) -> Self {
        Self::for_reader([before, after], &Authority::UNLIMITED, config, now)
    }

    /// Like [`Self::of`], but skips the expensive parts that `caller` may not read.
    pub fn for_reader(
        inputs: [&NetmapInput; 2],
        caller: &Authority,
        config: &NetmapConfig,
        now: Timestamp,
    ) -> Self {
        Self::within(inputs, caller, config, now, &meter_for(inputs))
    }

    fn within(
        inputs: [&NetmapInput; 2],
        caller: &Authority,
        config: &NetmapConfig,
        now: Timestamp,
        meter: &Meter,
    ) -> Self {
        let contexts =
            inputs.map(|input| NodeContext { config, input, now: input.state.effective_now(now) });
        let sides = Side::pair(contexts, meter);
        let mut parts = Parts::default();
        let hosts = hosts::compare(&sides, config, meter);
        let reader = Reader { caller, states: inputs.map(|input| &*input.state) };
        let extent = Extent::of(contexts, &sides);
        let compares_access = extent.has_access && reader.reads(Area::Policy);
        let mut access = AccessDiff::default();
        if compares_access {
            access = AccessDiff::of(&sides, NodeId(0), &mut parts, meter);
        } else if reader.reads(Area::Policy) || reader.reads(Area::Dns) {
            access.cohorts = Cohorts::of(&sides, meter).unwrap_or_default();
        }
        parts.add_settings(contexts, &access.cohorts, meter);
        parts.add_nodes(contexts, &extent.nodes);
        let (potential, rules) = if compares_access {
            (PotentialDiff::of(&sides, meter), RuleDiff::of(inputs, meter))
        } else {
            (PotentialDiff::default(), RuleDiff::default())
        };
        Self {
            inputs: inputs.map(NetmapInput::clone),
            access,
            potential,
            rules,
            hosts,
            nodes: nodes::compare(&sides, &extent.nodes),
            parts,
            has_magic_dns: inputs.map(|input| DnsSettings::of(&config.dns, &input.state).magic_dns),
            is_incomplete: meter.is_exceeded(),
            now: contexts[0].now,
        }
    }

    /// Returns the effects that a caller may read, in a form of limited size.
    pub fn effects(&self, caller: &Authority) -> Effects {
        View::new(self, caller).effects()
    }

    /// Returns all access that exists only after the change.
    pub fn gained(&self) -> impl Iterator<Item = Flow> {
        self.access.flows(Direction::Gained)
    }

    /// Returns all access that exists only before the change.
    pub fn lost(&self) -> impl Iterator<Item = Flow> {
        self.access.flows(Direction::Lost)
    }

    /// Returns the gained and the lost access, by the rules that give it. SSH rules also count for
    /// nodes that do not run Tailscale SSH.
    pub fn cited(&self) -> [AccessList; 2] {
        let [before, after] = &self.inputs;
        let gained = self.gained().chain(self.access.flows(Direction::DormantGained));
        let lost = self.lost().chain(self.access.flows(Direction::DormantLost));
        [after.engine.cite(gained), before.engine.cite(lost)]
            .map(|list| AccessList { complete: list.complete && !self.is_incomplete, ..list })
    }

    /// Returns each part of a netmap that changes, with its nodes. These exist in both states.
    pub fn netmap_parts(&self) -> impl Iterator<Item = (String, &BTreeSet<NodeId>)> {
        self.parts.0.iter().map(|(part, nodes)| (part.to_string(), nodes))
    }

    fn was_expired(&self, id: NodeId) -> bool {
        self.inputs[0].state.node(id).is_some_and(|node| node.is_expired(self.now))
    }

    fn changes_groups(&self) -> bool {
        let [old, new] = self.inputs.each_ref().map(|input| {
            let groups = input.engine.document().names.groups.iter();
            groups
                .flat_map(|(name, members)| members.iter().map(move |member| (name, &member.text)))
        });
        old.ne(new)
    }

    fn changes_policy(&self) -> bool {
        let [old, new] = self.inputs.each_ref().map(|input| Some(&input.state.policy()?.text));
        old != new
    }
}
