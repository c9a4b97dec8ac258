//! `/metrics`: the metrics of all parts of the replica, in Prometheus's text format or OpenMetrics.

mod collector;
mod host;
pub(crate) mod http;
mod process;

use std::sync::Arc;
use std::{fmt, iter};

use axum::Router;
use axum::extract::State as AxumState;
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use hydrascale_acme::AcmeMetrics;
use hydrascale_acme::dns_challenge::DnsMetrics;
use hydrascale_api::grpc::GrpcMetrics;
use hydrascale_api::{ApiLimits, cluster_report};
use hydrascale_archive::ArchiveMetrics;
use hydrascale_backups::BackupMetrics;
use hydrascale_cluster::Cluster;
use hydrascale_connections::ConnectionLimiter;
use hydrascale_control::ControlMetrics;
use hydrascale_delivery::{StreamHealth, WebhookMetrics};
use hydrascale_findings::{Finding, FindingCode};
use hydrascale_identity::federation::Issuers;
use hydrascale_identity::oidc::OidcMetrics;
use hydrascale_identity::scim::ScimMetrics;
use hydrascale_maps::map_stream::MapStreams;
use hydrascale_raft::{Replica, Status};
use hydrascale_relay::derp::RelayMetrics;
use hydrascale_relay::stun::StunMetrics;
use prometheus_client::encoding::text;
use prometheus_client::registry::Registry;
use tokio::runtime::Handle;
use tokio::task::spawn_blocking;

use self::collector::{Scrape, on_scrape};
use self::http::HttpMetrics;
use crate::preflight::monitor::PreflightMetrics;
use crate::relay::derp_sources::DerpSourceMetrics;

/// Parts of a replica that provide metrics.
pub(super) struct MetricsSources {
    /// Raft role, log indexes and nodes.
    pub(super) cluster: Cluster,
    /// Consensus and storage.
    pub(super) replica: Replica,
    /// Relay traffic.
    pub(super) relay: Arc<RelayMetrics>,
    /// DERP maps from outside the cluster.
    pub(super) derp_sources: DerpSourceMetrics,
    /// Certificate of the cluster.
    pub(super) acme: AcmeMetrics,
    /// STUN requests.
    pub(super) stun: Arc<StunMetrics>,
    /// Background preflight check.
    pub(super) preflight: PreflightMetrics,
    /// Open map streams.
    pub(super) streams: MapStreams,
    /// Single sign-on.
    pub(super) oidc: OidcMetrics,
    /// gRPC calls.
    pub(super) grpc: GrpcMetrics,
    /// Requests on the client port.
    pub(super) http: HttpMetrics,
    /// SCIM requests.
    pub(super) scim: ScimMetrics,
    /// Delivery of events.
    pub(super) webhooks: WebhookMetrics,
    /// Limits of the APIs.
    pub(super) api: Arc<ApiLimits>,
    /// Keys of the issuers of federated identities.
    pub(super) issuers: Arc<Issuers>,
    /// Control protocol.
    pub(super) control: ControlMetrics,
    /// Challenges for certificates of nodes, if these are on.
    pub(super) dns: Option<DnsMetrics>,
    /// Connection logs and recorded sessions.
    pub(super) archive: ArchiveMetrics,
    /// Scheduled backups.
    pub(super) backups: BackupMetrics,
    /// Connections of the client port and of the relay.
    pub(super) limiters: [ConnectionLimiter; 2],
}

/// Returns the routes of the metrics listener.
pub(super) fn metrics_router(sources: MetricsSources) -> Router {
    let mut own = component_registry(&sources);
    let MetricsSources { cluster, replica, relay, stun, streams, http, limiters, .. } = sources;
    let mut plain = headscale_registry(cluster.clone(), &streams, &http);
    on_scrape(&mut own, move |scrape| {
        let status = cluster.status();
        collect_version(scrape)?;
        host::collect(scrape, &status)?;
        collect_tailnet(scrape, &cluster, &streams)?;
        // A scrape runs on a blocking thread.
        let report = Handle::current().block_on(cluster_report(&cluster, &streams));
        collect_findings(scrape, &report.findings)?;
        collect_status(scrape, &status)
    });
    for limiter in limiters {
        let listener = own.sub_registry_with_prefix(limiter.listener());
        on_scrape(listener, move |scrape| collect_limiter(scrape, &limiter));
    }
    let raft = own.sub_registry_with_prefix("raft");
    on_scrape(raft, move |scrape| collect_raft(scrape, &replica));
    // Relay metrics have the names of derper's, which existing dashboards use, so they get no
    // prefix.
    relay.register(&mut plain);
    stun.register(&mut plain);
    router_of(own, plain)
}

