//! Start of the tailnets, and of the listeners through which clients and administrators reach them.

use std::sync::Arc;

use axum::Router;
use hydrascale_api::ApiState;
use hydrascale_api::grpc::GrpcMetrics;
use hydrascale_archive::Archive;
use hydrascale_cluster::Cluster;
use hydrascale_config::Config;
use hydrascale_control::{ControlMetrics, ControlOptions, Transport, session_router};
use hydrascale_identity::oidc::with_stored_provider;
use hydrascale_identity::scim::ScimMetrics;
use hydrascale_net::clock::Clock;
use hydrascale_net::version::VersionInfo;
use hydrascale_raft::Keyring;
use hydrascale_relay::derp::{BootstrapDns, RelayHandle, ResolvedNames};
use tokio::task::JoinSet;
use tokio_rustls::TlsAcceptor;
use tokio_util::sync::CancellationToken;

use super::acme::Acme;
use super::additional::AdditionalTailnets;
use super::error::ServeError;
use super::listeners::{ClientListeners, cannot_listen};
use super::reload::Reloader;
use super::runtimes::Runtimes;
use super::tailnet_services::{Http, Shared, TailnetServices};
use super::{own_threads, relay, sealing};
use crate::listeners::acceptors::Acceptors;
use crate::listeners::local_socket::PeerUserListener;
use crate::listeners::{grpc, http};
use crate::metrics::http::HttpMetrics;

/// Parts that serve clients and administrators.
pub(super) struct ClientServices {
    pub(super) first: Arc<TailnetServices>,
    pub(super) additional: Arc<AdditionalTailnets>,
    pub(super) grpc_metrics: GrpcMetrics,
    /// Debug pages, without a check of the caller.
    pub(super) debug_pages: Router,
    pub(super) runtimes: Runtimes,
}

/// Sockets for clients, and the parts that handle a connection before it reaches a tailnet.
pub(super) struct Frontend<'a> {
    pub(super) listeners: ClientListeners,
    pub(super) acceptors: &'a Acceptors,
    pub(super) tls: Option<TlsAcceptor>,
    pub(super) acme: &'a Acme,
    pub(super) relay: RelayHandle,
}

impl ClientServices {
    /// Starts the first tailnet, which never stops, and the task that starts the others on demand.
    pub(super) fn start(
        reloader: &mut Reloader,
        cluster: &Cluster,
        acceptors: &Acceptors,
        names: Arc<ResolvedNames>,
        keyring: Keyring,
        archive: Archive,
        tasks: &mut JoinSet<()>,
    ) -> Result<Self, ServeError> {
        let runtimes = Runtimes::start().map_err(ServeError::Threads)?;
        let noise_key = sealing::noise_key_source(keyring);
        let in_effect =
            with_stored_provider(reloader.config(), cluster.clone(), Arc::clone(&noise_key), tasks);
        let config = in_effect.get().of_tailnet(&cluster.state());
        let shared = Arc::new(Shared {
            config: in_effect,
            archive,
            has_console: reloader.select(|config| config.has_console),
            control_options: ControlOptions {
                noise_key,
                bootstrap_names: Arc::new(move || names.addresses()),
                clock: Clock::new(cluster.clock()),
                trusted_proxies: acceptors.client.trusted_proxies.clone(),
                ..ControlOptions::new(&config.url, VersionInfo::of_program())
            },
            control_metrics: ControlMetrics::default(),
            scim_metrics: ScimMetrics::default(),
            http_metrics: HttpMetrics::default(),
            client_runtime: runtimes.clients.clone(),
            first: None,
        });
        let never = CancellationToken::new();
        let first = {
            let _entered = runtimes.clients.enter();
            TailnetServices::start(shared, cluster.clone(), config, never, tasks)
        };
        tasks.spawn(first.control.clone().report_overload());
        let additional = AdditionalTailnets::spawn(&first, tasks);
        let debug_pages = crate::debug::router(cluster, &first.streams, reloader.config());
        Ok(Self { first, additional, grpc_metrics: GrpcMetrics::default(), debug_pages, runtimes })
    }

    /// Serves the tailnets on the client port, the DNS port, the gRPC port and the local socket.
    pub(super) fn serve(
        &self,
        config: &Config,
        frontend: Frontend<'_>,
        tasks: &mut JoinSet<()>,
    ) -> Result<(), ServeError> {
        let Frontend { listeners, acceptors, tls, acme, relay } = frontend;
        let TailnetServices { shared, control, dns_metrics, .. } = &*self.first;
        let Http { api, api_routes, routes } = self.first.http();
        let client_port = listeners
            .port
            .listen()
            .map_err(|source| cannot_listen("clients", config.listeners.client, source))?;
        if let Some(server) = listeners.name_server {
            let (cluster, funnel) = self.first.zone();
            server.spawn(cluster, funnel, self.additional.zones(), dns_metrics.clone(), tasks);
        }
        let replica_routes = shared.http_metrics.observe(relay.routes().merge(acme.routes()));
        let all_routes = self.route_by_tailnet(routes.clone().merge(replica_routes), api);
        let router = hydrascale_control::with_security_headers(all_routes);
        acme.spawn_listener(config, control, &acceptors.challenges, tasks);
        if let Some((port, addr)) = listeners.http.zip(config.listeners.http) {
            tasks.spawn(hydrascale_control::serve(
                control.clone(),
                port.listen().map_err(|source| cannot_listen("clients", addr, source))?,
                acceptors.client.clone(),
                Transport::Plain,
                own_threads::of_pages(session_router(control.clone()), &self.runtimes.clients)
                    .merge(acme.redirect_routes(config)),
            ));
        }
        let transport = acme.transport(config, tls, &router);
        if let Some(addr) = config.listeners.grpc {
            tasks.spawn(grpc::listen(
                addr,
                acceptors.grpc.clone(),
                control.clone(),
                transport.clone(),
                self.with_grpc(self.route_by_tailnet(api_routes.clone(), api)),
            ));
        }
        tasks.spawn(hydrascale_control::serve(
            control.clone(),
            client_port,
            acceptors.client.clone(),
            relay::share_port(config, relay, transport),
            router,
        ));
        tasks.spawn(http::serve(PeerUserListener(listeners.local_socket), self.local_routes()));
        Ok(())
    }

    fn local_routes(&self) -> Router {
        let runtime = &self.runtimes.local;
        let api = self.first.http().api.local();
        let commands = own_threads::of_local(hydrascale_api::router(api.clone()), runtime);
        own_threads::of_pages(hydrascale_control::router(self.first.control.clone()), runtime)
            .merge(self.with_grpc(self.route_by_tailnet(commands, &api)))
            .merge(hydrascale_api::grpc::reflection())
            .merge(self.debug_pages.clone())
    }

    fn route_by_tailnet(&self, first: Router, api: &ApiState) -> Router {
        hydrascale_api::with_additional_tailnets(first, api.clone(), self.additional.routes())
    }

    fn with_grpc(&self, rest: Router) -> Router {
        hydrascale_api::grpc::router(rest.clone(), &self.grpc_metrics).merge(rest)
    }
}
