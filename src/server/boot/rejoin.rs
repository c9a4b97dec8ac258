//! Start of a replica whose data is damaged, lost or outdated: it takes its old place under a new id.

use std::time::Duration;

use hydrascale_config::ClusterConfig;
use hydrascale_raft::{Cause, Fatal, Replica, StartError, is_recovery_interrupted};
use hydrascale_runtime::chain;
use tokio::net::TcpListener;
use tokio::time::timeout;

use super::{BootError, has_data, join_or_create_cluster, raft_config};
use crate::error::ServeError;
use crate::listeners::listen;
use crate::systemd;

/// Time after which a replica without data tries its join token or the bootstrap again.
const REJOIN_TIMEOUT: Duration = Duration::from_secs(30);

/// Returns true if the replica has no data and may wait for its old place.
pub(crate) fn is_wiped(config: &ClusterConfig) -> bool {
    config.auto_repair
        && config.rejoin_secret_file.is_some()
        && has_data(config).is_ok_and(|exists| !exists)
}

/// Like [`join_or_create_cluster`]. If that leaves the replica without data, it rejoins with the
/// secret: its token is used up, or its cluster was formed long ago.
pub(crate) async fn join_or_rejoin(
    config: &ClusterConfig,
    listener: &TcpListener,
) -> Result<(), BootError> {
    loop {
        let joined = join_or_create_cluster(config, listener).await;
        let raft = raft_config(config)?;
        if !is_wiped(config) || is_recovery_interrupted(&raft).unwrap_or(true) {
            return joined;
        }
        if let Err(error) = &joined {
            tracing::info!(reason = chain(error), "replica cannot join; trying the rejoin secret");
        }
        match timeout(REJOIN_TIMEOUT, Replica::rejoin_cluster(&raft, listener)).await {
            Ok(Ok(_)) => return Ok(()),
            Ok(Err(error)) if joined.is_ok() => return Err(BootError::Rejoin(error)),
            Ok(Err(error)) => {
                tracing::warn!(error = chain(&error), "replica cannot rejoin");
                return joined;
            }
            Err(_) => {}
        }
    }
}

/// Returns true if a new id may overcome `error`. A removed id proves nothing, so its replica needs
/// the secret, with which it gets only the place of a silent member with its name and address.
pub(crate) fn can_repair(config: &ClusterConfig, error: &ServeError) -> bool {
    let is_removed = matches!(
        error,
        ServeError::Ended(Fatal::Removed)
            | ServeError::Boot(BootError::Start(StartError::Removed { .. }))
    );
    matches!(error, ServeError::Boot(BootError::Start(StartError::Damaged { .. })))
        || (is_removed && config.auto_repair && config.rejoin_secret_file.is_some())
}

/// Gets a new id for a replica that has stopped with `cause`. Returns the end of this start: either
/// the request for another one, or the cause.
pub(crate) async fn repair(config: &ClusterConfig, cause: ServeError) -> ServeError {
    let rejoined = async {
        let listener = listen("replicas", config.peer_listen).await?;
        Ok::<_, Cause>(Replica::rejoin_cluster(&raft_config(config)?, &listener).await?)
    };
    tracing::error!(error = chain(&cause), "data directory cannot be used; trying to rejoin");
    let waiting = async {
        // systemd would stop a start that waits for long.
        tokio::time::sleep(Duration::from_secs(5)).await;
        systemd::notify_ready("waiting to rejoin the cluster");
        std::future::pending().await
    };
    let rejoined = tokio::select! {
        rejoined = rejoined => rejoined,
        never = waiting => never,
    };
    match rejoined {
        Ok(replica) => ServeError::Ended(Fatal::Rejoining { replica }),
        Err(error) => {
            tracing::error!(error = chain(&*error), "replica cannot rejoin");
            cause
        }
    }
}
