//! The `status` command: an overview of the tailnet and the cluster. It reads the replica's own
//! state, so that it works without a quorum.

use std::collections::BTreeSet;

use anyhow::{Context as _, ensure};
use clap::Args;
use hydrascale_api_types::access::{LIST_ACCESS_REQUESTS, RequestState};
use hydrascale_api_types::cluster::{ClusterReport, GET_CLUSTER_STATUS};
use hydrascale_api_types::dns::profiles::LIST_DNS_PROFILES;
use hydrascale_api_types::logins::LIST_PENDING_LOGINS;
use hydrascale_api_types::nodes::{LIST_NODES, NodeCounts};
use hydrascale_api_types::session::{GET_SESSION, SessionResponse};
use hydrascale_api_types::{Call, NoBody, NodeJson};
use hydrascale_findings::{Finding, Severity};
use hydrascale_state::FIRST_TAILNET_NAME;
use hydrascale_state::rights::Rights;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::nodes::is_expired;
use crate::client::{ApiClient, ClientError};
use crate::context::Context;
use crate::plural::counted;

/// Maximum number of offline routes that the overview names.
const NAMED_MAX: usize = 3;

/// Arguments of `status` and `cluster status`.
#[derive(Clone, Copy, Debug, Args)]
pub struct StatusArgs {
    /// Fail if an error is shown [default: fail only without a quorum]
    #[arg(long)]
    check: bool,
}

impl StatusArgs {
    /// Fails if the caller has asked for that, and one of the findings is an error.
    pub(super) fn check(self, findings: &[Finding]) -> anyhow::Result<()> {
        let errors = findings.iter().filter(|finding| finding.severity == Severity::Error).count();
        ensure!(!self.check || errors == 0, "the cluster reports {}", counted(errors, "error"));
        Ok(())
    }
}

/// Result of the command. Parts that the caller may not read are `None`.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Status {
    server: String,
    tailnet: String,
    caller: String,
    nodes: Option<NodeCounts>,
    routes: Option<RouteCounts>,
    pending_logins: Option<usize>,
    pending_access_requests: Option<usize>,
    cluster: Option<ClusterHealth>,
    /// Warnings about the tailnet for a caller who gets no cluster findings.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    warnings: Vec<String>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct RouteCounts {
    awaiting_approval: usize,
    /// Approved routes that no online node serves.
    offline: usize,
    /// The first of these.
    #[serde(skip)]
    named: Vec<String>,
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
pub async fn run(args: StatusArgs, context: &mut Context<'_, '_>) -> anyhow::Result<()> {
    let status = Status::fetch(context.api()?).await?;
    context.out.result(&status.render(), &status)?;
    let lacks_cluster = status.cluster.is_none() && status.tailnet == FIRST_TAILNET_NAME;
    if status.routes.is_none() || lacks_cluster {
        context.out.hint(
            "This overview shows only what you have permission to read (see `hydrascale whoami`).",
        );
    }
    let Some(cluster) = status.cluster else {
        ensure!(!args.check, "--check needs the scope cluster:read in the first tailnet");
        // Unlike the reads above, this one needs a quorum.
        let confirmed = context.api()?.call(GET_SESSION.call([])).await;
        return confirmed.map(drop).context("this overview may be out of date");
    };
    ensure!(
        cluster.quorum,
        "the cluster has no quorum: run `hydrascale cluster status` to see which replicas are down"
    );
    args.check(&cluster.findings)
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
    api.call(call.stale()).await.map(Some)
}

/// Returns the reason why the caller or all nodes have no access.
pub(super) fn block_of(session: &SessionResponse) -> Option<String> {
    let is_suspended = session.user.as_ref().is_some_and(|user| !user.suspended_by.is_empty());
    match &session.tailnet_state {
        Some(state) => Some(format!("the tailnet is {state}, so its nodes have no access")),
        None => is_suspended.then(|| "your account is suspended: ask an administrator".to_owned()),
    }
}

impl Status {
    async fn fetch(api: &ApiClient) -> Result<Self, ClientError> {
        let session = api.call(GET_SESSION.call([]).stale()).await?;
        let call = LIST_NODES.call([]).query("routes", true).query("counts", true);
        let routers = read(api, &session, call).await?;
        let logins = read(api, &session, LIST_PENDING_LOGINS.call([])).await?;
        let access = read(api, &session, LIST_ACCESS_REQUESTS.call([])).await?;
        // Only the first tailnet has the routes of the cluster.
        let cluster = match session.tailnet {
            None => read(api, &session, GET_CLUSTER_STATUS.call([])).await?,
            Some(_) => None,
        };
        let profiles = match cluster {
            None => read(api, &session, LIST_DNS_PROFILES.call([])).await?,
            Some(_) => None,
        };
        let profiles = profiles.into_iter().flat_map(|list| list.profiles);
        let block = block_of(&session);
        Ok(Self {
            server: api.server_name(),
            tailnet: session.tailnet.unwrap_or_else(|| FIRST_TAILNET_NAME.to_owned()),
            caller: session.actor,
            nodes: routers.as_ref().and_then(|list| list.counts),
            routes: routers.map(|list| RouteCounts::of(&list.nodes)),
            pending_logins: logins.map(|list| list.registrations.len() + list.ssh_logins.len()),
            pending_access_requests: access.map(|list| {
                list.requests
                    .iter()
                    .filter(|request| request.state == RequestState::Waiting)
                    .count()
            }),
            cluster: cluster.map(ClusterHealth::of),
            warnings: block.into_iter().chain(profiles.flat_map(|one| one.warnings)).collect(),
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
        if let Some(count @ 1..) = self.nodes.as_ref().map(|nodes| nodes.outdated) {
            lines.push(format!(
                "Clients: {count} outdated (see `hydrascale nodes list --outdated`)"
            ));
        }
        if let Some(RouteCounts { offline: count @ 1.., named, .. }) = &self.routes {
            let more = if *count > named.len() { ", ..." } else { "" };
            let named = named.join(", ");
            lines.push(format!(
                "Routes:  {count} offline: {named}{more} (see `hydrascale routes list`)"
            ));
        }
        let routes = self.routes.as_ref().map(|routes| routes.awaiting_approval);
        let approvals = self.nodes.as_ref().map(|nodes| nodes.awaiting_approval);
        for (count, noun, command) in [
            (approvals, "node approval", "nodes list --waiting"),
            (routes, "route approval", "routes list"),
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
        lines.extend(self.warnings.iter().map(|warning| format!("Warning: {warning}")));
        lines.join("\n")
    }
}

impl RouteCounts {
    fn of(nodes: &[NodeJson]) -> Self {
        let mut waiting = BTreeSet::new();
        let mut approved = BTreeSet::new();
        let mut online = BTreeSet::new();
        for node in nodes {
            for prefix in &node.available_routes {
                // The two prefixes of an exit node count as one route.
                let route = if prefix.ends_with("/0") { "exit" } else { prefix.as_str() };
                if !node.approved_routes.contains(prefix) {
                    waiting.insert((node.id, route));
                    continue;
                }
                approved.insert(route);
                if node.online && !is_expired(node) {
                    online.insert(route);
                }
            }
        }
        let offline = &approved - &online;
        let named = offline.iter().take(NAMED_MAX).map(|route| (*route).to_owned()).collect();
        Self { awaiting_approval: waiting.len(), offline: offline.len(), named }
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
