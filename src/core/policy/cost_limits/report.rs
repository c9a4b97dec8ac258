//! Warnings about a policy in force that exceeds a cost limit.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use hydrascale_types::NodeId;

use super::admission::Usage;
use super::allowance::{Allowance, Demand};
use super::{Excess, RULE_BYTES, RuleId};
use crate::engine::Engine;
use crate::{filter, login};

/// Maximum number of netmaps that are measured exactly; each can take a second.
const MEASURED_MAX: usize = 3;

/// Maximum number of rules, terms and nodes that the search for large netmaps reads.
const SEARCH_STEPS_MAX: u64 = 20_000_000;

/// Maximum number of rules that a warning lists.
const LISTED_MAX: usize = 5;

/// Function that lists the demands of the node at an index.
type Demands = fn(&Engine, usize) -> Vec<Demand>;

/// The parts of a netmap that have a cost limit each.
const PARTS: [Demands; 2] = [filter::demands, login::demands];

/// A packet filter or SSH policy from which rules or sources are left out.
pub(super) struct ReducedNetmap {
    pub(super) node: NodeId,
    /// Upper bound of the complete size, in bytes.
    pub(super) load: u64,
    pub(super) excess: Excess,
    effect: String,
}

impl Engine {
    /// Returns a warning if the policy exceeds a limit for new policies.
    pub fn cost_warning(&self) -> Option<String> {
        let services = Vec::from_iter(self.services().map(|hosted| &*hosted.service));
        let warning = Usage::of(self.document(), &services).warning(self.document());
        warning.map(|warning| warning.to_string())
    }

    /// Returns warnings about rules and sources that are left out, for the largest netmaps. It can
    /// take seconds if there are any.
    pub fn omissions(&self) -> Vec<String> {
        let omitted = &self.plan.omitted;
        let everywhere = omitted.excess.iter().map(|excess| {
            let effect = format!("all netmaps leave out {}", listed(&omitted.rules));
            excess.message(self.document(), &effect)
        });
        let of_nodes = self
            .reduced_netmaps()
            .map(|reduced| reduced.excess.message(self.document(), &reduced.effect));
        everywhere.chain(of_nodes).map(|warning| warning.to_string()).collect()
    }

    /// Returns true if the packet filter of a node lacks rules or sources. Which ones depends on
    /// all nodes, and [`crate::Difference`] does not track that.
    pub fn trims_filter(&self, node: NodeId) -> bool {
        self.trims(node, filter::demands)
    }

    /// Like [`Self::trims_filter`], for the SSH policy.
    pub fn trims_ssh_policy(&self, node: NodeId) -> bool {
        self.trims(node, login::demands)
    }

    /// Returns an upper bound of the size of a node's complete packet filter, without building it.
    pub fn filter_bytes_max(&self, node: NodeId) -> usize {
        self.bytes_max(node, filter::demands)
    }

    /// Like [`Self::filter_bytes_max`], for the SSH policy.
    pub fn ssh_policy_bytes_max(&self, node: NodeId) -> usize {
        self.bytes_max(node, login::demands)
    }

    fn bytes_max(&self, node: NodeId, demands: Demands) -> usize {
        let load = self
            .table
            .index(node)
            .map_or(0, |index| Allowance::load(self, index, &demands(self, index)).0);
        usize::try_from(load).unwrap_or(usize::MAX)
    }

    fn trims(&self, node: NodeId, demands: Demands) -> bool {
        self.table
            .index(node)
            .is_some_and(|index| Allowance::of(self, index, &demands(self, index)).excess.is_some())
    }

    /// Returns the largest of the netmaps that exceed a hard limit, the largest first.
    pub(super) fn reduced_netmaps(&self) -> impl Iterator<Item = ReducedNetmap> {
        let largest = self.overloads().into_iter().take(MEASURED_MAX);
        largest.filter_map(move |(load, index, demands)| {
            let Allowance { excess, omitted, share, .. } =
                Allowance::of(self, index, &demands(self, index));
            let node = self.table.node(index)?.id;
            let rules = (!omitted.is_empty()).then(|| listed(&omitted));
            let sources = share.map(|share| {
                let tagged = share
                    .tagged_max
                    .map(|max| format!(", and all but the {max} oldest tagged nodes"));
                format!(
                    "sources beyond {} nodes and routes of each user or tag{}",
                    share.size,
                    tagged.unwrap_or_default()
                )
            });
            let missing = Vec::from_iter(rules.into_iter().chain(sources)).join(", and ");
            let effect = format!("the netmap of node {node} leaves out {missing}");
            Some(ReducedNetmap { node, load, excess: excess?, effect })
        })
    }

    /// Returns the loads and indexes of nodes that may exceed a hard limit, the largest load first.
    fn overloads(&self) -> Vec<(u64, usize, Demands)> {
        let plan = &self.plan;
        let mut steps = 0;
        let mut found = Vec::new();
        for index in self.representatives() {
            steps += (plan.rules.len() + plan.login_rules.len() + plan.terms.len()) as u64;
            for part in PARTS {
                let (load, fits) = Allowance::load(self, index, &part(self, index));
                steps += load / RULE_BYTES as u64;
                found.extend((!fits).then_some((load, index, part)));
            }
            if steps > SEARCH_STEPS_MAX {
                break;
            }
        }
        found.sort_by_key(|(load, ..)| Reverse(*load));
        found
    }

    /// Returns a node of each class, of each destination of SSH rules, and of the largest owner.
    fn representatives(&self) -> BTreeSet<usize> {
        let mut classes = BTreeSet::new();
        let indexes = self.table.iter().map(|(index, _)| index);
        let mut found = BTreeSet::from_iter(
            indexes.filter(|index| classes.insert(self.classes.number(*index))),
        );
        let servers = self.plan.login_rules.iter().flat_map(|rule| self.terms.each(&rule.dst));
        found.extend(servers.filter_map(|term| term.scope.nodes.iter().next()));
        let owned = self.table.iter().filter_map(|(_, node)| Some(self.table.owned(node.owner?)));
        found
            .extend(owned.max_by_key(|nodes| nodes.len()).and_then(|nodes| nodes.first().copied()));
        found
    }
}

fn listed(rules: &BTreeSet<RuleId>) -> String {
    let names = Vec::from_iter(rules.iter().take(LISTED_MAX).map(RuleId::to_string)).join(", ");
    match rules.len().saturating_sub(LISTED_MAX) {
        0 => names,
        more => format!("{names} and {more} more rules"),
    }
}
