//! Steps of a replica's start. The parent module has their order.

use std::sync::Arc;

use futures::FutureExt;
use hydrascale_archive::Archive;
use hydrascale_backups::BackupMetrics;
use hydrascale_cluster::{AnnouncementRefused, Cluster, Machine};
use hydrascale_config::Config;
use hydrascale_raft::Replica;
use hydrascale_relay::derp::{RelayHandle, RelayListener, RelayServer, ResolvedNames};
use hydrascale_relay::stun::StunServer;
use hydrascale_telemetry::set_log_level;
use tokio::net::TcpListener;
use tokio::runtime::Handle;
use tokio::sync::{Notify, oneshot};
use tokio::task::JoinSet;
use tokio_rustls::TlsAcceptor;

use crate::acme::Acme;
use crate::client_services::{ClientServices, Frontend};
use crate::cluster_tasks::spawn_cluster_tasks;
use crate::conflicts::has_quorum_at;
use crate::error::ServeError;
use crate::listeners::acceptors::Acceptors;
use crate::listeners::{ClientListeners, capacity, http};
use crate::metrics::{MetricsSources, metrics_router};
use crate::preflight::monitor::{self, PreflightMetrics};
use crate::relay::derp_sources::{self, DerpSourceMetrics};
use crate::relay::{self, bootstrap_dns, mesh};
use crate::reload::Reloader;
use crate::{archive, backups, balancer};

/// Values that the steps share.
pub(super) struct Startup<'a> {
    config: &'a Config,
    replica: &'a Replica,
    pub(super) cluster: Cluster,
    pub(super) reloader: Reloader,
    pub(super) tasks: JoinSet<()>,
    acceptors: Acceptors,
    preflight: PreflightMetrics,
    names: Arc<ResolvedNames>,
    archive: Archive,
}

/// Handles of the background tasks.
pub(super) struct Background {
    pub(super) acme: Acme,
    pub(super) announcement_refused: oneshot::Receiver<AnnouncementRefused>,
    /// Requests that the outside DERP maps are read again.
    pub(super) reload_maps: Arc<Notify>,
    derp_sources: DerpSourceMetrics,
    backups: BackupMetrics,
}

impl<'a> Startup<'a> {
    pub(super) fn new(
        config: &'a Config,
        consensus: &Handle,
        replica: &'a Replica,
        machine: Arc<Machine>,
    ) -> Result<Self, ServeError> {
        let mut tasks = JoinSet::new();
        let cluster = {
            let _entered = consensus.enter();
            Cluster::new(Arc::new(replica.clone()), machine, replica.id(), replica.incarnation())
        };
        cluster.measure_transfers();
        tasks.spawn_on(cluster.merge_routine_changes(), consensus);
        crate::additional::check_base_domain(config, &cluster.state())?;
        let mut reloader = Reloader::new(config.clone());
        let own_config = cluster.own_config().clone();
        reloader.apply(move |config| own_config.set(config.summary()));
        let undecided = cluster.undecided().clone();
        reloader.apply(move |config| undecided.set(config.undecided.clone()));
        reloader.apply(|config| set_log_level(config.log.level));
        let raft = replica.clone();
        reloader.apply(move |config| {
            raft.prefer_leader_zone(config.cluster.preferred_leader_zone.clone())
        });
        tasks.spawn(crate::drill::watch(cluster.clone()));
        let names = bootstrap_dns::spawn(config.server_url.host(), &cluster, &mut tasks);
        let acceptors = Acceptors::new(&mut reloader, &cluster, capacity::connection_limits());
        tasks.spawn(acceptors.watch(cluster.clone()));
        let (queue, preflight) = monitor::spawn(reloader.config(), &cluster, &mut tasks);
        replica.set_preflight_queue(queue);
        replica.set_setup_source(crate::setup::source(reloader.config()));
        let archive = archive::start(config, replica, &cluster, &mut tasks);
        Ok(Self { config, replica, cluster, reloader, tasks, acceptors, preflight, names, archive })
    }

    pub(super) fn start_relay(
        &mut self,
        listener: Option<RelayListener>,
    ) -> Result<RelayServer, ServeError> {
        let Self { config, cluster, tasks, acceptors, names, .. } = self;
        relay::start(config, listener, acceptors.relay.clone(), cluster, names.clone(), tasks)
    }

