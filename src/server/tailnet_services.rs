//! Assembly of a tailnet: its tasks, its map streams and its routes. The first tailnet and the
//! additional ones have the same parts, and each part gets only the handle of its own tailnet.

use std::sync::{Arc, OnceLock};

use axum::Router;
use hydrascale_acme::dns_challenge::{DnsMetrics, FunnelNames};
use hydrascale_api::ApiState;
use hydrascale_archive::{Archive, Intake};
use hydrascale_cluster::{Cluster, run_jobs, spawn_route_approval};
use hydrascale_config::{Config, OidcConfig, PolicyMode, ProbeConfig, ServiceConfig};
use hydrascale_console::Console;
use hydrascale_control::{Control, ControlMetrics, ControlOptions};
use hydrascale_delivery::{
    Delivery, Destinations, InventoryPoller, WebhookMetrics, WebhookOptions,
};
use hydrascale_identity::oidc::Sso;
use hydrascale_identity::scim::{self, ScimMetrics};
use hydrascale_maps::c2n::{Prober, SerialCollector, ServiceReporter};
use hydrascale_maps::map_stream::MapStreams;
use hydrascale_net::reloadable::Reloadable;
use tokio::runtime::Handle;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

use super::reload::Reloader;
use super::{dns_challenges, own_threads};
use crate::metrics::http::HttpMetrics;

/// What the tailnets of a replica have in common.
#[derive(Clone)]
pub(super) struct Shared {
    /// The configuration file, plus the stored identity provider.
    pub(super) config: Reloadable<Config>,
    pub(super) archive: Archive,
    pub(super) has_console: Reloadable<bool>,
    /// Options to which each tailnet adds its URL, its domain and its certificates.
    pub(super) control_options: ControlOptions,
    pub(super) control_metrics: ControlMetrics,
    pub(super) scim_metrics: ScimMetrics,
    pub(super) http_metrics: HttpMetrics,
    /// Runtime of the Noise sessions and of the first tailnet.
    pub(super) client_runtime: Handle,
    /// The first tailnet, once it runs. It creates the replica's limits, its counters and its links
    /// to other replicas, which the additional tailnets use too.
    pub(super) first: Option<Arc<TailnetServices>>,
}

/// Running parts of one tailnet.
pub(super) struct TailnetServices {
    pub(super) shared: Arc<Shared>,
    pub(super) cluster: Cluster,
    pub(super) streams: MapStreams,
    pub(super) control: Control,
    pub(super) sso: Arc<Sso>,
    funnel: FunnelNames,
    intake: Arc<Intake>,
    pub(super) dns_metrics: DnsMetrics,
    pub(super) webhook_metrics: WebhookMetrics,
    url: String,
    webhooks: WebhookOptions,
    oidc: Reloadable<OidcConfig>,
    scim_providers: Reloadable<scim::Providers>,
    policy_mode: Reloadable<PolicyMode>,
    /// Built at the first HTTP request, because the sessions of clients do not need it.
    http: OnceLock<Http>,
}

/// HTTP interface of a tailnet.
pub(super) struct Http {
    pub(super) api: ApiState,
    /// Routes of the APIs alone.
    pub(super) api_routes: Router,
    /// All routes below the tailnet's URL.
    pub(super) routes: Router,
}

