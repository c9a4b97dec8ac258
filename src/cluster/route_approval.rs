//! Route approval task of the leader: approves advertised routes that the policy in force approves
//! automatically (`autoApprovers`), and withdraws the routes that app connectors have learned for
//! applications which they no longer serve.
//!
//! It compares states and not events: it proposes the approval of every advertised route that the
//! policy approves and that is not approved yet, whatever happened before. If the state refuses a
//! proposal because of a concurrent change, that change triggers a new comparison.

use std::collections::BTreeSet;
use std::time::Duration;

use futures::future::join_all;
use hydrascale_policy::Permissions;
use hydrascale_proto::state::v1 as pb;
use hydrascale_proto::state::v1::command::Op;
use hydrascale_runtime::timers::ticks;
use hydrascale_state::{AUDIT_WITHDRAWAL_ACTION, Node, NodeChange, State};
use hydrascale_types::NodeId;
use tokio::sync::broadcast::error::RecvError;
use tokio::task::JoinSet;

use super::error::ProposeError;
use super::handle::Cluster;
use super::view::AppliedChange;
use crate::audit::event::AuditEvent;

/// Interval at which failed proposals are retried.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// Maximum number of proposals in flight: a small part of the queue, so that a new policy for
/// thousands of subnet routers leaves room for other proposals. The rest follows as these complete.
const IN_FLIGHT_MAX: usize = 256;

/// Starts the route approval task; it acts only while this replica leads.
pub fn spawn_route_approval(cluster: Cluster, tasks: &mut JoinSet<()>) {
    let cpu = cluster.cpu().clone();
    tasks.spawn(cpu.run(async move {
        cluster.while_leading("route_approval", || RouteApprover::new(cluster.clone()).run()).await;
    }));
}

struct RouteApprover {
    cluster: Cluster,
    /// Automatic approvals of the policy; `None` if the policy, the settings or the users have
    /// changed since it was read.
    permissions: Option<Permissions>,
    /// Nodes to check.
    due: BTreeSet<NodeId>,
}

impl RouteApprover {
    const fn new(cluster: Cluster) -> Self {
        Self { cluster, permissions: None, due: BTreeSet::new() }
    }

    async fn run(mut self) {
        let mut changes = self.cluster.subscribe();
        let mut ticks = ticks(CHECK_INTERVAL);
        loop {
            tokio::select! {
                received = changes.recv() => match received {
                    Ok(applied) => self.add_due(&applied.change),
                    Err(RecvError::Lagged(_)) => self.permissions = None,
                    Err(RecvError::Closed) => return,
                },
                _ = ticks.tick() => {}
            }
            // Nodes that register in a burst are handled together.
            if changes.is_empty() {
                self.approve().await;
            }
        }
    }

    /// Records the nodes to check. Without `permissions` all nodes are checked.
    fn add_due(&mut self, change: &AppliedChange) {
        match change {
            AppliedChange::Reset => self.permissions = None,
            AppliedChange::Change(change)
                if change.policy || change.settings || !change.users.is_empty() =>
            {
                self.permissions = None
            }
            AppliedChange::Change(change) if self.permissions.is_some() => {
                let nodes = change.nodes.iter();
                let concerned = nodes.filter(|(_, change)| concerns(change));
                self.due.extend(concerned.map(|(id, _)| *id));
            }
            AppliedChange::Change(_) => {}
        }
    }

    /// Approves the routes of all due nodes; nodes whose proposal failed remain due.
    async fn approve(&mut self) {
        if self.permissions.is_none() {
            let state = self.cluster.state();
            self.due = state.nodes_offering_routes().map(|node| node.id).collect();
            self.permissions = Some(automatic_approvals(&self.cluster, &state).await);
        }
        loop {
            let proposals = self.next_proposals().await;
            if proposals.is_empty() {
                return;
            }
            let proposed = proposals.into_iter().map(|(id, op)| propose(&self.cluster, id, op));
            let failed: Vec<Option<NodeId>> = join_all(proposed).await;
            if failed.iter().any(Option::is_some) {
                self.due.extend(failed.into_iter().flatten());
                return;
            }
        }
    }

    async fn next_proposals(&mut self) -> Vec<(NodeId, Op)> {
        let state = self.cluster.state();
        let mut proposals = Vec::new();
        while proposals.len() < IN_FLIGHT_MAX
            && let Some(id) = self.due.pop_first()
        {
            let permissions = self.permissions.as_ref();
            let proposal = state
                .node(id)
                .zip(permissions)
                .and_then(|(node, permissions)| next_command(&state, permissions, node));
            proposals.extend(proposal.map(|op| (id, op)));
            // One node can read the whole policy, and thousands can be due.
            tokio::task::coop::consume_budget().await;
        }
        proposals
    }
}

/// Returns true if a change can alter the routes that a node should have.
const fn concerns(change: &NodeChange) -> bool {
    let of_connector = change.hostinfo || change.details || change.attributes || change.online;
    change.added || change.routes || change.full || of_connector
}

/// Returns the automatic approvals of the policy in force; none if this version cannot parse it.
async fn automatic_approvals(cluster: &Cluster, state: &State) -> Permissions {
    let permissions = cluster.policy(state).await.permissions();
    permissions.unwrap_or_else(|errors| {
        tracing::error!(error = %errors, "cannot parse the policy in force");
        Permissions::default()
    })
}

/// Returns the next command for a node. A learned route is remembered before it is approved.
fn next_command(state: &State, permissions: &Permissions, node: &Node) -> Option<Op> {
    let learned = permissions.learned_routes_update(state, node);
    let approval = || missing_approval(state, permissions, node).map(Op::ApproveRoutes);
    learned.map(Op::SetLearnedRoutes).or_else(approval)
}

/// Returns the approval still missing for a node.
fn missing_approval(
    state: &State,
    permissions: &Permissions,
    node: &Node,
) -> Option<pb::ApproveRoutes> {
    let routes = permissions.open_routes(state, node);
    (!routes.is_empty()).then(|| pb::ApproveRoutes {
        node_id: node.id.0,
        routes: routes.iter().map(ToString::to_string).collect(),
        policy_version: permissions.version(),
        user_id: node.user_id.map(|id| id.0),
        tags: node.tags.clone(),
    })
}

/// Proposes a command for a node; returns the node if the proposal must be retried.
async fn propose(cluster: &Cluster, id: NodeId, op: Op) -> Option<NodeId> {
    let is_approval = matches!(op, Op::ApproveRoutes(_));
    let result = if matches!(&op, Op::SetLearnedRoutes(learned) if !learned.withdrawn.is_empty()) {
        let event = AuditEvent {
            actor: "policy".to_owned(),
            source: None,
            action: AUDIT_WITHDRAWAL_ACTION.to_owned(),
            target: format!("node {id}"),
        };
        cluster.propose_audited(op, event).await
    } else {
        cluster.propose(op).await
    };
    match result {
        Ok(_) if is_approval => {
            tracing::info!(node.id = id.0, "routes approved by the policy");
            None
        }
        Ok(_) => {
            tracing::debug!(node.id = id.0, "learned routes updated");
            None
        }
        Err(ProposeError::Refused(refusal)) => {
            tracing::info!(node.id = id.0, error = %refusal.message, "route approval refused");
            None
        }
        Err(error) => {
            tracing::debug!(node.id = id.0, %error, "route approval not committed; retrying");
            Some(id)
        }
    }
}

#[cfg(test)]
mod tests;