    /// Starts the tasks for certificates, the cluster's records, DERP maps and backups.
    pub(super) fn spawn_background(
        &mut self,
        consensus: &Handle,
        relay: &RelayHandle,
    ) -> Result<Background, ServeError> {
        let Self { config, replica, cluster, reloader, tasks, .. } = self;
        let keyring = replica.keyring();
        relay::spawn_shared_certificate(
            config,
            cluster.clone(),
            keyring.clone(),
            relay.clone(),
            tasks,
        );
        let acme = Acme::spawn(config, cluster, keyring, relay.clone(), tasks);
        let announcement_refused = {
            // Their timers expire when that thread wakes for a heartbeat.
            let _entered = consensus.enter();
            spawn_cluster_tasks(reloader, cluster, relay, &keyring.keys(), tasks)?
        };
        let (reload_maps, derp_sources) = derp_sources::spawn(reloader.config(), cluster, tasks);
        let backups = backups::spawn(reloader, cluster, tasks);
        Ok(Background { acme, announcement_refused, reload_maps, derp_sources, backups })
    }

    /// Starts the tailnets, and accepts clients and administrators.
    pub(super) fn serve_clients(
        &mut self,
        listeners: ClientListeners,
        tls: Option<TlsAcceptor>,
        acme: &Acme,
        relay: &RelayHandle,
    ) -> Result<ClientServices, ServeError> {
        let Self { config, replica, cluster, reloader, tasks, acceptors, names, archive, .. } =
            self;
        let keyring = replica.keyring().clone();
        let clients = ClientServices::start(
            reloader,
            cluster,
            acceptors,
            names.clone(),
            keyring,
            archive.clone(),
            tasks,
        )?;
        let frontend = Frontend { listeners, acceptors, tls, acme, relay: relay.clone() };
        clients.serve(config, frontend, tasks)?;
        Ok(clients)
    }

    /// Starts the streams to the other replicas, and the care of the balancer on this host.
    pub(super) fn spawn_mesh(&mut self, clients: &ClientServices, relay: &RelayHandle) {
        let parts = mesh::Parts {
            relay: relay.clone(),
            c2n: clients.first.streams.c2n().clone(),
            history: self.cluster.history().clone(),
            archive: self.archive.responder(),
            paths: self.cluster.path_links().clone(),
            floating: balancer::spawn(self.reloader.config(), &self.cluster, &mut self.tasks),
        };
        mesh::spawn(self.replica, parts, &mut self.tasks);
    }

    /// Serves the metrics and the debug pages.
    pub(super) fn serve_metrics(
        &mut self,
        listener: TcpListener,
        clients: &ClientServices,
        background: &Background,
        relay: &RelayHandle,
        stun: &StunServer,
    ) {
        let first = &clients.first;
        let sources = MetricsSources {
            cluster: self.cluster.clone(),
            replica: self.replica.clone(),
            relay: relay.metrics(),
            derp_sources: background.derp_sources.clone(),
            acme: background.acme.metrics.clone(),
            stun: stun.metrics(),
            preflight: self.preflight.clone(),
            streams: first.streams.clone(),
            grpc: clients.grpc_metrics.clone(),
            http: first.shared.http_metrics.clone(),
            scim: first.shared.scim_metrics.clone(),
            webhooks: first.webhook_metrics.clone(),
            api: Arc::clone(&first.http().api.limits),
            issuers: Arc::clone(&first.http().api.issuers),
            control: first.shared.control_metrics.clone(),
            oidc: first.sso.metrics().clone(),
            dns: self.config.dns.certificates.then(|| first.dns_metrics.clone()),
            archive: self.archive.metrics().clone(),
            backups: background.backups.clone(),
            limiters: [self.acceptors.client.limiter.clone(), self.acceptors.relay.limiter.clone()],
        };
        let pages = crate::debug::protect(
            clients.debug_pages.clone(),
            first.http().api.clone(),
            self.config.listeners.debug.key_path.clone(),
        );
        let url = self.config.server_url.clone();
        let find_quorum = move || has_quorum_at(url.clone()).boxed();
        let probes = hydrascale_control::probe_router(first.control.clone(), find_quorum);
        let router = metrics_router(sources).merge(pages).merge(probes);
        self.tasks.spawn(http::serve(listener, hydrascale_control::with_security_headers(router)));
    }
}
