//! Queries for the owner of a node: what the node can connect to, and the postures that it fails.

use std::collections::{BTreeMap, BTreeSet};

use hydrascale_types::{Meter, NodeId, UserId};

use super::Engine;
use crate::cost_limits::strings_bytes;
use crate::explain::FailedPosture;
use crate::node_table::policy_node::PolicyNode;
use crate::plan::term::Term;
use crate::plan::{Rule, Target};
use crate::posture::{Posture, PostureAlert};
use crate::selector::Selector;
use crate::selector::owner::Owner;
use crate::sets::node_set::NodeSet;

/// Maximum number of failed postures of one node. A response lists them for all nodes of a user.
const FAILED_POSTURES_MAX: usize = 8;

/// Maximum size of the posture conditions that are tested for all nodes of a user.
const TESTED_BYTES_MAX: u64 = 32 << 20;

/// Postures because of which rules for the owner of a node do not apply to it.
#[derive(Debug)]
pub struct FailedPostures {
    /// The first of them, by name.
    pub shown: Vec<FailedPosture>,
    /// True if a limit left postures untested.
    pub is_partial: bool,
}

impl Engine {
    /// Returns the peers on which a rule opens a port for one of the sources, apart from rules with
    /// `autogroup:self`. A peer that can only connect to the sources is not among them.
    pub fn destinations(&self, sources: impl Iterator<Item = NodeId>) -> Vec<NodeId> {
        let indexes = NodeSet::of(sources.filter_map(|id| self.table.index(id)));
        let is_source = Vec::from_iter(
            self.plan
                .sources
                .iter()
                .map(|source| self.terms.matched_nodes(&source.terms).intersects(&indexes)),
        );
        let peers = self.viewers_at(&indexes);
        let mut found = NodeSet::default();
        for rule in &self.plan.rules {
            if let Rule::Ports { source, targets, .. } = rule
                && is_source.get(*source) == Some(&true)
            {
                for target in targets {
                    match target {
                        Target::Any => found.add(&peers.without(&self.table.guests)),
                        Target::Term(term) => found.add(&self.terms.matched_nodes(&[*term])),
                    }
                }
            }
        }
        self.table.nodes_at(&found.intersection(&peers)).map(|node| node.id).collect()
    }

    /// Returns the failed postures of each node of a user.
    pub fn failed_postures(&self, user: UserId) -> BTreeMap<NodeId, FailedPostures> {
        let lists = self
            .table
            .users
            .user(user)
            .map(|user| self.posture_lists(Owner::User(user)))
            .unwrap_or_default();
        let meter = Meter::new("tested_bytes", TESTED_BYTES_MAX);
        let nodes = self.table.owned(user).iter().filter_map(|index| self.table.node(*index));
        nodes.map(|node| (node.id, self.test_postures(node, &lists, &meter))).collect()
    }

    /// Returns the messages of the postures that keep a node from some of its access.
    pub fn posture_alerts(&self, id: NodeId) -> Vec<&PostureAlert> {
        let postures = &self.document.names.postures;
        let node = self.table.index(id).and_then(|index| self.table.node(index));
        let Some(node) = node.filter(|_| self.has_posture_alerts()) else { return Vec::new() };
        let fails = |posture: &Posture| !node.meets(std::slice::from_ref(posture), None);
        if !postures.values().any(|posture| posture.alert.is_some() && fails(posture)) {
            return Vec::new();
        }
        let owner = Owner::of(node.owner.and_then(|id| self.table.users.user(id)), &node.tags);
        let failed = self
            .posture_lists(owner)
            .into_iter()
            .filter(|list| list.iter().filter_map(|name| postures.get(name)).all(fails));
        let names = BTreeSet::from_iter(failed.flatten());
        let alerts = names.into_iter().filter_map(|name| postures.get(name)?.alert.as_ref());
        alerts.filter(|alert| alert.is_shown_on_device).take(FAILED_POSTURES_MAX).collect()
    }

    /// Returns true if a posture has a message for the users of failing devices.
    pub fn has_posture_alerts(&self) -> bool {
        self.document.names.has_posture_alerts
    }

    /// Returns the lists of postures in the rules for an owner.
    fn posture_lists(&self, owner: Owner<'_>) -> BTreeSet<&[String]> {
        let (names, users) = (&self.document.names, &self.table.users);
        let lists = self.plan.terms.iter().filter_map(|term| {
            let Term::Named(selector, postures) = term else {
                return None;
            };

            let applies = !postures.is_empty()
                && (*selector == Selector::Any && !owner.is_guest()
                    || owner.matches_now(selector, names, users));
            applies.then_some(postures.as_slice())
        });
        lists.collect()
    }

    fn test_postures(
        &self,
        node: &PolicyNode,
        lists: &BTreeSet<&[String]>,
        meter: &Meter,
    ) -> FailedPostures {
        let names = &self.document.names;
        let mut by_name = BTreeMap::new();
        let mut untested = lists.iter().copied();
        while by_name.len() < FAILED_POSTURES_MAX
            && !meter.is_exceeded()
            && let Some(list) = untested.next()
        {
            let postures = list.iter().filter_map(|name| names.postures.get(name));
            let conditions = postures.flat_map(|posture| &posture.conditions);
            meter.add(
                strings_bytes(list) + strings_bytes(conditions.map(|condition| &condition.text)),
            );
            let failed = FailedPosture::nearest(list, names, node)
                .filter(|posture| !posture.conditions.is_empty());
            by_name.extend(failed.map(|posture| (posture.name.clone(), posture)));
        }
        FailedPostures {
            shown: by_name.into_values().collect(),
            is_partial: untested.next().is_some(),
        }
    }
}
