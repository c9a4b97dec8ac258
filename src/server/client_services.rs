//! Start of the parts that serve clients and administrators.

use std::sync::Arc;

use axum::Router;
use hydrascale_acme::dns_challenge::DnsMetrics;
use hydrascale_api::ApiState;
use hydrascale_api::grpc::GrpcMetrics;
use hydrascale_cluster::Cluster;
use hydrascale_config::{Config, ProbeConfig};
use hydrascale_console::Console;
use hydrascale_control::{Control, ControlMetrics, ControlOptions};
use hydrascale_identity::oidc::Sso;
use hydrascale_identity::scim;
use hydrascale_identity::scim::ScimMetrics;
use hydrascale_maps::c2n::{Prober, ServiceReporter};
use hydrascale_maps::map_stream::MapStreams;
use hydrascale_net::clock::Clock;
use hydrascale_net::reloadable::Reloadable;
use hydrascale_net::version::VersionInfo;
use hydrascale_raft::Keyring;
use hydrascale_relay::derp::{BootstrapDns, RelayHandle, ResolvedNames};
use hydrascale_webhooks::WebhookMetrics;
use tokio::task::JoinSet;
use tokio_rustls::TlsAcceptor;

use super::acceptors::Acceptors;
use super::acme::Acme;
use super::error::ServeError;
use super::further::{FirstTailnet, FurtherTailnets};
use super::http_metrics::HttpMetrics;
use super::listeners::{ClientListeners, cannot_listen};
use super::local_socket::PeerUserListener;
use super::reload::Reloader;
use super::{dns_challenges, grpc, http, relay, sealing, webhooks};

/// Parts that serve clients and administrators.
pub(super) struct ClientServices {
    pub(super) control: Control,
    pub(super) sso: Arc<Sso>,
    pub(super) further: Arc<FurtherTailnets>,
    pub(super) streams: MapStreams,
    pub(super) scim_metrics: ScimMetrics,
    pub(super) webhook_metrics: WebhookMetrics,
    pub(super) api_limits: Arc<hydrascale_api::ApiLimits>,
    pub(super) issuers: Arc<hydrascale_identity::federation::Issuers>,
    pub(super) grpc_metrics: GrpcMetrics,
    pub(super) http_metrics: HttpMetrics,
    pub(super) metrics: ControlMetrics,
    pub(super) dns_metrics: Option<DnsMetrics>,
}

