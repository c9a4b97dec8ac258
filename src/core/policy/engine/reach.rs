//! Queries for the owner of a node: what the node can connect to, and the postures that it fails.

use std::collections::BTreeMap;

use hydrascale_types::NodeId;

use super::Engine;
use crate::explain::FailedPosture;
use crate::plan::term::Term;
use crate::plan::{Rule, Target};
use crate::selector::Selector;
use crate::selector::owner::Owner;
use crate::sets::node_set::NodeSet;

impl Engine {
    /// Returns the peers of a node on which a rule opens a port for it. A peer that can only connect
    /// to the node is not among them.
    pub fn destinations(&self, source: NodeId) -> Vec<NodeId> {
        let Some(index) = self.table.index(source) else {
            return Vec::new();
        };
        let is_source = |number: &usize| {
            let source = self.plan.sources.get(*number);
            source.is_some_and(|source| self.terms.any_match(&source.terms, index))
        };
        let peers = self.peers_at(index);
        let mut found = NodeSet::default();
        for rule in &self.plan.rules {
            match rule {
                Rule::Ports { source, targets, .. } if is_source(source) => {
                    for target in targets {
                        match target {
                            Target::Any => found.add(&peers),
                            Target::Term(term) => found.add(&self.terms.matched_nodes(&[*term])),
                        }
                    }
                }
                Rule::SelfPorts { source, .. } if is_source(source) => {
                    found.add(&NodeSet::of(self.owned_with(index).iter().copied()));
                }
                Rule::Ports { .. }
                | Rule::SelfPorts { .. }
                | Rule::Caps { .. }
                | Rule::SelfCaps { .. }
                | Rule::SelfCompanion { .. }
                | Rule::Via { .. } => {}
            }
        }
        found.remove(index);
        let found = found.intersection(&peers);
        self.table.nodes_at(&found).map(|node| node.id).collect()
    }

    /// Returns the postures because of which rules for the owner of a node do not apply to it.
    pub fn failed_postures(&self, id: NodeId) -> Vec<FailedPosture> {
        let node = self.table.index(id).and_then(|index| self.table.node(index));
        let names = &self.document.names;
        let users = &self.table.users;
        let failed = self.plan.terms.iter().filter_map(|term| {
            let (Term::Named(selector, postures), Some(node)) = (term, node) else {
                return None;
            };
            let owner = Owner::User(users.user(node.owner?)?);
            let is_meant = *selector == Selector::Any || owner.matches_now(selector, names, users);
            let nearest = FailedPosture::nearest(postures, names, node);
            nearest.filter(|posture| is_meant && !posture.conditions.is_empty())
        });
        let by_name = BTreeMap::from_iter(failed.map(|posture| (posture.name.clone(), posture)));
        by_name.into_values().collect()
    }
}