/// Returns a registry with the metrics that the components update themselves.
fn component_registry(sources: &MetricsSources) -> Registry {
    let mut own = Registry::with_prefix("hydrascale");
    sources.oidc.register(&mut own);
    sources.preflight.register(&mut own);
    sources.grpc.register(&mut own);
    sources.scim.register(&mut own);
    sources.webhooks.register(&mut own);
    sources.api.register(&mut own);
    sources.issuers.register(&mut own);
    sources.control.register(&mut own);
    if let Some(dns) = &sources.dns {
        dns.register(&mut own);
    }
    sources.cluster.metrics().register(&mut own);
    sources.streams.metrics().register(&mut own);
    sources.streams.c2n().metrics().register(&mut own);
    sources.derp_sources.register(&mut own);
    sources.acme.register(&mut own);
    sources.archive.register(&mut own);
    sources.backups.register(&mut own);
    own
}

/// Returns the route `/metrics` of a STUN server that runs without a replica.
pub fn stun_metrics_router(stun: &StunMetrics) -> Router {
    let mut own = Registry::with_prefix("hydrascale");
    on_scrape(&mut own, collect_version);
    let mut plain = Registry::default();
    stun.register(&mut plain);
    router_of(own, plain)
}

fn router_of(own: Registry, plain: Registry) -> Router {
    Router::new().route("/metrics", get(scrape)).with_state(Arc::new([own, plain]))
}

/// Returns the metrics that have the same names in headscale.
fn headscale_registry(cluster: Cluster, streams: &MapStreams, http: &HttpMetrics) -> Registry {
    let mut registry = Registry::default();
    http.register(&mut registry);
    on_scrape(&mut registry, process::collect);
    let headscale = registry.sub_registry_with_prefix("headscale");
    on_scrape(headscale, move |scrape| {
        let nodes = cluster.state().node_count();
        scrape.gauge("nodestore_nodes", "Nodes of the tailnet", nodes)
    });
    streams.metrics().headscale.register(&mut registry);
    registry
}

async fn scrape(
    AxumState(registries): AxumState<Arc<[Registry; 2]>>,
    headers: HeaderMap,
) -> Response {
    // Counting the open files of a busy replica takes milliseconds.
    let encoding = spawn_blocking(move || {
        let [own, plain] = &*registries;
        let mut body = String::new();
        text::encode_registry(&mut body, own)?;
        text::encode(&mut body, plain).map(|()| body)
    });
    let Ok(Ok(body)) = encoding.await else {
        return (StatusCode::INTERNAL_SERVER_ERROR, "cannot encode the metrics").into_response();
    };
    let accept = headers.get(header::ACCEPT).and_then(|header| header.to_str().ok());
    let (kind, body) =
        if accept.is_some_and(|accept| accept.contains("application/openmetrics-text")) {
            ("application/openmetrics-text; version=1.0.0; charset=utf-8", body)
        } else {
            ("text/plain; version=0.0.4; charset=utf-8", to_prometheus_text(&body))
        };
    ([(header::CONTENT_TYPE, kind)], body).into_response()
}

/// Converts OpenMetrics to the older format, which describes a counter by its name with `_total`.
fn to_prometheus_text(open_metrics: &str) -> String {
    let convert = |family: &str| {
        let name = family.split(' ').next().unwrap_or_default();
        match family.split_once(&format!("\n# TYPE {name} counter\n")) {
            Some((first, samples)) => {
                let help = first.strip_prefix(name).unwrap_or_default();
                format!("{name}_total{help}\n# TYPE {name}_total counter\n{samples}")
            }
            None => family.to_owned(),
        }
    };
    let families = open_metrics.trim_end_matches("# EOF\n").split("# HELP ");
    families.map(convert).collect::<Vec<_>>().join("# HELP ")
}

fn collect_version(scrape: &mut Scrape<'_>) -> fmt::Result {
    let labels = [("version", env!("CARGO_PKG_VERSION"))];
    scrape.gauges("build_info", "Always 1; the label has the version", iter::once((labels, 1)))
}

fn collect_raft(scrape: &mut Scrape<'_>, replica: &Replica) -> fmt::Result {
    for (name, value) in replica.metrics().entries() {
        scrape.counter(name, "Raft counter", value)?;
    }
    Ok(())
}

