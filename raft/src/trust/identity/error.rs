//! Errors of creating and reading a data directory's identity.

use std::io;
use std::path::PathBuf;

use crate::{Cause, ReplicaId};

/// Error reading a directory's identity.
#[derive(Debug, thiserror::Error)]
pub(crate) enum IdentityError {
    /// A file cannot be read or written.
    #[error("cannot read or write {}", path.display())]
    Io {
        /// Path of the file.
        path: PathBuf,
        /// Cause.
        #[source]
        source: io::Error,
    },
    /// A file is absent.
    #[error("{} is missing", path.display())]
    Missing {
        /// Path of the file.
        path: PathBuf,
    },
    /// A file does not contain the expected JSON.
    #[error("{} is not valid JSON of the expected form", path.display())]
    Malformed {
        /// Path of the file.
        path: PathBuf,
        /// Cause.
        #[source]
        source: serde_json::Error,
    },
    /// A key or certificate is damaged.
    #[error("{} is damaged", path.display())]
    Damaged {
        /// Path of the file.
        path: PathBuf,
        /// Cause.
        #[source]
        source: Cause,
    },
}

impl IdentityError {
    /// Returns true if a file is missing or has invalid content, so that no retry succeeds.
    pub(crate) fn is_damage(&self) -> bool {
        !matches!(self, Self::Io { source, .. } if source.kind() != io::ErrorKind::InvalidData)
    }
}

/// Error of initialising a data directory.
#[derive(Debug, thiserror::Error)]
pub enum InitError {
    /// The data directory already belongs to a replica.
    #[error(
        "data directory {} already belongs to replica {replica} of cluster {cluster_id}; choose an \
         empty directory",
        path.display()
    )]
    InUse {
        /// Path of the directory.
        path: PathBuf,
        /// UUID of the cluster that the directory belongs to.
        cluster_id: String,
        /// Replica that the directory belongs to.
        replica: ReplicaId,
    },
    /// The data directory contains files of something else.
    #[error(
        "data directory {} is not empty: it contains {found}; choose an empty directory",
        path.display()
    )]
    NotEmpty {
        /// Path of the directory.
        path: PathBuf,
        /// Name of one file found in it.
        found: String,
    },
    /// A restore into the data directory was interrupted or is still running.
    #[error(
        "data directory {} is incomplete: a `backup restore` was interrupted or is still running; \
         run `backup restore` again to start over, or delete the directory",
        path.display()
    )]
    HalfRestored {
        /// Path of the directory.
        path: PathBuf,
    },
    /// A value of the configuration is invalid.
    #[error("invalid {field}: {reason}")]
    Config {
        /// Name of the configuration field.
        field: &'static str,
        /// Reason and valid values.
        reason: String,
    },
    /// The directory cannot be written.
    #[error("cannot prepare data directory {}", path.display())]
    DataDir {
        /// Path of the directory.
        path: PathBuf,
        /// Cause.
        #[source]
        source: io::Error,
    },
    /// Keys or certificates cannot be created.
    #[error("cannot create the cluster's certificates")]
    Certificates(#[source] Cause),
}
