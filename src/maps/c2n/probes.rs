//! Task of the leader that probes the routers of subnets with several routers, and the hosts of
//! services with several hosts.

use std::collections::BTreeSet;
use std::pin::pin;
use std::sync::Arc;

use futures::future::join_all;
use hydrascale_cluster::Cluster;
use hydrascale_config::ProbeConfig;
use hydrascale_proto::state::v1::SetRouterHealth;
use hydrascale_proto::state::v1::command::Op;
use hydrascale_runtime::timers::ticks;
use hydrascale_state::Node;
use hydrascale_types::NodeId;
use tokio::time::timeout;

use super::exchange::{AskError, C2n, ECHO};

/// Task that probes subnet routers.
pub struct Prober {
    /// Cluster that stores the results.
    pub cluster: Cluster,
    /// Transport of the probes.
    pub c2n: Arc<C2n>,
    /// Interval and timeout of the probes.
    pub config: ProbeConfig,
}

impl Prober {
    /// Probes at the configured interval while this replica leads.
    pub async fn run(self) {
        self.cluster.while_leading("probes", || self.run_rounds()).await;
    }

    async fn run_rounds(&self) {
        let mut ticks = ticks(self.config.interval);
        loop {
            ticks.tick().await;
            self.round().await;
        }
    }

    /// Probes once and proposes the changes. The next round makes up for a failed proposal.
    pub async fn round(&self) {
        let term = self.cluster.status().term;
        let changes = self.changes().await;
        // After an election the results may be older than the results of the new leader.
        if changes == SetRouterHealth::default() || self.cluster.status().term != term {
            return;
        }
        let SetRouterHealth { failing, healthy } = changes.clone();
        match self.cluster.propose(Op::SetRouterHealth(changes)).await {
            Ok(_) => {
                tracing::info!(?failing, ?healthy, "health of routers or service hosts changed")
            }
            Err(error) => tracing::debug!(%error, "health of subnet routers not stored"),
        }
    }

    async fn changes(&self) -> SetRouterHealth {
        let state = self.cluster.state();
        let mut probed = state.redundant_routers();
        probed.retain(|id| self.config.enabled && state.is_online(*id));
        let failing: BTreeSet<NodeId> = state.failing_routers().collect();
        let mut changes = SetRouterHealth {
            failing: Vec::new(),
            healthy: failing.difference(&probed).map(|id| id.0).collect(),
        };
        let nodes: Vec<_> = probed.iter().filter_map(|id| state.node(*id)).collect();
        let results = join_all(nodes.iter().map(|node| self.probe(node))).await;
        for (node, result) in nodes.iter().zip(results) {
            match (result, failing.contains(&node.id)) {
                (Ok(()), true) => changes.healthy.push(node.id.0),
                (Err(AskError::Silent(_)), false) => changes.failing.push(node.id.0),
                _ => {}
            }
        }
        changes
    }

    /// Sends a request, and another one after half of the timeout; either may be answered.
    async fn probe(&self, node: &Node) -> Result<(), AskError> {
        let half = self.config.timeout / 2;
        let mut first = pin!(self.c2n.ask(node, ECHO, self.config.timeout));
        if let Ok(result) = timeout(half, &mut first).await {
            return result.map(drop);
        }
        match tokio::join!(first, self.c2n.ask(node, ECHO, half)) {
            (Err(AskError::Silent(_)), second) => second.map(drop),
            (first, _) => first.map(drop),
        }
    }
}
