//! Running replica: its parts, the reasons that stop it, and its shutdown.

mod startup;

use std::sync::Arc;
use std::time::Duration;

use hydrascale_cluster::{AnnouncementRefused, Cluster, Machine};
use hydrascale_config::Config;
use hydrascale_raft::{Keyring, Replica, UnsealError};
use hydrascale_relay::derp::RelayServer;
use hydrascale_relay::stun::StunServer;
use hydrascale_runtime::tasks::Tasks;
use tokio::runtime::Handle;
use tokio::sync::{Notify, oneshot};
use tokio::task::JoinSet;
use tokio_util::sync::{CancellationToken, DropGuard};

use self::startup::Startup;
use super::boot::BootError;
use super::client_services::ClientServices;
use super::error::ServeError;
use super::listeners::Listeners;
use super::policy_file::{self, PolicyFile, PolicyFileError};
use super::reload::Reloader;
use super::{conflicts, extra_records, last_good, outage_record, sealing};
use crate::listeners::tls::{self, ClientTls};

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
        consensus: &Handle,
        replica: Replica,
        machine: Arc<Machine>,
        listeners: Listeners,
        reload: Reload,
    ) -> Result<Self, ServeError> {
        let mut startup = Startup::new(config, consensus, &replica, machine)?;
        let Startup { reloader, cluster, tasks, .. } = &mut startup;
        let may_have_old_backups = conflicts::old_backups::check(config, cluster).await;
        let search = conflicts::prepare(config, &replica, cluster);
        let outage_recorder = outage_record::start(reloader, &replica, cluster, tasks);
        // Relay and STUN start before the replica has caught up: clients without a direct path need
        // them most.
        let relay = startup.start_relay(listeners.relay)?;
        let handle = relay.handle();
        let stun = StunServer::start(listeners.stun, &handle.health(), handle.identity());
        let background = startup.spawn_background(consensus, &handle)?;
        if may_have_old_backups && let Some(bootstrap) = &config.cluster.bootstrap {
            search.ask_about_backups(bootstrap.expect).await;
        }
        search.ask_at_start().await;
        startup.tasks.spawn(search.run());
        let tls = reload.client_tls.as_ref().map(ClientTls::acceptor);
        let clients = startup.serve_clients(listeners.clients, tls, &background.acme, &handle)?;
        startup.spawn_mesh(&clients, &handle);
        if let Some(listener) = listeners.metrics {
            startup.serve_metrics(listener, &clients, &background, &handle, &stun);
        }
        let Startup { reloader, cluster, mut tasks, .. } = startup;
        let then = vec![handle.reload_certificate(), background.reload_maps];
        let (unseal_failed, policy_refused) =
            spawn_reload_tasks(reloader, reload, replica.keyring(), &cluster, then, &mut tasks);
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
            announcement_refused: background.announcement_refused,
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
        drop(self.tasks);
        self.clients.runtimes.stop().await;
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
    tasks.spawn(last_good::keep(config.clone()));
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
