//! Errors that end an import.

use crate::cluster::{ProposeError, ReadError};

/// Error that ends an import. Only [`Self::Cluster`] can occur after something was written.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ImportError {
    #[error("cannot read {name}: {reason}")]
    Read { name: String, reason: String },
    #[error(
        "the database is not one of headscale 0.22.3 to 0.30: {0}; upgrade an older headscale \
         first, or use a newer Hydrascale"
    )]
    Version(String),
    #[error(
        "the policy cannot be imported, and without it all nodes could connect to each other: {0}"
    )]
    Policy(String),
    #[error("the import conflicts with this cluster: {0}")]
    Conflict(String),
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
