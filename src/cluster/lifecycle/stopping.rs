//! Graceful stop of a replica: nodes leave its relay while the relay still works.

use std::time::Duration;

use hydrascale_proto::state::v1 as pb;
use hydrascale_proto::state::v1::command::Op;
use hydrascale_state::State;
use hydrascale_tailnets::Tailnets;
use hydrascale_types::{RegionId, ReplicaId};
use tokio::sync::broadcast::error::RecvError;
use tokio::time::timeout;

use crate::handle::Cluster;

/// Number of regions that a client measures regularly, beside its home
/// (`netcheck.numIncrementalRegions`). It measures the others every five minutes.
const MEASURED_REGIONS: usize = 3;

impl Cluster {
    /// Announces that this replica is stopping, so that nodes choose another home relay, and waits
    /// until no online node uses this one: at most `grace_period`, and not at all if no other
    /// replica accepts clients.
    pub async fn move_home_nodes(&self, grace_period: Duration) {
        let me = self.replica_id();
        if self.has_other_serving_replica(me) {
            // Nodes that remain after the timeout have no other relay or do not react.
            let _ = timeout(grace_period, self.announce_stop_and_wait(me)).await;
        }
    }

    /// Returns true if nodes should keep this replica's region as their home during a restart, and
    /// use a stand-in. Among many regions, a client that has left one does not notice its return.
    pub fn keeps_home_nodes(&self) -> bool {
        let state = self.state();
        state.replicas_with_own_relay().iter().any(|replica| replica.id == self.replica_id())
            && state.derp_map().regions.is_some_and(|regions| regions.len() > MEASURED_REGIONS)
    }

    /// Returns the number of online nodes that use this replica's relay as their home relay.
    pub fn home_node_count(&self) -> usize {
        let state = self.state();
        let me = state.replica(self.replica_id());
        let region = me.and_then(|me| me.region_id);
        region.map_or(0, |region| count_home_nodes(&self.tailnets(), region))
    }

    async fn announce_stop_and_wait(&self, me: ReplicaId) {
        let mut changes = self.subscribe();
        let mut additional = self.subscribe_additional();
        let op = Op::ReplicaStopping(pb::ReplicaStopping {
            replica_id: me.0,
            incarnation: self.incarnation(),
        });
        if let Err(error) = self.propose(op).await {
            tracing::debug!(%error, "stop announcement not committed");
            return;
        }
        while self.home_node_count() > 0 && self.has_other_serving_replica(me) {
            let received = tokio::select! {
                received = changes.recv() => received,
                received = additional.recv() => received,
            };
            match received {
                Ok(_) | Err(RecvError::Lagged(_)) => {}
                Err(RecvError::Closed) => return,
            }
        }
    }

    /// Returns true if this replica has announced that it is stopping.
    pub fn is_stopping(&self) -> bool {
        let state = self.state();
        let me = state.replica(self.replica_id());
        me.is_some_and(|me| me.stopping && me.incarnation == self.incarnation())
    }
}

/// Returns the number of online nodes with this home region.
pub(crate) fn count_home_nodes(tailnets: &Tailnets, region: RegionId) -> usize {
    let count =
        |state: &State| state.nodes_by_home(region).filter(|node| state.is_online(node.id)).count();
    tailnets.iter().map(|state| count(state)).sum()
}

#[cfg(test)]
mod tests {

    use super::*;
    use crate::testing::{Start as _, Tailnet};

    fn up(replica_id: u64) -> Op {
        Op::ReplicaUp(pb::ReplicaUp {
            replica_id,
            incarnation: 1,
            level_min: 1,
            level_max: 1,
            ..pb::ReplicaUp::default()
        })
    }

    #[tokio::test(start_paused = true)]
    async fn a_replica_announces_its_stop_only_if_another_one_accepts_clients() {
        let (cluster, _log) = Tailnet::builder().start().await;
        cluster.ok(up(cluster.replica_id().0)).await;
        cluster.move_home_nodes(Duration::from_secs(8)).await;
        assert!(!cluster.is_stopping());
        cluster.ok(up(2)).await;
        cluster.move_home_nodes(Duration::from_secs(8)).await;
        assert!(cluster.is_stopping());
    }
}
