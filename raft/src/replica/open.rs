//! Opens the contents of a data directory, the identity, the certificates and the store, and checks
//! that they belong together.

use std::path::Path;
use std::sync::Arc;

use hydrascale_machine::CONVERTIBLE_LEVEL_MIN;
use hydrascale_runtime::chain;

use crate::backup::RECOVERY_DIR;
use crate::counters::Counters;
use crate::error::StartError;
use crate::fatal::{IoErrorHandler, IoErrorHook};
use crate::fatal_slot::FatalSlot;
use crate::log::engine::{Damage, check_present};
use crate::log::meta;
use crate::log::storage::{OpenError, Storage, StorageConfig};
use crate::trust::identity::{DATABASE_DIR, DataDir, Identity, IdentityError};
use crate::trust::tls::{Credentials, PeerName};
use crate::{
    DiskFailure, Fatal, InitError, LevelError, ReplicaConfig, ReplicaId, blocking, free_space,
};

/// Returns the id of the cluster, if the directory contains the identity of a replica.
pub(super) fn cluster_of(data_dir: &Path) -> Result<Option<String>, StartError> {
    let dir = DataDir::new(data_dir);
    if let Some(next) = dir.next_identity() {
        return Ok(Some(next.cluster_id));
    }
    let identity = dir.identity().map_err(|error| identity_error(&dir, error))?;
    if identity.is_none() && dir.is_half_restored() {
        let path = dir.path().to_owned();
        return Err(StartError::HalfRestored(InitError::HalfRestored { path }));
    }
    if identity.is_none() && data_dir.join(RECOVERY_DIR).exists() {
        return Err(no_identity(&dir));
    }
    Ok(identity.map(|identity| identity.cluster_id))
}

/// Reads the identity of the replica that the directory belongs to.
///
/// # Errors
/// The directory belongs to no replica, or to a removed one.
pub(super) fn read_identity(dir: &DataDir) -> Result<Identity, StartError> {
    let read = |error| identity_error(dir, error);
    let identity = dir.identity().map_err(read)?.ok_or_else(|| no_identity(dir))?;
    if identity.removed {
        return Err(StartError::Removed {
            path: dir.path().to_owned(),
            replica: ReplicaId(identity.replica_id),
        });
    }
    Ok(identity)
}

/// A directory with a store must not get the advice to create a cluster.
fn no_identity(dir: &DataDir) -> StartError {
    let path = dir.path().to_owned();
    if path.join(RECOVERY_DIR).exists() {
        let reason = "`cluster recover` or `cluster convert` was interrupted. Keep the directory, \
                      and run that command again";
        return StartError::ForeignDir { path, reason: reason.to_owned() };
    }
    if !path.join(DATABASE_DIR).join("CURRENT").exists() {
        return StartError::NoIdentity { path };
    }
    let reason = "it has a store, but identity.json is missing. Keep the directory. If `cluster recover` \
                  was interrupted, run it again; otherwise put that file back from a copy, replace \
                  this replica (`cluster replace` on another one), or restore a backup";
    StartError::ForeignDir { path, reason: reason.to_owned() }
}

/// Reads the replica's credentials.
///
/// # Errors
/// They belong to another replica.
pub(super) fn read_credentials(
    dir: &DataDir,
    identity: &Identity,
) -> Result<Credentials, StartError> {
    let read = |error| identity_error(dir, error);
    let credentials = dir.credentials().map_err(read)?;
    let expected = PeerName::new(identity.cluster_id.clone(), identity.replica_id);
    match PeerName::of(&credentials.certificate) {
        Ok(name) if name == expected => Ok(credentials),
        Ok(name) => {
            let reason = format!("its identity is {expected}, its certificate is for {name}");
            Err(damaged(dir.path(), reason))
        }
        Err(error) => Err(damaged(dir.path(), error)),
    }
}

/// Completes a rejoin, and refuses a directory whose damage is known or needs no reading of the
/// store.
pub(super) fn check_dir(dir: &DataDir) -> Result<(), StartError> {
    let adopted = dir.adopt_next();
    if let Some(kept) = adopted.map_err(|error| unreadable(dir.path(), error))? {
        tracing::warn!(dir = %kept.display(), "old data moved aside; replica is rejoining");
    }
    let identity = read_identity(dir)?;
    if let Some(reason) = dir.damage(&identity) {
        let file = dir.damage_file();
        let hint =
            format!("an earlier start found this; to check again, delete {}", file.display());
        return Err(damaged(dir.path(), format!("{reason} ({hint})")));
    }
    let credentials = read_credentials(dir, &identity)?;
    credentials.check().map_err(|error| damaged(dir.path(), error))?;
    match check_present(&dir.path().join(DATABASE_DIR)) {
        Err(error) if identity.has_store && error.source.is::<Damage>() => {
            Err(damaged(dir.path(), error))
        }
        Ok(()) | Err(_) => Ok(()),
    }
}

/// Stores a refusal because of damage. The attempt may have changed the files, so that the next
/// one would not notice it.
pub(super) fn remember_damage(dir: &DataDir, error: &StartError) {
    if let StartError::Damaged { source, .. } = error
        && let Ok(Some(identity)) = dir.identity()
        && dir.damage(&identity).is_none()
        && let Err(error) = dir.note_damage(&identity, chain(&**source))
    {
        tracing::warn!(%error, "cannot store the refusal of the data directory");
    }
}

