//! Errors that end an import.

use hydrascale_cluster::{ProposeError, ReadError};

/// Error that ends an import. Only [`Self::Cluster`] can occur after something was written.
#[derive(Debug, thiserror::Error)]
pub enum ImportError {
    /// A database or a file cannot be read.
    #[error("cannot read {name}: {reason}")]
    Read {
        /// Name of the database or the file.
        name: String,
        /// Cause of the failure.
        reason: String,
    },
    /// The version of the database is not supported.
    #[error(
        "the database is not one of headscale 0.22.3 to 0.30: {0}; upgrade an older headscale \
         first, or use a newer Hydrascale"
    )]
    Version(String),
    /// The policy cannot be imported.
    #[error(
        "the policy cannot be imported, and without it all nodes could connect to each other: {0}"
    )]
    Policy(String),
    /// The import conflicts with the tailnet.
    #[error("the import conflicts with this cluster: {0}")]
    Conflict(String),
    /// The cluster did not accept a change.
    #[error(transparent)]
    Cluster(#[from] ProposeError),
}

impl ImportError {
    pub(super) fn read(name: impl ToString, reason: impl ToString) -> Self {
        Self::Read {
            name: name.to_string(),
            reason: reason.to_string(),
        }
    }
}

impl From<ReadError> for ImportError {
    fn from(ReadError { reason }: ReadError) -> Self {
        Self::Cluster(ProposeError::Unavailable { reason })
    }
}
