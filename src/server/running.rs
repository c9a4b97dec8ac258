//! Running replica: its parts, the reasons that stop it, and its shutdown.

use std::sync::Arc;
use std::time::Duration;

use hydrascale_cluster::{AnnouncementRefused, Cluster, Machine};
use hydrascale_config::Config;
use hydrascale_config::telemetry::set_log_level;
use hydrascale_net::tasks::Tasks;
use hydrascale_raft::{Keyring, Replica, UnsealError};
use hydrascale_relay::derp::RelayServer;
use hydrascale_relay::stun::StunServer;
use tokio::sync::{Notify, oneshot};
use tokio::task::JoinSet;
use tokio_util::sync::{CancellationToken, DropGuard};

use super::acme::Acme;
use super::boot::BootError;
use super::client_services::{ClientServices, Frontend};
use super::cluster_tasks::spawn_cluster_tasks;
use super::error::ServeError;
use super::listeners::Listeners;
use super::metrics::{MetricsSources, metrics_router};
use super::policy_file::{self, PolicyFile, PolicyFileError};
use super::reload::Reloader;
use super::{backups, conflicts, extra_records, outage_record, relay, sealing};
use crate::listeners::acceptors::Acceptors;
use crate::listeners::tls::{self, ClientTls};
use crate::listeners::{capacity, http};
use crate::relay::{bootstrap_dns, derp_sources, mesh};

/// Time that nodes get at the start of a shutdown to choose another home relay: they measure all
/// relays again, which takes up to 5 s, and report the result.
const HOME_CHANGE_TIMEOUT: Duration = Duration::from_secs(8);
/// Additional time for packets to the old home, from peers that received the new home just before.
const HOME_CHANGE_GRACE: Duration = Duration::from_millis(500);
/// Duration over which relay connections are closed one after another when the replica drains.
const RELAY_DRAIN_DURATION: Duration = Duration::from_secs(2);
/// Time after which the remaining relay connections are aborted.
const RELAY_SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(1);
/// Time that clients get to disconnect before the consensus layer stops.
const CLIENT_DRAIN_TIMEOUT: Duration = Duration::from_secs(12);

/// Time in which the consensus layer transfers leadership and closes its store, except on a very
/// slow host.
const CONSENSUS_SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(5);
/// Time that a supervisor should wait for a replica to stop before it kills it.
pub const STOP_MAX: Duration = HOME_CHANGE_TIMEOUT
    .saturating_add(HOME_CHANGE_GRACE)
    .saturating_add(CLIENT_DRAIN_TIMEOUT)
    .saturating_add(RELAY_SHUTDOWN_TIMEOUT)
    .saturating_add(CONSENSUS_SHUTDOWN_TIMEOUT);

/// Files that a running replica reads again, and the request to read all of its files.
pub(super) struct Reload {
    pub(super) client_tls: Option<ClientTls>,
    pub(super) policy_file: Option<PolicyFile>,
    pub(super) requested: Arc<Notify>,
}

/// Running replica. Dropping it stops all parts immediately.
pub(super) struct RunningReplica {
    replica: Replica,
    cluster: Cluster,
    relay: RelayServer,
    stun: StunServer,
    clients: ClientServices,
    tasks: Tasks,
    outage_recorder: DropGuard,
    announcement_refused: oneshot::Receiver<AnnouncementRefused>,
    policy_refused: oneshot::Receiver<PolicyFileError>,
    unseal_failed: oneshot::Receiver<UnsealError>,
}