impl TailnetServices {
    /// Starts the parts of the tailnet that `cluster` belongs to. Its clients reconnect once `retired`
    /// is cancelled. Blocks while it compiles the policy.
    pub(super) fn start(
        shared: Arc<Shared>,
        cluster: Cluster,
        config: ServiceConfig,
        retired: CancellationToken,
        tasks: &mut JoinSet<()>,
    ) -> Arc<Self> {
        let mut reloader = Reloader::new(config.clone());
        let streams = shared.map_streams(&cluster, &mut reloader, &retired);
        let funnel = dns_challenges::funnel_names(&streams, &config.funnel_addresses);
        let publisher =
            dns_challenges::spawn(&shared.config.get(), &cluster, funnel.clone(), tasks);
        let options = ControlOptions {
            server_url: config.url.clone(),
            base_domain: reloader.select(|config| config.netmap.dns.base_domain.clone()),
            challenges: config.netmap.dns.certificates.then(|| Arc::clone(&publisher)),
            retired,
            ..shared.control_options.clone()
        };
        let oidc = reloader.select(|config| config.oidc.clone());
        let first_sso = shared.first.as_ref().map(|first| &*first.sso);
        let sso = spawn_sso(&cluster, oidc.clone(), &options, first_sso, tasks);
        let webhooks = WebhookOptions {
            destinations: Destinations::new(
                reloader.select(|config| config.webhook_networks.clone()),
            )
            .with_proxy_resolved_hosts(
                reloader.select(|config| config.proxy_resolved_hosts.clone()),
            ),
            noise_key: Arc::clone(&options.noise_key),
        };
        let webhook_metrics =
            spawn_delivery(&cluster, webhooks.clone(), &shared.archive, &options, tasks);
        let poller = InventoryPoller { cluster: cluster.clone(), options: webhooks.clone() };
        tasks.spawn(cluster.cpu().run(cluster.unless_drill(poller.run())));
        let (intake, write_reports) = Intake::new(shared.archive.clone(), cluster.clone());
        tasks.spawn(cluster.cpu().run(write_reports));
        spawn_probes(&cluster, reloader.select(|config| config.probes), &streams, tasks);
        spawn_route_approval(cluster.clone(), tasks);
        tasks.spawn(cluster.cpu().run(run_jobs(cluster.clone(), shared.config.clone())));
        let scim_providers = reloader.select(|config| scim::Providers::new(&config.oidc));
        let policy_mode = reloader.select(|config| config.policy_mode);
        tasks.spawn(follow_config(cluster.clone(), shared.config.clone(), reloader));
        Arc::new(Self {
            control: shared.control(cluster.clone(), streams.clone(), options),
            dns_metrics: publisher.metrics().clone(),
            url: config.url,
            http: OnceLock::new(),
            shared,
            cluster,
            streams,
            sso,
            funnel,
            intake,
            webhook_metrics,
            webhooks,
            oidc,
            scim_providers,
            policy_mode,
        })
    }

    /// Resolves when a task inside a part ends, which only a fault causes; returns the fault.
    pub(super) fn ended(&self) -> impl Future<Output = String> + use<> {
        let cluster = self.cluster.clone();
        let streams = self.streams.clone();
        let control = self.control.clone();
        async move {
            tokio::select! {
                fault = cluster.ended() => fault,
                fault = streams.ended() => fault,
                fault = control.ended() => fault,
            }
        }
    }

    /// Returns what the name server needs to answer for the base domain.
    pub(super) fn zone(&self) -> (Cluster, FunnelNames) {
        (self.cluster.clone(), self.funnel.clone())
    }

    pub(super) fn http(&self) -> &Http {
        self.http.get_or_init(|| self.build_http())
    }

    fn build_http(&self) -> Http {
        let Self { shared, cluster, url, .. } = self;
        let own_api =
            ApiState::remote(cluster, &self.streams, self.policy_mode.clone(), &self.webhooks)
                .with_archive(shared.archive.clone())
                .with_oidc(self.oidc.clone(), url);
        let (api, pages) = match &shared.first {
            None => (own_api, hydrascale_control::router(self.control.clone())),
            Some(first) => (
                first.http().api.for_tailnet(own_api),
                hydrascale_control::tailnet_router(self.control.clone()),
            ),
        };
        let sso = Arc::clone(&self.sso);
        let console = Console {
            is_enabled: shared.has_console.clone(),
            server_url: url.clone(),
            has_sso: Arc::new(move || sso.is_on()),
        };
        let scim = scim::router(url, self.scim_providers.clone(), cluster, &shared.scim_metrics);
        let mut api_routes = hydrascale_api::router(api.clone());
        let mut other_routes = api
            .limit_responses(self.sso.extend(pages))
            .merge(console.router())
            .merge(self.intake.router())
            .merge(api.limit_responses(scim));
        if cluster.is_first() {
            api_routes = own_threads::of_first(api_routes, cluster, &shared.client_runtime);
            other_routes = own_threads::of_pages(other_routes, &shared.client_runtime);
        }
        let mut routes = other_routes.merge(api_routes.clone());
        if !cluster.is_first() {
            routes = own_threads::of_additional(routes, cluster);
        }
        Http { api, api_routes, routes: shared.http_metrics.observe(routes) }
    }
}

