//! States for netmaps, which contain reports that are not committed yet.

use std::sync::Arc;

use hydrascale_types::{NodeId, Timestamp};

use crate::apply::txn::Txn;
use crate::{Change, NodeChange, PathReport, Paths, State};

impl State {
    /// Returns this state with the reports that apply to nodes with access. The result is only for
    /// netmaps.
    #[must_use]
    pub fn with_paths(&self, reports: &[Arc<PathReport>], now: Timestamp) -> Self {
        let mut txn = Txn::outside_log(self.clone(), Timestamp::from_unix_ms(i64::MAX));
        for report in reports {
            if let Some(node) = report.target(&txn.state)
                && node.has_access(self.effective_now(now))
                && report.paths.changes(&Paths::of(node))
            {
                txn.put_node(report.applied_to(node));
            }
        }
        txn.state.into_inner()
    }

    /// Makes `change` list exactly the paths of these nodes that differ between `before` and this
    /// state.
    pub fn compare_paths(&self, before: &Self, nodes: &[NodeId], change: &mut Change) {
        for (old, new) in nodes.iter().filter_map(|id| before.node(*id).zip(self.node(*id))) {
            let paths = NodeChange {
                // A patch cannot remove a home relay.
                full: old.home_derp.is_some() && new.home_derp.is_none(),
                endpoints: old.endpoints != new.endpoints,
                disco_key: old.disco_key != new.disco_key,
                home_derp: old.home_derp != new.home_derp
                    || before.services.region_of(old) != self.services.region_of(new),
                ..NodeChange::default()
            };
            change.remove_paths(new.id);
            change.node(new.id, paths);
        }
        // The region of a relay that no longer runs is in the map while it is a node's home.
        change.derp_map |= before.derp_map() != self.derp_map();
    }
}

impl Change {
    /// Removes the paths of a node from this change.
    pub fn remove_paths(&mut self, id: NodeId) {
        if let Some(node) = self.nodes.remove(&id) {
            self.node(
                id,
                NodeChange { endpoints: false, home_derp: false, disco_key: false, ..node },
            );
        }
    }
}