/// Builds the routes, and serves them on the client port, the gRPC port and the local socket.
pub(super) fn serve_clients(
    reloader: &mut Reloader,
    (listeners, acceptors): (ClientListeners, &Acceptors),
    (tls, acme, relay): (Option<TlsAcceptor>, &Acme, RelayHandle),
    cluster: &Cluster,
    (names, keyring): (Arc<ResolvedNames>, Keyring),
    tasks: &mut JoinSet<()>,
) -> Result<ClientServices, ServeError> {
    let config = &*reloader.config().get();
    let streams =
        MapStreams::new(cluster.clone(), reloader.select(Config::netmap), cluster.clock());
    let metrics = ControlMetrics::default();
    let funnel = dns_challenges::funnel_names(&streams, &config.funnel_addresses);
    let publisher = dns_challenges::spawn(config, cluster, funnel.clone(), tasks);
    let challenges = config.dns.certificates.then(|| Arc::clone(&publisher));
    let dns_metrics = challenges.as_ref().map(|it| it.metrics().clone());
    let options = ControlOptions {
        base_domain: reloader.select(|config| config.dns.base_domain.clone()),
        noise_key: sealing::noise_key_source(keyring),
        bootstrap_names: Arc::new(move || names.addresses()),
        challenges,
        clock: Clock::new(cluster.clock()),
        trusted_proxies: acceptors.client.trusted_proxies.clone(),
        ..ControlOptions::new(config.server_url.as_str(), VersionInfo::of_program())
    };
    let oidc = reloader.select(|config| config.oidc.clone());
    let sso = spawn_sso(reloader, cluster, &options, tasks);
    let (webhooks, webhook_metrics) = webhooks::spawn(reloader, cluster, &options, tasks);
    let control = Control::new(cluster.clone(), streams.clone(), options.clone(), metrics.clone());
    tasks.spawn(control.clone().report_overload());
    let policy_mode = reloader.select(|config| config.policy.mode);
    let api_state = ApiState::remote(cluster, &streams, policy_mode, &webhooks)
        .with_oidc(oidc, config.server_url.as_str());
    let remote = hydrascale_api::router(api_state.clone());
    let scim_metrics = ScimMetrics::default();
    let router = sso
        .extend(hydrascale_control::router(control.clone()))
        .merge(remote.clone())
        .merge(relay.routes())
        .merge(console(reloader, &sso))
        .merge(scim_routes(reloader, cluster, &scim_metrics));
    let probes = reloader.select(|config| config.probes);
    spawn_prober(probes.clone(), cluster, &streams, tasks);
    let addr = config.listeners.client;
    let client_port = listeners.port.listen();
    let client_port = client_port.map_err(|source| cannot_listen("clients", addr, source))?;
    let http_metrics = HttpMetrics::default();
    let first = FirstTailnet {
        config: reloader.config(),
        has_console: reloader.select(|config| config.has_console),
        probes,
        control: (control.clone(), options),
        api: api_state.clone(),
        scim_metrics: scim_metrics.clone(),
        http_metrics: http_metrics.clone(),
    };
    let further = FurtherTailnets::spawn(first, tasks);
    if let Some(server) = listeners.name_server {
        server.spawn(
            (cluster.clone(), funnel),
            further.zones(),
            publisher.metrics().clone(),
            tasks,
        );
    }
    let front = |first: Router, api: &ApiState| {
        hydrascale_api::with_further_tailnets(first, api.clone(), further.routes())
    };
    let router = front(http_metrics.observe(router.merge(acme.routes())), &api_state);
    let router = hydrascale_control::with_security_headers(router);
    acme.spawn_listener(config, (&control, &acceptors.challenges), tasks);
    let transport = acme.transport(config, tls, &router);
    let grpc_metrics = GrpcMetrics::default();
    let with_grpc =
        |rest: Router| hydrascale_api::grpc::router(rest.clone(), &grpc_metrics).merge(rest);
    if let Some(addr) = config.listeners.grpc {
        tasks.spawn(grpc::listen(
            (addr, acceptors.grpc.clone()),
            control.clone(),
            transport.clone(),
            with_grpc(front(remote, &api_state)),
        ));
    }
    tasks.spawn(hydrascale_control::serve(
        control.clone(),
        (client_port, acceptors.client.clone()),
        relay::share_port(config, relay, transport),
        router,
    ));
    let local = hydrascale_control::router(control.clone())
        .merge(with_grpc(front(hydrascale_api::router(api_state.local()), &api_state.local())))
        .merge(hydrascale_api::grpc::reflection());
    tasks.spawn(http::serve(PeerUserListener(listeners.local_socket), local));
    Ok(ClientServices {
        control,
        sso,
        further,
        streams,
        scim_metrics,
        webhook_metrics,
        api_limits: api_state.limits,
        issuers: api_state.issuers,
        grpc_metrics,
        http_metrics,
        metrics,
        dns_metrics,
    })
}

fn spawn_sso(
    reloader: &mut Reloader,
    cluster: &Cluster,
    options: &ControlOptions,
    tasks: &mut JoinSet<()>,
) -> Arc<Sso> {
    let sso = Arc::new(Sso::new(
        cluster.clone(),
        reloader.select(|config| config.oidc.clone()),
        options.server_url.clone(),
        options.clock.clone(),
        Arc::clone(&options.noise_key),
    ));
    tasks.spawn(Arc::clone(&sso).run());
    sso
}

fn scim_routes(reloader: &mut Reloader, cluster: &Cluster, metrics: &ScimMetrics) -> Router {
    let config = reloader.config().get();
    let providers = reloader.select(|config| scim::Providers::new(&config.oidc));
    scim::router(config.server_url.as_str(), providers, cluster, metrics)
}

fn console(reloader: &mut Reloader, sso: &Arc<Sso>) -> Router {
    let sso = Arc::clone(sso);
    let console = Console {
        is_enabled: reloader.select(|config| config.has_console),
        server_url: reloader.config().get().server_url.as_str().to_owned(),
        has_sso: Arc::new(move || sso.is_on()),
    };
    console.router()
}

pub(super) fn spawn_prober(
    probes: Reloadable<ProbeConfig>,
    cluster: &Cluster,
    streams: &MapStreams,
    tasks: &mut JoinSet<()>,
) {
    let (cluster, c2n) = (cluster.clone(), Arc::clone(streams.c2n()));
    let reporter = ServiceReporter { cluster: cluster.clone(), c2n: Arc::clone(&c2n) };
    tasks.spawn(reporter.run());
    tasks.spawn(probes.run(move |config| {
        let prober = Prober { cluster: cluster.clone(), c2n: Arc::clone(&c2n), config: *config };
        prober.run()
    }));
}
