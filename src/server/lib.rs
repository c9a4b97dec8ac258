//! Composition root of a replica: binds listeners early, builds each part in dependency order,
//! serves, and drains in the opposite order.

mod acme;
mod additional;
mod alternatives;
mod archive;
mod backups;
mod balancer;
mod boot;
mod client_services;
mod cluster_tasks;
mod conflicts;
mod debug;
mod dns_challenges;
mod drill;
mod error;
mod extra_records;
mod last_good;
mod listeners;
mod metrics;
mod outage_record;
mod own_threads;
mod pipes;
mod policy_file;
mod preflight;
mod reachability;
mod relay;
mod reload;
mod running;
mod runtimes;
mod sealing;
mod setup;
mod systemd;
mod tailnet_services;

use std::sync::Arc;

use hydrascale_raft::Replica;
use tokio::net::TcpListener;
use tokio::runtime::Handle;
use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;

pub use self::additional::NestedDomain;
pub use self::balancer::{STATISTICS_PORT, holds_address, statistics_port};
pub use self::boot::headscale_data::decline_import;
pub use self::boot::new_cluster::{check_init, check_move, check_providers};
pub use self::boot::raft_config;
pub use self::boot::{BootError, NewClusterRefused};
pub use self::conflicts::{ClusterIsLive, check_no_live_cluster, read_successor};
pub use self::error::ServeError;
pub use self::listeners::capacity::raise_open_files_limit;
use self::listeners::tls::ClientTls;
use self::listeners::{Listeners, listen};
pub use self::metrics::stun_metrics_router;
use self::policy_file::PolicyFile;
pub use self::policy_file::PolicyFileError;
pub use self::preflight::{Preflight, StartProblem, Subject, preflight};
pub use self::running::STOP_MAX;
use self::running::{Reload, RunningReplica};
pub use self::sealing::source::SealingSourceError;
pub use self::setup::{Setup, fetch_setup, preview_setup};
use hydrascale_cluster::Machine;
use hydrascale_config::Config;
use hydrascale_telemetry::set_replica_id;

/// Runs a replica until `stop` is cancelled, then drains it. On `reload` the replica reads its
/// configuration, sealing keys, certificates, policy file and DERP maps again.
///
/// # Errors
/// See [`ServeError`].
pub async fn serve(
    config: Config,
    stop: CancellationToken,
    reload: Arc<Notify>,
) -> Result<(), ServeError> {
    let cluster = config.cluster.clone();
    let (_owner, consensus) = runtimes::start_consensus().map_err(ServeError::Threads)?;
    match Box::pin(run_replica(config, &consensus, stop.clone(), reload)).await {
        Err(cause) if boot::rejoin::can_repair(&cluster, &cause) => {
            let _watchdog = systemd::feed_watchdog();
            let ended = Box::pin(boot::rejoin::repair(&cluster, cause));
            stop.run_until_cancelled(ended).await.map_or(Ok(()), Err)
        }
        outcome => outcome,
    }
}

/// Runs the replica under its current id.
async fn run_replica(
    config: Config,
    consensus: &Handle,
    stop: CancellationToken,
    reload: Arc<Notify>,
) -> Result<(), ServeError> {
    raise_open_files_limit();
    Box::pin(preflight(&config, Subject::Starting)).await.enforce()?;
    boot::new_cluster::check_providers_at_start(&config).await?;
    boot::new_cluster::check_no_live_cluster_at_start(&config).await?;
    let client_tls = config.tls.as_ref().map(ClientTls::load).transpose()?;
    let peer_listener = listen("replicas", config.cluster.peer_listen).await?;
    let listeners = Listeners::bind(&config).await?;
    // A replica may wait long for the others that form its cluster. Until then it closes its client
    // listeners, so that clients are refused instead of waiting.
    let may_wait = config.cluster.bootstrap.is_some() || boot::rejoin::is_wiped(&config.cluster);
    let listeners = (!may_wait).then_some(listeners);
    let _watchdog = systemd::feed_watchdog();
    if listeners.is_none() {
        // The operator may start the other replicas only after `systemctl start` has returned.
        systemd::notify_ready("waiting for the other replicas");
    }
    let machine = Arc::new(Machine::new());
    let started = start_member(&config, consensus, peer_listener, machine.clone(), &stop).await;
    let Some(replica) = started? else {
        return Ok(());
    };
    let policy_file = match Box::pin(PolicyFile::open_at_start(&config, &replica, &machine)).await {
        Ok(file) => file,
        Err(error) => {
            replica.shutdown().await;
            return Err(error.into());
        }
    };
    let listeners = match listeners {
        Some(listeners) => listeners,
        None => Listeners::bind(&config).await?,
    };
    let reload = Reload { client_tls, policy_file, requested: reload };
    let starting = RunningReplica::start(&config, consensus, replica, machine, listeners, reload);
    let mut running = Box::pin(starting).await?;
    systemd::notify_ready("serving");
    let outcome = running.run(&stop).await;
    let is_rejoining = outcome.as_ref().is_err_and(ServeError::is_rejoining);
    let may_rejoin =
        outcome.as_ref().is_err_and(|error| boot::rejoin::can_repair(&config.cluster, error));
    if !is_rejoining && !may_rejoin {
        systemd::notify_stopping();
    }
    if outcome.is_ok() || is_rejoining {
        running.wait_for_home_changes().await;
    }
    running.drain().await;
    if is_rejoining && stop.is_cancelled() {
        return Ok(());
    }
    outcome
}

/// Makes the replica a member of its cluster and starts it. Returns once the cluster is formed and
/// headscale's database is imported; `None` if the replica was stopped before.
async fn start_member(
    config: &Config,
    consensus: &Handle,
    peer_listener: TcpListener,
    machine: Arc<Machine>,
    stop: &CancellationToken,
) -> Result<Option<Replica>, ServeError> {
    let joined = Box::pin(boot::rejoin::join_or_rejoin(&config.cluster, &peer_listener));
    let Some(joined) = stop.run_until_cancelled(joined).await else {
        return Ok(None);
    };
    joined?;
    let replica =
        boot::start_replica(&config.cluster, consensus, peer_listener, machine.clone()).await?;
    set_replica_id(replica.id());
    let prepared = Box::pin(async {
        replica.formed().await;
        boot::first_import::run(config, &replica, &machine).await
    });
    let prepared = tokio::select! {
        biased;
        fatal = replica.fatal() => {
            replica.shutdown().await;
            return Err(ServeError::Ended(fatal));
        }
        prepared = stop.run_until_cancelled(prepared) => prepared,
    };
    if let Some(Ok(())) = prepared {
        return Ok(Some(replica));
    }
    replica.shutdown().await;
    prepared.transpose()?;
    Ok(None)
}
