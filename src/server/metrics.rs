//! `/metrics`: the metrics of all parts of the replica, in Prometheus's text format or OpenMetrics.

use std::fmt;
use std::sync::Arc;

use axum::Router;
use axum::extract::State as AxumState;
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use hydrascale_acme::AcmeMetrics;
use hydrascale_acme::dns_challenge::DnsMetrics;
use hydrascale_api::ApiLimits;
use hydrascale_api::grpc::GrpcMetrics;
use hydrascale_api::webhooks::WebhookMetrics;
use hydrascale_budget::Budget;
use hydrascale_cluster::Cluster;
use hydrascale_control::ControlMetrics;
use hydrascale_identity::oidc::OidcMetrics;
use hydrascale_identity::scim::ScimMetrics;
use hydrascale_maps::map_stream::MapStreams;
use hydrascale_raft::{Replica, Role, Status};
use hydrascale_relay::derp::{RelayMetrics, Sample};
use hydrascale_relay::stun::StunMetrics;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric, text};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::counter::ConstCounter;
use prometheus_client::metrics::gauge::ConstGauge;
use prometheus_client::registry::Registry;
use tokio::task::spawn_blocking;

use super::backups::BackupMetrics;
use super::derp_sources::DerpSourceMetrics;
use super::host_metrics::HostMetrics;
use super::http_metrics::HttpMetrics;
use super::process_metrics::ProcessMetrics;

/// Function that returns the current values of some metrics.
type Sampler = Box<dyn Fn() -> Vec<Sample> + Send + Sync>;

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
    /// Control protocol.
    pub(super) control: ControlMetrics,
    /// Challenges for certificates of nodes, if these are on.
    pub(super) dns: Option<DnsMetrics>,
    /// Scheduled backups.
    pub(super) backups: Arc<BackupMetrics>,
    /// Connections of the client port and of the relay.
    pub(super) budgets: [Budget; 2],
}

/// Returns the routes of the metrics listener.
pub(super) fn metrics_router(sources: MetricsSources) -> Router {
    let MetricsSources {
        cluster,
        replica,
        relay,
        derp_sources,
        acme,
        stun,
        streams,
        oidc,
        grpc,
        http,
        scim,
        webhooks,
        api,
        control,
        dns,
        backups,
        budgets,
    } = sources;
    let mut plain = headscale_registry(cluster.clone(), &streams, http);
    let mut own = Registry::with_prefix("hydrascale");
    oidc.register(&mut own);
    grpc.register(&mut own);
    scim.register(&mut own);
    webhooks.register(&mut own);
    api.register(&mut own);
    control.register(&mut own);
    if let Some(dns) = dns {
        dns.register(&mut own);
    }
    cluster.metrics().register(&mut own);
    streams.metrics().register(&mut own);
    streams.c2n().metrics().register(&mut own);
    derp_sources.register(&mut own);
    acme.register(&mut own);
    own.register_collector(Box::new(HostMetrics(cluster.clone())));
    register(
        &mut own,
        Box::new(move || {
            let mut samples = cluster_samples(&cluster, &streams);
            samples.extend(status_samples(&cluster.status()));
            samples
        }),
    );
    register(&mut own, Box::new(move || backups.samples()));
    for budget in budgets {
        let listener = own.sub_registry_with_prefix(budget.listener());
        register(listener, Box::new(move || budget_samples(&budget)));
    }
    let raft = own.sub_registry_with_prefix("raft");
    register(raft, Box::new(move || raft_samples(&replica)));
    // Relay metrics have the names of derper's, which existing dashboards use, so they get no
    // prefix.
    register(&mut plain, Box::new(move || relay.samples()));
    register(&mut plain, Box::new(move || stun.samples()));
    Router::new()
        .route("/metrics", get(scrape))
        .with_state(Arc::new([own, plain]))
}

/// Returns the metrics that have the same names in headscale.
fn headscale_registry(cluster: Cluster, streams: &MapStreams, http: HttpMetrics) -> Registry {
    let mut registry = Registry::default();
    http.register(&mut registry);
    registry.register_collector(Box::new(ProcessMetrics));
    let headscale = registry.sub_registry_with_prefix("headscale");
    streams.metrics().headscale.register(headscale);
    let nodes = move || {
        let nodes = count(cluster.state().node_count());
        vec![gauge("nodestore_nodes", "Nodes of the tailnet", nodes)]
    };
    register(headscale, Box::new(nodes));
    registry
}

fn register(registry: &mut Registry, sampler: Sampler) {
    registry.register_collector(Box::new(Sampled(sampler)));
}

