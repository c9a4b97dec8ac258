//! Queries for the owner of a node: what the node can connect to, and the postures that it fails.

use std::collections::{BTreeMap, BTreeSet};

use hydrascale_types::NodeId;

use super::Engine;
use crate::explain::FailedPosture;
use crate::plan::term::Term;
use crate::plan::{Rule, Target};
use crate::selector::Selector;
use crate::selector::owner::Owner;
use crate::sets::node_set::NodeSet;

/// Maximum number of failed postures of one node. A response lists them for all nodes of a user.
const FAILED_POSTURES_MAX: usize = 8;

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
                        Target::Any => found.add(&peers),
                        Target::Term(term) => found.add(&self.terms.matched_nodes(&[*term])),
                    }
                }
            }
        }
        self.table.nodes_at(&found.intersection(&peers)).map(|node| node.id).collect()
    }

    /// Returns the first postures because of which rules for the owner of a node do not apply to it.
    pub fn failed_postures(&self, id: NodeId) -> Vec<FailedPosture> {
        let node = self.table.index(id).and_then(|index| self.table.node(index));
        let names = &self.document.names;
        let users = &self.table.users;
        let mut tested = BTreeSet::new();
        let failed = self.plan.terms.iter().filter_map(|term| {
            let (Term::Named(selector, postures), Some(node)) = (term, node) else {
                return None;
            };
            let owner = Owner::User(users.user(node.owner?)?);
            let is_meant = !postures.is_empty()
                && (*selector == Selector::Any || owner.matches_now(selector, names, users));
            if !is_meant || !tested.insert(postures) {
                return None;
            }
            FailedPosture::nearest(postures, names, node)
                .filter(|posture| !posture.conditions.is_empty())
        });
        let listed = failed.take(FAILED_POSTURES_MAX);
        let by_name = BTreeMap::from_iter(listed.map(|posture| (posture.name.clone(), posture)));
        by_name.into_values().collect()
    }
}