/// Opens the store with `open`.
pub(super) async fn open_storage(
    config: &ReplicaConfig,
    identity: &Identity,
    fatal: &FatalSlot,
    counters: &Arc<Counters>,
    open: impl FnOnce(&StorageConfig) -> Result<Storage, Opening> + Send + 'static,
) -> Result<Storage, StartError> {
    let settings = StorageConfig {
        sync_append: config.sync_append,
        cluster_id: Some(identity.cluster_id.clone()),
        on_fatal: disk_hook(config.disk_failure, fatal.clone()),
        counters: Arc::clone(counters),
        levels: config.levels,
        clock: config.clock.clone(),
        ..StorageConfig::new(&config.data_dir)
    };
    if let Ok(space) = free_space(&config.data_dir)
        && space.is_critical()
    {
        return Err(StartError::DiskFull { path: config.data_dir.clone(), space });
    }
    let opening = blocking::run(move || open(&settings));
    let opened = opening.await.map_err(|error| StartError::Storage {
        path: config.data_dir.clone(),
        source: error.into(),
    })?;
    opened.map_err(|error| match error {
        Opening::Lost => {
            damaged(&config.data_dir, "the store is missing although the replica ran before")
        }
        Opening::Foreign(reason) => {
            StartError::ForeignDir { path: config.data_dir.clone(), reason }
        }
        Opening::Failed(error @ OpenError::WrongCluster { .. }) => {
            StartError::ForeignDir { path: config.data_dir.clone(), reason: error.to_string() }
        }
        Opening::Failed(OpenError::Refused(reason)) => {
            StartError::ForeignDir { path: config.data_dir.clone(), reason }
        }
        Opening::Failed(error @ OpenError::Format { .. }) => {
            StartError::OtherVersion { path: config.data_dir.clone(), reason: error.to_string() }
        }
        Opening::Failed(OpenError::Level(LevelError::TooNew { active, .. }))
            if active >= CONVERTIBLE_LEVEL_MIN =>
        {
            StartError::Unconverted { path: config.data_dir.clone(), level: active }
        }
        Opening::Failed(OpenError::Level(LevelError::TooNew { active, supported })) => {
            StartError::OtherVersion {
                path: config.data_dir.clone(),
                reason: format!("it has feature level {active}, this version supports {supported}"),
            }
        }
        Opening::Failed(OpenError::Level(error)) => StartError::Level(error),
        Opening::Failed(OpenError::Engine(error)) if error.is_in_use() => {
            StartError::InUse { path: config.data_dir.clone() }
        }
        Opening::Failed(error) if error.is_damage() => damaged(&config.data_dir, error),
        Opening::Failed(error) => {
            StartError::Storage { path: config.data_dir.clone(), source: error.into() }
        }
    })
}

/// Error of opening a store.
pub(super) enum Opening {
    /// The store belongs to another replica.
    Foreign(String),
    /// The store is empty. With it the replica could contradict what it has acknowledged.
    Lost,
    /// The store cannot be read.
    Failed(OpenError),
}

impl From<OpenError> for Opening {
    fn from(error: OpenError) -> Self {
        Self::Failed(error)
    }
}

/// Binds an open store to the identity, or checks that it is bound to it.
pub(super) fn bind(storage: Storage, identity: &Identity) -> Result<Storage, Opening> {
    storage.bind_cluster(&identity.cluster_id).map_err(Opening::Failed)?;
    let own = identity.replica_id.to_be_bytes();
    let stored = storage.fact(meta::REPLICA_ID).map_err(|error| Opening::Failed(error.into()))?;
    match stored {
        None if identity.has_store => return Err(Opening::Lost),
        None => storage.put_facts(&[(meta::REPLICA_ID, &own)]).map_err(Opening::Failed)?,
        Some(stored) if stored.as_ref() == own => {}
        Some(_) => {
            let reason = format!(
                "its identity is replica {}, but its store belongs to another replica",
                identity.replica_id
            );
            return Err(Opening::Foreign(reason));
        }
    }
    let recorded = storage.records().load().cluster().map(|cluster| cluster.cluster_id.clone());
    match recorded {
        Some(recorded) if recorded != identity.cluster_id => Err(Opening::Foreign(format!(
            "its identity belongs to cluster {}, but its state belongs to cluster {recorded}",
            identity.cluster_id
        ))),
        Some(_) | None => Ok(storage),
    }
}

fn disk_hook(on_failure: DiskFailure, fatal: FatalSlot) -> IoErrorHook {
    let report = move |step: &str, reason: &str| {
        fatal.report(Fatal::Storage { reason: format!("{step}: {reason}") });
    };
    match on_failure {
        DiskFailure::Report => Arc::new(report),
        DiskFailure::ExitProcess => {
            let exit = IoErrorHandler::exit();
            Arc::new(move |step, reason| {
                report(step, reason);
                exit(step, reason);
            })
        }
    }
}

/// A directory whose content cannot be used.
pub(super) fn unreadable(path: &Path, source: impl Into<crate::Cause>) -> StartError {
    StartError::Identity { path: path.to_owned(), source: source.into() }
}

fn damaged(path: &Path, source: impl Into<crate::Cause>) -> StartError {
    StartError::Damaged { path: path.to_owned(), source: source.into() }
}

fn identity_error(dir: &DataDir, error: IdentityError) -> StartError {
    match error.is_damage() {
        true => damaged(dir.path(), error),
        false => unreadable(dir.path(), error),
    }
}