impl RunningReplica {
    /// Starts the parts in the order of their dependencies, and accepts clients.
    ///
    /// # Errors
    /// See [`ServeError`].
    pub(super) async fn start(
        config: &Config,
        replica: Replica,
        machine: Arc<Machine>,
        listeners: Listeners,
        reload: Reload,
    ) -> Result<Self, ServeError> {
        let id = replica.id();
        let incarnation = replica.incarnation();
        let cluster = Cluster::new(Arc::new(replica.clone()), machine, id, incarnation);
        crate::additional::check_base_domain(config, &cluster)?;
        let mut reloader = Reloader::new(config.clone());
        let own_config = cluster.own_config().clone();
        reloader.apply(move |config| own_config.set(config.summary()));
        reloader.apply(|config| set_log_level(config.log.level));
        let raft = replica.clone();
        reloader.apply(move |config| {
            raft.prefer_leader_zone(config.cluster.preferred_leader_zone.clone())
        });
        let mut tasks = JoinSet::new();
        let outage_recorder = outage_record::start(&mut reloader, &replica, &cluster, &mut tasks);
        // Relay and STUN start before the replica has caught up: clients without a direct path need
        // them most.
        let names = bootstrap_dns::spawn(config.server_url.host(), &cluster, &mut tasks);
        let acceptors = Acceptors::new(&mut reloader, capacity::connection_limits());
        tasks.spawn(acceptors.watch(cluster.clone()));
        let acceptor = acceptors.relay.clone();
        let relay =
            relay::start(config, listeners.relay, acceptor, &cluster, names.clone(), &mut tasks)?;
        let handle = relay.handle();
        let keyring = replica.keyring().clone();
        let stun = StunServer::start(listeners.stun, &handle.health(), handle.identity());
        relay::spawn_shared_certificate(
            config,
            cluster.clone(),
            keyring.clone(),
            handle,
            &mut tasks,
        );
        let keys = keyring.keys();
        let acme = Acme::spawn(config, &cluster, &keyring, relay.handle(), &mut tasks);
        let announcement_refused =
            spawn_cluster_tasks(&mut reloader, &cluster, &relay.handle(), &keys, &mut tasks)?;
        let tls = reload.client_tls.as_ref().map(ClientTls::acceptor);
        let (reload_maps, derp_sources) =
            derp_sources::spawn(reloader.config(), &cluster, &mut tasks);
        let backups = backups::spawn(&mut reloader, &cluster, &mut tasks);
        conflicts::start(config, &replica, &cluster, &mut tasks).await;
        let clients = ClientServices::start(
            &mut reloader,
            &cluster,
            &acceptors,
            names,
            keyring.clone(),
            &mut tasks,
        );
        let frontend = Frontend {
            listeners: listeners.clients,
            acceptors: &acceptors,
            tls,
            acme: &acme,
            relay: relay.handle(),
        };
        clients.serve(config, frontend, &mut tasks)?;
        let first = &clients.first;
        let parts = mesh::Parts {
            relay: relay.handle(),
            c2n: first.streams.c2n().clone(),
            history: cluster.history().clone(),
            paths: cluster.path_links().clone(),
        };
        mesh::spawn(&replica, parts, &mut tasks);
        if let Some(listener) = listeners.metrics {
            let sources = MetricsSources {
                cluster: cluster.clone(),
                replica: replica.clone(),
                relay: relay.handle().metrics(),
                derp_sources,
                acme: acme.metrics,
                stun: stun.metrics(),
                streams: first.streams.clone(),
                grpc: clients.grpc_metrics.clone(),
                http: first.shared.http_metrics.clone(),
                scim: first.shared.scim_metrics.clone(),
                webhooks: first.webhook_metrics.clone(),
                api: Arc::clone(&first.http().api.limits),
                issuers: Arc::clone(&first.http().api.issuers),
                control: first.shared.control_metrics.clone(),
                oidc: first.sso.metrics().clone(),
                dns: config.dns.certificates.then(|| first.dns_metrics.clone()),
                backups,
                budgets: [acceptors.client.budget, acceptors.relay.budget],
            };
            let pages = crate::debug::router(&cluster, &first.streams, reloader.config());
            let router =
                hydrascale_control::with_security_headers(metrics_router(sources).merge(pages));
            tasks.spawn(http::serve(listener, router));
        }
        let then = vec![relay.handle().reload_certificate(), reload_maps];
        let (unseal_failed, policy_refused) =
            spawn_reload_tasks(reloader, reload, &keyring, &cluster, then, &mut tasks);
        tracing::info!("replica started");
        let tasks = Tasks::new("the replica", tasks);
        Ok(Self {
            replica,
            cluster,
            relay,
            stun,
            clients,
            tasks,
            outage_recorder,
            announcement_refused,
            policy_refused,
            unseal_failed,
        })
    }

