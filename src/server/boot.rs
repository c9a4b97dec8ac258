//! Cluster membership of a starting replica: the identity in its data directory, one obtained with
//! a join token, or a new cluster.

pub(crate) mod first_import;
pub(crate) mod headscale_data;
pub(crate) mod new_cluster;
pub(crate) mod noise_key;
pub(crate) mod rejoin;
mod storage;

use std::future::poll_fn;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use hydrascale_cluster::seal_noise_key;
use hydrascale_config::{ClusterConfig, Config, ConfigErrors};
use hydrascale_proto::state::v1 as pb;
use hydrascale_raft::{
    Bootstrap, BootstrapError, BootstrapOutcome, InitError, JoinError, JoinToken, Keyring,
    RepairConfig, Replica, ReplicaConfig, SealingFileError, SealingKeys, StartError, StateMachine,
    UnsealError,
};
use hydrascale_telemetry::continue_trace;
use hydrascale_types::{KeyParseError, MachinePrivateKey};
use rand::Rng;
use tokio::net::TcpListener;
use tokio::runtime::Handle;

use super::conflicts::ClusterIsLive;
use crate::sealing::source::{self, SealingSourceError};

/// Errors of starting as a member of a cluster.
#[derive(Debug, thiserror::Error)]
pub enum BootError {
    /// A cluster of one replica could not be created.
    #[error(
        "cannot create a cluster in {}; HYDRASCALE_CLUSTER_DATA_DIR selects another directory",
        path.display()
    )]
    Init {
        /// The data directory.
        path: PathBuf,
        /// Cause.
        #[source]
        source: InitError,
    },
    /// The replica could not join a cluster with its token.
    #[error("cannot join the cluster with the token in {}", path.display())]
    Join {
        /// File of the join token.
        path: PathBuf,
        /// Cause.
        #[source]
        source: JoinError,
    },
    /// A replica without data could not take its old place.
    #[error("cannot rejoin the cluster (cluster.rejoin_secret_file)")]
    Rejoin(#[source] JoinError),
    /// A new cluster would lose data, access or names.
    #[error(transparent)]
    NewCluster(#[from] NewClusterRefused),
    /// A new cluster would start with the defaults of misspelled or invalid keys.
    #[error("no new cluster created, because the configuration is invalid:\n{0}")]
    Mistakes(ConfigErrors),
    /// A new cluster would be the second one under its URL.
    #[error(transparent)]
    Live(#[from] ClusterIsLive),
    /// A new cluster that imports nothing would use plain HTTP on the internet.
    #[error(
        "server_url: {0} is plain HTTP under a public name, so API keys would be sent unencrypted \
         and clients could not reconnect after a restart; use https://, with tls_cert_path, \
         tls_letsencrypt_hostname or a proxy that terminates TLS, or use a private IP address"
    )]
    PublicHttp(String),
    /// headscale's database could not be imported into a new cluster.
    #[error("the import from headscale failed: {0}")]
    Import(String),
    /// An identity provider is not available at the creation of a cluster.
    #[error(
        "no new cluster created, because the identity provider {name} is not available: {reason}; \
         correct this, or set only_start_if_oidc_is_available to false"
    )]
    Provider {
        /// Name of the provider.
        name: String,
        /// Cause.
        reason: String,
    },
    /// The replicas configured with `cluster.bootstrap_expect` formed no cluster.
    #[error("cannot form a cluster (cluster.bootstrap_expect)")]
    Bootstrap(#[from] BootstrapError),
    /// A file could not be read.
    #[error("cannot read {what} {}; this user must have access to it", path.display())]
    Read {
        /// Content of the file.
        what: &'static str,
        /// The file.
        path: PathBuf,
        /// Cause.
        #[source]
        source: io::Error,
    },
    /// The token's file contains no join token.
    #[error("no join token in {}; create one with `cluster join-token create`", .0.display())]
    Token(PathBuf),
    /// The key's file contains no key.
    #[error("no Noise private key in {}; correct noise.private_key_path", path.display())]
    NoiseKey {
        /// The key's file.
        path: PathBuf,
        /// Cause.
        #[source]
        source: KeyParseError,
    },
    /// The sealing keys cannot be used.
    #[error(transparent)]
    Sealing(#[from] SealingFileError),
    /// The source of the sealing keys cannot be read.
    #[error(transparent)]
    SealingSource(#[from] SealingSourceError),
    /// The tailnet's secrets cannot be sealed or unsealed.
    #[error(transparent)]
    Sealed(#[from] UnsealError),
    /// The replica did not start.
    #[error(transparent)]
    Start(#[from] StartError),
}

impl BootError {
    /// Returns true if a restart cannot succeed until an operator has fixed the error.
    pub fn needs_operator(&self) -> bool {
        match self {
            Self::Start(error) => error.needs_operator(),
            Self::Rejoin(error) => matches!(error, JoinError::Refused { .. }),
            Self::Sealed(_)
            | Self::NewCluster(_)
            | Self::Mistakes(_)
            | Self::Live(_)
            | Self::PublicHttp(_) => true,
            // Tokens, directories and files may appear between restarts.
            Self::Init { .. }
            | Self::Import(_)
            | Self::Join { .. }
            | Self::Provider { .. }
            | Self::Bootstrap(_)
            | Self::Read { .. }
            | Self::Token(_)
            | Self::NoiseKey { .. }
            | Self::Sealing(_)
            | Self::SealingSource(_) => false,
        }
    }
}

/// A new cluster was not created, because users would lose data, access or names.
#[derive(Debug, thiserror::Error)]
#[error(
    "no new cluster created in {}, because people would lose data or access:\n{}\nCorrect this, \
     continue to use headscale, or accept it with --new-tailnet. If this replica had data, make \
     its data directory available again (cluster.data_dir)",
    dir.display(),
    reasons.join("\n")
)]
pub struct NewClusterRefused {
    pub(super) dir: PathBuf,
    /// Losses, each with the next step, if there is one.
    pub(super) reasons: Vec<String>,
}

/// Converts the configuration for the consensus layer.
///
/// # Errors
/// The sealing keys cannot be read.
pub fn raft_config(config: &ClusterConfig) -> Result<ReplicaConfig, BootError> {
    let mut raft = ReplicaConfig::new(
        &config.data_dir,
        &config.replica_name,
        config.peer_advertise.to_string(),
    );
    raft.peers = config.peers.iter().map(ToString::to_string).collect();
    raft.timing_multiplier = config.timing_multiplier;
    raft.sync_append = config.sync_append;
    raft.snapshot_every = config.snapshot_every;
    raft.log_kept = config.log_kept;
    raft.continue_trace = continue_trace;
    raft.non_voting = config.non_voting;
    raft.spare = config.spare;
    raft.repair = RepairConfig {
        enabled: config.auto_repair,
        zone: config.zone.clone().unwrap_or_default(),
        spare_after: config.spare_after,
        secret_file: config.rejoin_secret_file.clone(),
        verify_interval: config.verify_interval,
    };
    raft.keyring = Keyring::new(source::read(config.sealing_keys.as_ref())?);
    raft.levels.max = config.feature_level_max;
    raft.auto_upgrade = config.auto_upgrade;
    raft.bootstrap = bootstrap(config)?;
    Ok(raft)
}

/// Returns the settings for forming a cluster. The secret is needed only until the replica is a
/// member: a member starts without it.
pub(super) fn bootstrap(config: &ClusterConfig) -> Result<Option<Bootstrap>, BootError> {
    let Some(wanted) = &config.bootstrap else {
        return Ok(None);
    };
    let secret = match SealingKeys::read(&wanted.secret_file) {
        Ok(secret) => secret,
        Err(error) if has_data(config)? => {
            let error = hydrascale_runtime::chain(&error);
            tracing::warn!(
                error,
                "cannot read bootstrap secret; this replica cannot admit new replicas"
            );
            return Ok(None);
        }
        Err(error) => return Err(error.into()),
    };
    Ok(Some(Bootstrap { expect: wanted.expect, secret: Arc::new(secret) }))
}

/// Initializes an empty data directory: joins a cluster with the join token, forms one with the
/// replicas of `cluster.bootstrap_expect`, or, if the configuration has no `cluster:` block,
/// creates a cluster of one replica, as users of headscale expect.
///
/// # Errors
/// See [`BootError`].
///
/// # Cancel safety
/// The next call continues where the cancelled one stopped.
pub(crate) async fn join_or_create_cluster(
    config: &ClusterConfig,
    listener: &TcpListener,
) -> Result<(), BootError> {
    let raft = raft_config(config)?;
    if has_data(config)? {
        return Ok(());
    }
    if let Some(path) = &config.join_token_file {
        join(&raft, path).await?;
    } else if raft.bootstrap.is_some() {
        match Replica::bootstrap_cluster(&raft, listener).await? {
            BootstrapOutcome::Created(cluster_id) => warn_created(&cluster_id, &raft.data_dir),
            BootstrapOutcome::Joined(id) => {
                tracing::info!(replica.id = id.0, "replica joined new cluster")
            }
        }
    } else if !config.explicit && config.rejoin_secret_file.is_none() {
        let path = raft.data_dir.clone();
        let cluster_id =
            Replica::init_cluster(&raft).map_err(|source| BootError::Init { path, source })?;
        warn_created(&cluster_id, &config.data_dir);
    }
    Ok(())
}

/// Returns true if the data directory belongs to a replica, even if its identity is damaged.
pub(super) fn has_data(config: &ClusterConfig) -> Result<bool, StartError> {
    match Replica::is_initialised(&config.data_dir) {
        Err(StartError::Damaged { .. }) => Ok(true),
        initialised => initialised,
    }
}

/// Logs the creation of a cluster as a warning: if the replica should have had data, its directory
/// is missing.
fn warn_created(cluster_id: &str, dir: &Path) {
    let dir = dir.display();
    tracing::warn!(cluster_id, %dir, "no data found: new cluster created");
}

/// Starts the replica of the data directory.
/// Its tasks run on `runtime`.
///
/// # Errors
/// See [`BootError`]. An empty data directory is an error.
pub(crate) async fn start_replica(
    config: &ClusterConfig,
    runtime: &Handle,
    listener: TcpListener,
    machine: Arc<dyn StateMachine>,
) -> Result<Replica, BootError> {
    let mut starting = Box::pin(Replica::start(raft_config(config)?, listener, machine));
    let on_runtime = poll_fn(|context| {
        let _entered = runtime.enter();
        starting.as_mut().poll(context)
    });
    Ok(on_runtime.await?)
}

async fn join(raft: &ReplicaConfig, path: &Path) -> Result<(), BootError> {
    let joined = Replica::join_cluster(raft, &read_join_token(path)?).await;
    let id = joined.map_err(|source| BootError::Join { path: path.to_owned(), source })?;
    tracing::info!(replica.id = id.0, "replica joined cluster");
    Ok(())
}

pub(super) fn read_join_token(path: &Path) -> Result<JoinToken, BootError> {
    let text = hydrascale_runtime::text::read(path).map_err(|source| BootError::Read {
        what: "the join token",
        path: path.to_owned(),
        source,
    })?;
    let token = text.trim().parse();
    token.map_err(|_| BootError::Token(path.to_owned()))
}

/// Builds the command that creates the tailnet if there is none.
///
/// # Errors
/// The key cannot be sealed.
pub(crate) fn init_tailnet(
    config: &Config,
    noise_key: &MachinePrivateKey,
    keys: &SealingKeys,
) -> Result<pb::InitTailnet, BootError> {
    let mut pepper = vec![0; 32];
    rand::rng().fill_bytes(&mut pepper);
    Ok(pb::InitTailnet {
        settings: Some(pb::Settings::from(&config.tailnet.settings)),
        noise_private_key: seal_noise_key(keys, noise_key)?.into(),
        secret_pepper: pepper.into(),
    })
}
