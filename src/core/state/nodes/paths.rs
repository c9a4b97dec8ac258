//! Paths to nodes that the nodes have reported, but that the cluster cannot commit: home relay,
//! endpoints and disco key. A replica without a leader passes them on to its own clients. They decide
//! how a packet reaches a node, and never whether it may.

use hydrascale_proto::state::v1::UpdateNode;
use hydrascale_types::{NodeId, Timestamp};

use crate::apply::txn::{ApplyContext, Txn};
use crate::{Change, Node, NodeChange, State};

impl State {
    /// Returns this state with the paths in `reports`, and without their other content. The result is
    /// only for netmaps.
    #[must_use]
    pub fn with_paths(&self, reports: &[UpdateNode]) -> Self {
        let ctx = ApplyContext { index: 0, now: Timestamp::from_unix_ms(i64::MAX), level: 0 };
        let mut txn = Txn::new(self.clone(), &ctx);
        for report in reports {
            let Ok(node) = txn.existing_node(NodeId(report.node_id)) else {
                continue;
            };
            let mut reported = node.clone();
            if txn.read_report(&mut reported, report).is_ok() {
                txn.put_node(Node {
                    disco_key: reported.disco_key,
                    endpoints: reported.endpoints,
                    home_derp: reported.home_derp,
                    ..node
                });
            }
        }
        txn.state.into_inner()
    }

    /// Returns true if one of these nodes has a home relay or a disco key in `before`, and none in
    /// this state. Only a full netmap can say so: in a `tailcfg.PeerChange`, none means no change.
    pub fn withdraws_paths(&self, before: &Self, nodes: &[NodeId]) -> bool {
        let pair = |id: &NodeId| before.node(*id).zip(self.node(*id));
        nodes.iter().filter_map(pair).any(|(old, new)| {
            (old.home_derp.is_some() && new.home_derp.is_none())
                || (old.disco_key.is_some() && new.disco_key.is_none())
        })
    }

    /// Adds the differences of these nodes between `before` and this state to `change`.
    pub fn add_changes(&self, before: &Self, nodes: &[NodeId], change: &mut Change) {
        for id in nodes {
            if let (Some(old), Some(new)) = (before.node(*id), self.node(*id))
                && old != new
            {
                change.node(*id, NodeChange::between(old, new));
            }
        }
        // The region of a relay that no longer runs is in the map while it is a node's home.
        change.derp_map |= before.derp_map() != self.derp_map();
    }
}
