//! Nodes for which any result may differ between two engines.

use std::collections::BTreeSet;
use std::sync::Arc;

use hydrascale_types::NodeId;

use super::Difference;
use super::affected::AffectedNodes;
use super::comparison::EngineComparison;
use crate::engine::Engine;
use crate::sets::node_set::NodeSet;

impl Difference {
    /// Returns the nodes for which any result may differ, in ID order: their peers, the routes and
    /// attributes of these, or their own results. `None` if the engines number their nodes differently.
    pub fn audience(&self, before: &Engine, after: &Engine) -> Option<Vec<NodeId>> {
        let mut nodes = self.changed_nodes.clone()?;
        nodes.add(&before.classes.differing(&after.classes, |old, new| old.peers != new.peers));
        let results =
            [&self.self_peers, &self.routes, &self.filters, &self.ssh_policies, &self.attributes];
        for affected in results {
            match affected {
                AffectedNodes::All => nodes.add(&after.table.all()),
                AffectedNodes::Indexes(indexes) => nodes.add(indexes),
            }
        }
        // A node beyond the end of the later table no longer exists.
        let ids = after.table.ids();
        let mut audience = Vec::from_iter(nodes.iter().filter_map(|index| ids.get(index).copied()));
        audience.extend(&self.changed_for_peers);
        let has_same_funnel =
            before.funnel == after.funnel && Arc::ptr_eq(before.document(), after.document());
        for engine in [before, after] {
            audience.extend(engine.viewers(&self.changed_for_peers));
            if !has_same_funnel {
                audience.extend(engine.ingresses().chain(engine.funnel_requests()));
            }
        }
        audience.sort();
        audience.dedup();
        Some(audience)
    }
}

impl EngineComparison<'_> {
    /// Returns the nodes that may get other peers from `autogroup:self`.
    pub(super) fn self_peers(&self) -> NodeSet {
        if self.has_same_matches() {
            return NodeSet::default();
        }
        let [old, new] = self.engines().map(|engine| {
            let plan = &engine.plan;
            let sources = plan.self_sources.iter().filter_map(|source| plan.sources.get(*source));
            let terms = BTreeSet::from_iter(sources.flat_map(|source| &source.terms).copied());
            engine.terms.matched_nodes(&Vec::from_iter(terms))
        });
        if old.is_empty() && new.is_empty() {
            return NodeSet::default();
        }
        let mut changed = self.changed_nodes.clone();
        changed.add_difference(&old, &new);
        self.owned_with(&changed)
    }
}