async fn scrape(
    AxumState(registries): AxumState<Arc<[Registry; 2]>>,
    headers: HeaderMap,
) -> Response {
    // Counting the open files of a busy replica takes milliseconds.
    let encoding = spawn_blocking(move || {
        let ([own, plain], mut body) = (&*registries, String::new());
        text::encode_registry(&mut body, own)?;
        text::encode(&mut body, plain).map(|()| body)
    });
    let Ok(Ok(body)) = encoding.await else {
        return (
            StatusCode::INTERNAL_SERVER_ERROR,
            "cannot encode the metrics",
        )
            .into_response();
    };
    let accept = headers.get(header::ACCEPT).and_then(|it| it.to_str().ok());
    let (kind, body) = if accept.is_some_and(|it| it.contains("application/openmetrics-text")) {
        (
            "application/openmetrics-text; version=1.0.0; charset=utf-8",
            body,
        )
    } else {
        (
            "text/plain; version=0.0.4; charset=utf-8",
            to_prometheus_text(&body),
        )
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

fn raft_samples(replica: &Replica) -> Vec<Sample> {
    let counter = |(name, value)| Sample {
        name,
        help: "Raft counter",
        labels: &[],
        is_gauge: false,
        value,
    };
    replica.metrics().entries().map(counter).collect()
}

fn budget_samples(budget: &Budget) -> Vec<Sample> {
    let (usage, limits) = (budget.usage(), budget.limits());
    let gauges = [
        (
            "connections_max",
            "Limit on all connections",
            limits.connections,
        ),
        (
            "anonymous_connections_max",
            "Limit on anonymous connections",
            limits.anonymous,
        ),
        (
            "anonymous_connections",
            "Connections without valid credentials",
            usage.anonymous,
        ),
        (
            "authenticated_connections",
            "Connections with valid credentials",
            usage.authenticated,
        ),
    ];
    let evictions = Sample {
        is_gauge: false,
        ..gauge(
            "evictions",
            "Anonymous connections closed to make room",
            usage.evicted,
        )
    };
    let gauges = gauges.map(|(name, help, value)| gauge(name, help, count(value)));
    gauges.into_iter().chain([evictions]).collect()
}

fn cluster_samples(cluster: &Cluster, streams: &MapStreams) -> Vec<Sample> {
    let state = cluster.state();
    let online = state
        .nodes()
        .filter(|node| state.is_connected(node))
        .count();
    vec![
        gauge(
            "alarms",
            "Failures outside the cluster; `cluster status` lists them",
            count(state.alarms().count()),
        ),
        gauge("map_streams", "Open map streams", count(streams.count())),
        gauge("nodes", "Nodes of the tailnet", count(state.node_count())),
        gauge(
            "routers_failing",
            "Online subnet routers that did not answer their last probe",
            count(state.failing_routers().count()),
        ),
        gauge(
            "nodes_online",
            "Nodes with a map stream on a live replica and a key that has not expired",
            count(online),
        ),
    ]
}

fn status_samples(status: &Status) -> Vec<Sample> {
    vec![
        gauge(
            "raft_applied_index",
            "Last applied log entry",
            status.applied_index,
        ),
        gauge(
            "raft_committed_index",
            "Last committed log entry",
            status.committed_index,
        ),
        gauge(
            "raft_purged_index",
            "Last log entry replaced by a snapshot",
            status.purged_index,
        ),
        gauge(
            "raft_last_log_index",
            "Last log entry",
            status.last_log_index,
        ),
        gauge("raft_term", "Raft term", status.term),
        gauge(
            "raft_is_leader",
            "1 if this replica is the leader, else 0",
            u64::from(status.role == Role::Leader),
        ),
        gauge(
            "raft_has_leader",
            "1 if this replica knows the leader, else 0",
            u64::from(status.leader.is_some()),
        ),
        gauge(
            "raft_tolerated_failures",
            "Voters that may fail before the cluster loses its quorum",
            count(status.tolerated_failures),
        ),
    ]
}

const fn gauge(name: &'static str, help: &'static str, value: u64) -> Sample {
    Sample {
        name,
        help,
        labels: &[],
        is_gauge: true,
        value,
    }
}

fn count(number: usize) -> u64 {
    u64::try_from(number).unwrap_or(u64::MAX)
}

/// Collector that reads the values at every scrape.
struct Sampled(Sampler);

impl fmt::Debug for Sampled {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Sampled")
    }
}

impl Collector for Sampled {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> Result<(), fmt::Error> {
        for family in (self.0)().chunk_by(|a, b| a.name == b.name) {
            encode_family(&mut encoder, family)?;
        }
        Ok(())
    }
}

fn encode_family(encoder: &mut DescriptorEncoder<'_>, family: &[Sample]) -> fmt::Result {
    let Some(first) = family.first() else {
        return Ok(());
    };
    let kind = if first.is_gauge {
        MetricType::Gauge
    } else {
        MetricType::Counter
    };
    let mut metric = encoder.encode_descriptor(first.name, first.help, None, kind)?;
    for sample in family {
        if sample.is_gauge {
            let value = i64::try_from(sample.value).unwrap_or(i64::MAX);
            let gauge = ConstGauge::<i64>::new(value);
            encode_value(&mut metric, sample, &gauge)?;
        } else {
            encode_value(&mut metric, sample, &ConstCounter::<u64>::new(sample.value))?;
        }
    }
    Ok(())
}

fn encode_value(
    metric: &mut prometheus_client::encoding::MetricEncoder<'_>,
    sample: &Sample,
    value: &impl EncodeMetric,
) -> fmt::Result {
    if sample.labels.is_empty() {
        return value.encode(metric.encode_family(&[] as &[(&str, &str); 0])?);
    }
    value.encode(metric.encode_family(&sample.labels)?)
}
