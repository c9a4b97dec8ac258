//! Parts that serve one further tailnet. They get its handle, and have no other.

use std::sync::{Arc, OnceLock};

use axum::Router;
use hydrascale_acme::dns_challenge::FunnelNames;
use hydrascale_api::ApiState;
use hydrascale_cluster::{Cluster, run_jobs, spawn_route_approval};
use hydrascale_config::{Config, ProbeConfig, ServiceConfig};
use hydrascale_console::Console;
use hydrascale_control::{Control, ControlOptions};
use hydrascale_identity::oidc::Sso;
use hydrascale_identity::scim::{self, ScimMetrics};
use hydrascale_maps::map_stream::MapStreams;
use hydrascale_net::reloadable::Reloadable;
use hydrascale_net::tasks::Tasks;
use hydrascale_types::TailnetId;
use hydrascale_webhooks::{Delivery, Destinations, WebhookOptions};
use tokio::sync::Notify;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

use crate::client_services::spawn_prober;
use crate::dns_challenges;
use crate::http_metrics::HttpMetrics;

/// Parts of the first tailnet, from which those of the others are made.
pub(crate) struct FirstTailnet {
    pub(crate) config: Reloadable<Config>,
    pub(crate) has_console: Reloadable<bool>,
    pub(crate) probes: Reloadable<ProbeConfig>,
    pub(crate) control: (Control, ControlOptions),
    pub(crate) api: ApiState,
    pub(crate) scim_metrics: ScimMetrics,
    pub(crate) http_metrics: HttpMetrics,
}

pub(super) struct Services {
    first: Arc<FirstTailnet>,
    config: ServiceConfig,
    cluster: Cluster,
    streams: MapStreams,
    control: Control,
    pub(super) sso: Arc<Sso>,
    webhooks: WebhookOptions,
    /// Built at the first HTTP request, because clients need none of these routes.
    router: OnceLock<Router>,
}

impl AsRef<Control> for Services {
    fn as_ref(&self) -> &Control {
        &self.control
    }
}

impl Services {
    /// Starts the parts, whose tasks run until `retired`; `None` if the tailnet does not exist.
    /// `failed` is notified if a task ends earlier.
    pub(super) fn start(
        first: Arc<FirstTailnet>,
        id: TailnetId,
        config: ServiceConfig,
        (retired, failed): (CancellationToken, Arc<Notify>),
    ) -> Option<Arc<Self>> {
        let (cluster, mut tasks) = (first.api.cluster.open(id)?, JoinSet::new());
        let netmap = config.netmap.clone().into();
        let streams = first.api.streams.for_tailnet(
            cluster.clone(),
            netmap,
            retired.clone().cancelled_owned(),
        );
        let funnel = dns_challenges::funnel_names(&streams, &config.funnel_addresses);
        let challenges = dns_challenges::spawn(&first.config.get(), &cluster, funnel, &mut tasks);
        let options = ControlOptions {
            server_url: config.url.clone(),
            base_domain: config.netmap.dns.base_domain.clone().into(),
            challenges: config.netmap.dns.certificates.then_some(challenges),
            retired: retired.clone(),
            ..first.control.1.clone()
        };
        let (url, clock, noise_key) =
            (config.url.clone(), options.clock.clone(), Arc::clone(&options.noise_key));
        let webhooks = WebhookOptions {
            // `webhooks.allowed_networks` are the operator's networks.
            destinations: Destinations::new(Reloadable::default()),
            noise_key: Arc::clone(&noise_key),
        };
        let domain = options.base_domain.clone();
        tasks.spawn(
            Delivery::new(cluster.clone(), webhooks.clone(), url.clone(), domain, clock.clone())
                .run(),
        );
        let services = Self {
            sso: Arc::new(Sso::new(
                cluster.clone(),
                config.oidc.clone().into(),
                url,
                clock,
                noise_key,
            )),
            control: first.control.0.for_tailnet(cluster.clone(), streams.clone(), options),
            router: OnceLock::new(),
            first,
            config,
            cluster,
            streams,
            webhooks,
        };
        services.spawn_tasks(tasks, retired, failed);
        Some(Arc::new(services))
    }

    fn spawn_tasks(&self, mut tasks: JoinSet<()>, retired: CancellationToken, failed: Arc<Notify>) {
        let (cluster, streams) = (self.cluster.clone(), self.streams.clone());
        let (control, sso) = (self.control.clone(), Arc::clone(&self.sso));
        spawn_route_approval(cluster.clone(), &mut tasks);
        tasks.spawn(run_jobs(cluster.clone(), self.first.config.clone()));
        spawn_prober(self.first.probes.clone(), &cluster, &streams, &mut tasks);
        tasks.spawn(Arc::clone(&sso).run());
        let (id, tasks) = (cluster.state().id(), Tasks::new("a further tailnet", tasks));
        tokio::spawn(async move {
            let fault = tokio::select! {
                biased;
                // A refresh that is dropped could lose a rotated token.
                () = retired.cancelled() => return sso.stop_refreshing().await,
                fault = tasks.ended() => fault,
                fault = cluster.ended() => fault,
                fault = streams.ended() => fault,
                fault = control.ended() => fault,
            };
            if !retired.is_cancelled() {
                tracing::error!(tailnet.id = id.0, fault, "task of a tailnet ended");
                failed.notify_one();
            }
        });
    }

    /// Returns the routes below the tailnet's URL.
    pub(super) fn router(&self) -> Router {
        self.router.get_or_init(|| self.build_router()).clone()
    }

    fn build_router(&self) -> Router {
        let (first, ServiceConfig { url, oidc, .. }) = (&self.first, &self.config);
        let api = first.api.for_tailnet(
            (&self.cluster, &self.streams),
            &self.webhooks,
            (oidc.clone(), url),
        );
        let has_sso = self.sso.is_on();
        let console = Console {
            is_enabled: first.has_console.clone(),
            server_url: url.clone(),
            has_sso: Arc::new(move || has_sso),
        };
        let providers = scim::Providers::new(oidc).into();
        let router = self
            .sso
            .extend(hydrascale_control::tailnet_router(self.control.clone()))
            .merge(hydrascale_api::router(api))
            .merge(console.router())
            .merge(scim::router(url, providers, &self.cluster, &first.scim_metrics));
        first.http_metrics.observe(router)
    }

    /// Returns what the name server needs to answer for the base domain.
    pub(super) fn zone(&self) -> (Cluster, FunnelNames) {
        let funnel = dns_challenges::funnel_names(&self.streams, &self.config.funnel_addresses);
        (self.cluster.clone(), funnel)
    }
}
