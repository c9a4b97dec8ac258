//! Route approval task of the leader: approves advertised routes that the policy in force approves
//! automatically (`autoApprovers`), and withdraws the routes that app connectors have learned for
//! applications which they no longer serve. After a rollback of the policy, it also withdraws the
//! routes that only the reverted versions approved.
//!
//! It compares states and not events: it proposes the approval of every advertised route that the
//! policy approves and that is not approved yet, whatever happened before. If the state refuses a
//! proposal because of a concurrent change, that change triggers a new comparison.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use hydrascale_policy::Permissions;
use hydrascale_proto::state::v1 as pb;
use hydrascale_proto::state::v1::command::Op;
use hydrascale_runtime::timers::ticks;
use hydrascale_state::{AUDIT_APPROVAL_ACTION, AUDIT_WITHDRAWAL_ACTION, Node, NodeChange, State};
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
    /// Nodes to check again when a node or a service may have released an address.
    waiting: BTreeSet<NodeId>,
}

impl RouteApprover {
    const fn new(cluster: Cluster) -> Self {
        Self { cluster, permissions: None, due: BTreeSet::new(), waiting: BTreeSet::new() }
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
                if change.services || change.nodes.values().any(|node| node.removed || node.full) {
                    self.due.extend(std::mem::take(&mut self.waiting));
                }
            }
            AppliedChange::Change(_) => {}
        }
    }

    /// Approves the routes of all due nodes; nodes whose proposal failed remain due.
    async fn approve(&mut self) {
        if self.permissions.is_none() {
            let state = self.cluster.state();
            self.due = candidates(&state).map(|node| node.id).collect();
            self.permissions = Some(automatic_approvals(&self.cluster, &state).await);
        }
        loop {
            let proposals = self.next_proposals().await;
            if proposals.is_empty() {
                return;
            }
            let proposed = proposals.into_iter().map(|update| propose(&self.cluster, update));
            let failed: Vec<Option<NodeId>> = join_all(proposed).await;
            if failed.iter().any(Option::is_some) {
                self.due.extend(failed.into_iter().flatten());
                return;
            }
        }
    }

    async fn next_proposals(&mut self) -> Vec<RouteUpdate> {
        let state = self.cluster.state();
        let mut proposals = Vec::new();
        if self.due.is_empty() {
            return proposals;
        }
        while proposals.len() < IN_FLIGHT_MAX
            && let Some(id) = self.due.pop_first()
        {
            if state.node(id).is_some_and(|node| has_unapproved_tailnet_route(&state, node)) {
                self.waiting.insert(id);
            }
            let permissions = self.permissions.as_ref();
            let proposal = state
                .node(id)
                .zip(permissions)
                .and_then(|(node, permissions)| next_update(&state, permissions, node));
            proposals.extend(proposal);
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

/// The policy does not approve such a route while nodes or services have all of its addresses.
fn has_unapproved_tailnet_route(state: &State, node: &Node) -> bool {
    node.hostinfo.routable_ips.iter().any(|route| {
        state.is_tailnet_route(*route) && node.approved_routes.binary_search(route).is_err()
    })
}

/// Returns the automatic approvals of the policy in force; none if this version cannot parse it.
async fn automatic_approvals(cluster: &Cluster, state: &State) -> Permissions {
    let permissions = cluster.policy(state).await.permissions();
    permissions.unwrap_or_else(|errors| {
        tracing::error!(error = %errors, "cannot parse the current policy");
        Permissions::default()
    })
}

/// Command that brings the routes of a node in line with the policy.
pub(crate) struct RouteUpdate {
    node: NodeId,
    pub(crate) op: Op,
    /// Audit record, if the command has one.
    pub(crate) event: Option<AuditEvent>,
}

/// Returns the nodes that can need an update. After a rollback that is any node, because an approval
/// outlasts the advertisement of its route.
pub(crate) fn candidates(state: &State) -> Box<dyn Iterator<Item = &Arc<Node>> + '_> {
    match state.policy().and_then(|policy| policy.restores) {
        Some(_) => Box::new(state.nodes()),
        None => Box::new(state.nodes_offering_routes()),
    }
}

/// Returns the next update of a node. A learned route is remembered before it is approved.
pub(crate) fn next_update(
    state: &State,
    permissions: &Permissions,
    node: &Node,
) -> Option<RouteUpdate> {
    let (op, action) = match permissions.learned_routes_update(state, node) {
        Some(learned) => {
            let action = (!learned.withdrawn.is_empty()).then_some(AUDIT_WITHDRAWAL_ACTION);
            (Op::SetLearnedRoutes(learned), action)
        }
        None => {
            let approval =
                pb::ApproveRoutes { revertible: true, ..due_approval(state, permissions, node)? };
            let action = if approval.routes.is_empty() {
                AUDIT_WITHDRAWAL_ACTION
            } else {
                AUDIT_APPROVAL_ACTION
            };
            (Op::ApproveRoutes(approval), Some(action))
        }
    };
    let target =
        format!("node {} ({}), policy version {}", node.id, node.given_name, permissions.version());
    let event = action.map(|action| AuditEvent {
        actor: "policy".to_owned(),
        source: None,
        action: action.to_owned(),
        target,
    });
    Some(RouteUpdate { node: node.id, op, event })
}

/// Returns the command that withdraws the reverted approvals of a node, or else adds the missing ones.
fn due_approval(
    state: &State,
    permissions: &Permissions,
    node: &Node,
) -> Option<pb::ApproveRoutes> {
    let withdrawn = reverted_routes(state, permissions, node);
    let routes =
        if withdrawn.is_empty() { permissions.open_routes(state, node) } else { Vec::new() };
    (!routes.is_empty() || !withdrawn.is_empty()).then(|| pb::ApproveRoutes {
        node_id: node.id.0,
        routes: routes.iter().map(ToString::to_string).collect(),
        policy_version: permissions.version(),
        user_id: node.user_id.map(|id| id.0),
        tags: node.tags.clone(),
        withdrawn,
        revertible: false,
    })
}

/// Returns the routes of a node whose automatic approval the policy in force has rolled back.
pub fn reverted_routes(state: &State, permissions: &Permissions, node: &Node) -> Vec<String> {
    let rollback = state.policy().filter(|policy| policy.restores.is_some());
    let Some(policy) = rollback else { return Vec::new() };
    // An administrator's choice under the restored version overrides that version again.
    let outdated = match state.is_rolled_back_to(node.routes_set_under) {
        true => Vec::from_iter(node.auto_approved.clone()),
        false => permissions.outdated_approvals(state, node),
    };
    outdated
        .into_iter()
        .filter(|(_, version)| policy.reverts(*version))
        .map(|(route, _)| route.to_string())
        .collect()
}

/// Proposes an update; returns its node if the proposal must be retried.
async fn propose(cluster: &Cluster, update: RouteUpdate) -> Option<NodeId> {
    let RouteUpdate { node: id, op, event } = update;
    let is_approval = matches!(&op, Op::ApproveRoutes(approval) if !approval.routes.is_empty());
    let result = match event {
        Some(event) => cluster.propose_audited(op, event).await,
        None => cluster.propose(op).await,
    };
    match result {
        Ok(_) if is_approval => {
            tracing::info!(node.id = id.0, "routes approved by the policy");
            None
        }
        Ok(_) => {
            tracing::debug!(node.id = id.0, "routes updated by the policy");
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