fn collect_limiter(scrape: &mut Scrape<'_>, limiter: &ConnectionLimiter) -> fmt::Result {
    let usage = limiter.usage();
    let limits = limiter.limits();
    let help = "Limit on all connections";
    scrape.gauge("connections_max", help, limits.connections)?;
    let help = "Limit on anonymous connections";
    scrape.gauge("anonymous_connections_max", help, limits.anonymous)?;
    let help = "Connections without valid credentials";
    scrape.gauge("anonymous_connections", help, usage.anonymous)?;
    let help = "Connections with valid credentials";
    scrape.gauge("authenticated_connections", help, usage.authenticated)?;
    let help = "Connections closed to make room";
    scrape.counter("evictions", help, usage.evicted)
}

fn collect_tailnet(
    scrape: &mut Scrape<'_>,
    cluster: &Cluster,
    streams: &MapStreams,
) -> fmt::Result {
    let state = cluster.state();
    let help = "Findings that replicas have recorded for each other; see hydrascale_findings";
    scrape.gauge("alarms", help, state.alarms().count())?;
    let help = "Other clusters that run under this cluster's server_url";
    scrape.gauge("other_clusters", help, cluster.conflict_count())?;
    scrape.gauge("map_streams", "Open map streams", streams.count())?;
    scrape.gauge("nodes", "Nodes of the tailnet", state.node_count())?;
    for (table, count) in state.row_counts() {
        scrape.gauge(&format!("stored_{table}"), "Rows in the state", count)?;
    }
    let bytes: u64 = cluster.tailnets().iter().map(|tailnet| tailnet.stored_bytes()).sum();
    scrape.gauge("stored_bytes", "Estimated memory of the data of all tailnets", bytes as f64)?;
    let health = StreamHealth::of(cluster.tailnets().iter().map(Arc::as_ref), cluster.now());
    let help = "Log streams of all tailnets that keep failing or are paused";
    scrape.gauge("log_streams_stalled", help, health.stalled)?;
    let help = "Age of the oldest audit record that a log stream has yet to deliver";
    scrape.gauge("log_stream_lag_seconds", help, health.lag.as_secs_f64())?;
    let help = "Online subnet routers that did not answer their last probe";
    scrape.gauge("routers_failing", help, state.failing_routers().count())?;
    let online = state.nodes().filter(|node| state.is_connected(node));
    let help = "Nodes with a map stream on a live replica and a key that has not expired";
    scrape.gauge("nodes_online", help, online.count())
}

/// Writes a sample for every code, so that a series is 0 and not absent while all is well.
fn collect_findings(scrape: &mut Scrape<'_>, findings: &[Finding]) -> fmt::Result {
    let samples = FindingCode::ALL.iter().map(|code| {
        let labels = [("code", code.name()), ("severity", code.severity().name())];
        (labels, findings.iter().filter(|finding| finding.code == *code).count())
    });
    scrape.gauges("findings", "Warnings and errors that `cluster status` lists", samples)
}

fn collect_status(scrape: &mut Scrape<'_>, status: &Status) -> fmt::Result {
    let help = "Last applied log entry";
    scrape.gauge("raft_applied_index", help, status.applied_index)?;
    let help = "Last committed log entry";
    scrape.gauge("raft_committed_index", help, status.committed_index)?;
    let help = "Last log entry replaced by a snapshot";
    scrape.gauge("raft_purged_index", help, status.purged_index)?;
    let help = "Last log entry";
    scrape.gauge("raft_last_log_index", help, status.last_log_index)?;
    scrape.gauge("raft_term", "Raft term", status.term)?;
    scrape.gauge(
        "raft_members",
        "Replicas of the cluster, with or without a vote",
        status.members.len(),
    )?;
    let help = "1 if this replica is the leader, else 0";
    scrape.gauge("raft_is_leader", help, u64::from(status.is_leader()))?;
    let help = "1 if this replica knows the leader, else 0";
    scrape.gauge("raft_has_leader", help, u64::from(status.leader.is_some()))?;
    let help = "1 if a write through this replica commits, else 0";
    let commits = status.member(status.replica_id).is_some_and(|member| member.fault.is_none());
    scrape.gauge("raft_commits", help, u64::from(commits))?;
    let help = "Voters that may fail before the cluster loses its quorum";
    scrape.gauge("raft_tolerated_failures", help, status.tolerated_failures)
}
