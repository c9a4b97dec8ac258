//! The `status` command: an overview of the tailnet and the cluster. It reads the replica's own
//! state, so that it works without a quorum.

use anyhow::ensure;
use hydrascale_api_types::access::{LIST_ACCESS_REQUESTS, RequestState};
use hydrascale_api_types::cluster::{ClusterReport, GET_CLUSTER_STATUS};
use hydrascale_api_types::logins::LIST_PENDING_LOGINS;
use hydrascale_api_types::nodes::LIST_NODES;
use hydrascale_api_types::session::{GET_SESSION, SessionResponse};
use hydrascale_api_types::{Call, NoBody, NodeJson};
use hydrascale_state::FIRST_TAILNET_NAME;
use hydrascale_state::rights::Rights;
use hydrascale_types::Finding;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::nodes::is_expired;
use crate::client::{ApiClient, ClientError};
use crate::context::Context;
use crate::plural::counted;

/// Result of the command. Parts that the caller may not read are `None`.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Status {
    server: String,
    tailnet: String,
    caller: String,
    nodes: Option<NodeCounts>,
    pending_logins: Option<usize>,
    pending_access_requests: Option<usize>,
    cluster: Option<ClusterHealth>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct NodeCounts {
    total: usize,
    online: usize,
    expired: usize,
    awaiting_approval: usize,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct ClusterHealth {
    replicas: usize,
    reachable: usize,
    quorum: bool,
    tolerated_failures: usize,
    findings: Vec<Finding>,
}

/// Prints the overview, and fails if it shows that the cluster has no quorum.
pub async fn run(context: &mut Context<'_, '_>) -> anyhow::Result<()> {
    let status = Status::fetch(context.api()?).await?;
    context.out.result(&status.render(), &status)?;
    if status.nodes.is_none() {
        context.out.hint(
            "This overview shows only what you have permission to read (see `hydrascale whoami`).",
        );
    }
    ensure!(
        status.cluster.is_none_or(|cluster| cluster.quorum),
        "the cluster has no quorum: run `hydrascale cluster status` to see which replicas are down"
    );
    Ok(())
}

/// Skips a request for which the caller lacks the rights, which the audit log would record.
pub(super) async fn read<R: DeserializeOwned>(
    api: &ApiClient,
    session: &SessionResponse,
    call: Call<NoBody, R>,
) -> Result<Option<R>, ClientError> {
    let route = call.route();
    let is_allowed = Rights::of_scopes(&session.permissions).covers(route.permission.rights())
        && (session.limited_to.is_empty() || route.is_for_limited_keys);
    if !is_allowed {
        return Ok(None);
    }
    match api.call(call.stale()).await {
        // An older server lacks some of the routes.
        Err(ClientError::Refused(reason)) if reason.contains("no such API route") => Ok(None),
        result => result.map(Some),
    }
}

impl Status {
    async fn fetch(api: &ApiClient) -> Result<Self, ClientError> {
        let session = api.call(GET_SESSION.call([]).stale()).await?;
        let nodes = read(api, &session, LIST_NODES.call([])).await?;
        let logins = read(api, &session, LIST_PENDING_LOGINS.call([])).await?;
        let access = read(api, &session, LIST_ACCESS_REQUESTS.call([])).await?;
        // Only the first tailnet has the routes of the cluster.
        let cluster = match session.tailnet {
            None => read(api, &session, GET_CLUSTER_STATUS.call([])).await?,
            Some(_) => None,
        };
        Ok(Self {
            server: api.server_name(),
            tailnet: session.tailnet.unwrap_or_else(|| FIRST_TAILNET_NAME.to_owned()),
            caller: session.actor,
            nodes: nodes.map(|list| NodeCounts::of(&list.nodes)),
            pending_logins: logins.map(|list| list.registrations.len() + list.ssh_logins.len()),
            pending_access_requests: access.map(|list| {
                list.requests
                    .iter()
                    .filter(|request| request.state == RequestState::Waiting)
                    .count()
            }),
            cluster: cluster.map(|report| ClusterHealth::of(report.with_legacy_warnings())),
        })
    }

    fn render(&self) -> String {
        let mut lines = vec![
            format!("Server:  {}", self.server),
            format!("Tailnet: {}", self.tailnet),
            format!("Caller:  {}", self.caller),
        ];
        if let Some(NodeCounts { total, online, expired, .. }) = &self.nodes {
            lines.push(format!("Nodes:   {total} ({online} online, {expired} expired)"));
        }
        let approvals = self.nodes.as_ref().map(|nodes| nodes.awaiting_approval);
        for (count, noun, command) in [
            (approvals, "node approval", "nodes list --waiting"),
            (self.pending_logins, "login", "auth list"),
            (self.pending_access_requests, "access request", "access list"),
        ] {
            if let Some(count @ 1..) = count {
                lines.push(format!(
                    "Pending: {} (see `hydrascale {command}`)",
                    counted(count, noun)
                ));
            }
        }
        if let Some(cluster) = &self.cluster {
            lines.push(format!("Cluster: {}", cluster.summary()));
            for finding in &cluster.findings {
                lines.push(format!("{}: {finding}", finding.severity.label()));
            }
        }
        lines.join("\n")
    }
}

impl NodeCounts {
    fn of(nodes: &[NodeJson]) -> Self {
        Self {
            total: nodes.len(),
            online: nodes.iter().filter(|node| node.online).count(),
            expired: nodes.iter().filter(|node| is_expired(node)).count(),
            awaiting_approval: nodes.iter().filter(|node| node.awaits_approval).count(),
        }
    }
}

impl ClusterHealth {
    fn of(report: ClusterReport) -> Self {
        let ClusterReport { status, findings, .. } = report;
        Self {
            replicas: status.members.len(),
            reachable: status.members.iter().filter(|member| member.status.reachable).count(),
            quorum: status.quorum,
            tolerated_failures: status.tolerated_failures,
            findings,
        }
    }

    fn summary(&self) -> String {
        let health = match self.quorum {
            true => format!("tolerates {}", counted(self.tolerated_failures, "failure")),
            false => "NO QUORUM".to_owned(),
        };
        format!("{} of {} reachable, {health}", self.reachable, counted(self.replicas, "replica"))
    }
}