impl AsRef<Control> for TailnetServices {
    fn as_ref(&self) -> &Control {
        &self.control
    }
}

impl Shared {
    fn map_streams(
        &self,
        cluster: &Cluster,
        reloader: &mut Reloader<ServiceConfig>,
        retired: &CancellationToken,
    ) -> MapStreams {
        let config = reloader.select(|config| config.netmap.clone());
        match &self.first {
            None => MapStreams::new(cluster.clone(), config, cluster.clock()),
            Some(first) => first.streams.for_tailnet(
                cluster.clone(),
                config,
                retired.clone().cancelled_owned(),
            ),
        }
    }

    fn control(&self, cluster: Cluster, streams: MapStreams, options: ControlOptions) -> Control {
        match &self.first {
            None => Control::new(cluster, streams, options, self.control_metrics.clone()),
            Some(first) => first.control.for_tailnet(cluster, streams, options),
        }
    }
}

/// Passes each reload of the file to the parts of a tailnet. Never returns.
async fn follow_config(cluster: Cluster, file: Reloadable<Config>, parts: Reloader<ServiceConfig>) {
    let update = |file: Arc<Config>| {
        let state = cluster.state();
        // The empty state of a removed tailnet must not select the first tailnet's configuration.
        if state.is_first() == cluster.is_first() {
            parts.replace(file.of_tailnet(&state));
        }
        std::future::ready(())
    };
    file.run(update).await;
}

fn spawn_sso(
    cluster: &Cluster,
    config: Reloadable<OidcConfig>,
    options: &ControlOptions,
    first: Option<&Sso>,
    tasks: &mut JoinSet<()>,
) -> Arc<Sso> {
    let ControlOptions { server_url, clock, noise_key, .. } = options.clone();
    let sso = Arc::new(Sso::new(cluster.clone(), config, server_url, clock, noise_key, first));
    tasks.spawn(cluster.cpu().run(cluster.unless_drill(Arc::clone(&sso).run())));
    sso
}

fn spawn_delivery(
    cluster: &Cluster,
    webhooks: WebhookOptions,
    archive: &Archive,
    options: &ControlOptions,
    tasks: &mut JoinSet<()>,
) -> WebhookMetrics {
    let ControlOptions { server_url, base_domain, clock, .. } = options.clone();
    let delivery =
        Delivery::new(cluster.clone(), webhooks, archive.clone(), server_url, base_domain, clock);
    let metrics = delivery.metrics().clone();
    tasks.spawn(cluster.cpu().run(cluster.unless_drill(delivery.run())));
    metrics
}

/// Starts the tasks that ask nodes for their services, their serial numbers and their health.
fn spawn_probes(
    cluster: &Cluster,
    config: Reloadable<ProbeConfig>,
    streams: &MapStreams,
    tasks: &mut JoinSet<()>,
) {
    let cluster = cluster.clone();
    let c2n = Arc::clone(streams.c2n());
    let cpu = cluster.cpu().clone();
    tasks.spawn(cpu.run(ServiceReporter { cluster: cluster.clone(), c2n: Arc::clone(&c2n) }.run()));
    tasks.spawn(cpu.run(SerialCollector { cluster: cluster.clone(), c2n: Arc::clone(&c2n) }.run()));
    let streams = streams.clone();
    tasks.spawn(cpu.run(config.run(move |config| {
        let of_leader =
            Prober { cluster: cluster.clone(), c2n: Arc::clone(&c2n), config: *config }.run();
        let local = streams.local_prober().run(config.enabled);
        async move {
            tokio::select! {
                () = of_leader => {}
                () = local => {}
            }
        }
    })));
}