    /// Waits until `stop` is cancelled or a part of the replica fails.
    ///
    /// # Errors
    /// The failure that stopped the replica.
    pub(super) async fn run(&mut self, stop: &CancellationToken) -> Result<(), ServeError> {
        tokio::select! {
            // In this order, a specific error wins over the end of the task that reported it.
            biased;
            () = stop.cancelled() => Ok(()),
            fatal = self.replica.fatal() => Err(ServeError::Ended(fatal)),
            Ok(refused) = &mut self.announcement_refused => {
                Err(announcement_error(&refused, &self.replica, &self.cluster).await)
            }
            Ok(refused) = &mut self.policy_refused => Err(refused.into()),
            Ok(sealed) = &mut self.unseal_failed => Err(BootError::from(sealed).into()),
            reason = self.tasks.ended() => Err(ServeError::Fatal(reason)),
            reason = self.clients.first.ended() => Err(ServeError::Fatal(reason)),
            reason = self.relay.ended() => Err(ServeError::Fatal(reason)),
            () = self.stun.ended() => Err(ServeError::Fatal("stun server task ended".to_owned())),
        }
    }

    /// Waits until nodes have chosen another home relay, while the current one still works.
    pub(super) async fn wait_for_home_changes(&self) {
        let homes = self.cluster.home_node_count();
        if homes == 0 || self.cluster.keeps_home_nodes() {
            return;
        }
        tracing::info!(homes, "waiting for nodes to choose another home relay");
        self.cluster.move_home_nodes(HOME_CHANGE_TIMEOUT).await;
        tracing::info!(
            homes = self.cluster.home_node_count(),
            "finished waiting for nodes to change their home relay"
        );
        tokio::time::sleep(HOME_CHANGE_GRACE).await;
    }

    /// Disconnects all clients, transfers leadership, and closes the store.
    pub(super) async fn drain(self) {
        tracing::info!("draining replica");
        self.relay.handle().set_quiet(true);
        let clients =
            tokio::time::timeout(CLIENT_DRAIN_TIMEOUT, self.clients.first.control.shut_down());
        let refresh = async {
            tokio::join!(
                self.clients.first.sso.stop_refreshing(),
                self.clients.additional.stop_refreshing()
            )
        };
        let refresh = tokio::time::timeout(CLIENT_DRAIN_TIMEOUT, refresh);
        let (left, _, ()) = tokio::join!(clients, refresh, self.relay.drain(RELAY_DRAIN_DURATION));
        if left.is_err() {
            tracing::warn!("some clients did not disconnect in time");
        }
        self.relay.shutdown(RELAY_SHUTDOWN_TIMEOUT).await;
        drop(self.outage_recorder);
        self.replica.shutdown().await;
        self.stun.shutdown().await;
        tracing::info!("replica stopped");
    }
}

/// Returns the error for a refused announcement. If the state knows a later start of this replica,
/// the data directory went back in time, and the refusal is stored in it.
async fn announcement_error(
    refused: &AnnouncementRefused,
    replica: &Replica,
    cluster: &Cluster,
) -> ServeError {
    let known = cluster.state().replica(replica.id()).map(|stored| stored.incarnation);
    if known <= Some(replica.incarnation()) {
        return ServeError::Fatal(refused.to_string());
    }
    replica.refuse_dir();
    ServeError::Ended(replica.fatal().await)
}

/// Starts the tasks that read files again: the additional DNS records and the certificates at an
/// interval, and on request the configuration, then the sealing keys, then the certificates, the
/// policy file and the parts in `then`. The returned channels report the errors that stop the
/// replica.
fn spawn_reload_tasks(
    mut reloader: Reloader,
    reload: Reload,
    keyring: &Keyring,
    cluster: &Cluster,
    mut then: Vec<Arc<Notify>>,
    tasks: &mut JoinSet<()>,
) -> (oneshot::Receiver<UnsealError>, oneshot::Receiver<PolicyFileError>) {
    let config = reloader.config();
    let reload_keys = Arc::new(Notify::new());
    let reload_policy = Arc::new(Notify::new());
    then.push(reload_policy.clone());
    let paths = reloader.select(|config| config.tls.clone());
    then.extend(reload.client_tls.map(|tls| tls::spawn(tls, paths, tasks)));
    let unseal_failed = sealing::spawn(
        reloader.select(|config| config.cluster.sealing_keys.clone()),
        keyring.clone(),
        cluster,
        reload_keys.clone(),
        then,
        tasks,
    );
    let policy_refused =
        policy_file::spawn(reload.policy_file, config, cluster, reload_policy, tasks);
    extra_records::spawn(&mut reloader, cluster, tasks);
    tasks.spawn(reloader.run(cluster.clone(), reload.requested, reload_keys));
    (unseal_failed, policy_refused)
}
