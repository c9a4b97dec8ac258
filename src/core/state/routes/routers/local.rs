//! Health of routers as a replica without a quorum observes it. It changes which approved router the
//! clients of that replica use, and is never stored.

use std::collections::{BTreeMap, BTreeSet};

use hydrascale_proto::state::v1::RouterRow;
use hydrascale_types::{NodeId, ReplicaId, Timestamp};

use crate::apply::txn::Txn;
use crate::{Change, MapStream, MapStreamNo, NodeChange, Processes, State};

/// Results of the probes of one replica.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LocalHealth {
    /// Replica that has sent the probes.
    pub replica: ReplicaId,
    /// Routers that are not listed keep their committed health.
    pub routers: BTreeMap<NodeId, RouterVerdict>,
}

/// Result of the probes of one router.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RouterVerdict {
    /// It has answered.
    Answering,
    /// It does not answer, but another router does. It may only have moved to another replica, so it
    /// stays online, and keeps the routes that no other router can take.
    Unreachable,
    /// It has answered again since this time. It takes no routes from an answering router.
    Returned(Timestamp),
}

impl State {
    /// Returns the routers of each subnet that has several.
    pub fn router_groups(&self) -> BTreeSet<Vec<NodeId>> {
        let groups =
            self.subnets().into_iter().map(|prefix| Vec::from_iter(self.routers_of(prefix)));
        groups.filter(|routers| routers.len() > 1).collect()
    }

    /// Returns this state with the primaries that follow from `health`. The result is only for netmaps.
    #[must_use]
    pub fn with_local_health(&self, health: &LocalHealth) -> Self {
        let mut txn = Txn::outside_log(self.clone(), Timestamp::default());
        let mut subnets = BTreeSet::new();
        for (id, verdict) in &health.routers {
            let Some(node) = self.node(*id) else {
                continue;
            };
            subnets.extend(node.subnets());
            let failing = *verdict == RouterVerdict::Unreachable;
            let mut row = RouterRow {
                failing,
                priority: node.router_priority().into(),
                ..self.router_row(*id)
            };
            if let RouterVerdict::Returned(at) = verdict {
                row.has_failed = true;
                row.returned_at_ms = at.unix_ms();
            } else if !self.is_online(*id) {
                // It has started after all routers that the log shows as online.
                row.returned_at_ms = i64::MAX;
            }
            txn.put(row);
            if !failing && !self.is_online(*id) {
                txn.put(unrecorded_stream(*id, health.replica));
            }
        }
        txn.elect(subnets, self);
        txn.state.into_inner()
    }

    /// Adds the routers of `health` to `change` whose rank or presence differs from `before`.
    pub fn add_health_changes(&self, before: &Self, health: &LocalHealth, change: &mut Change) {
        for id in health.routers.keys().copied().filter(|id| self.node(*id).is_some()) {
            let routes = before.router_rank(id) != self.router_rank(id);
            let online = before.is_online(id) != self.is_online(id);
            change.node(id, NodeChange { routes, online, ..NodeChange::default() });
        }
    }
}

fn unrecorded_stream(node_id: NodeId, replica: ReplicaId) -> MapStream {
    MapStream {
        node_id,
        no: MapStreamNo::default(),
        replica,
        incarnation: 0,
        opened_at: Timestamp::default(),
        closed_at: None,
        processes: Processes::default(),
    }
}
