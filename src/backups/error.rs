//! Errors of writing, listing and reading backups.

use std::io;
use std::path::PathBuf;

use hydrascale_cluster::{ProposeError, ReadError};
use hydrascale_raft::BackupError;
use tokio::task::JoinError;

use crate::Failure;

/// Error of an operation on a backup location.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The file with the recovery secret cannot be read.
    #[error("cannot read the recovery secret in {}", .0.display())]
    SecretFile(PathBuf, #[source] io::Error),
    /// The file has other content.
    #[error("{} does not contain a secret from `hydrascale generate recovery-secret`", .0.display())]
    InvalidSecret(PathBuf),
    /// An encrypted backup was found, and no secret is configured.
    #[error(
        "the recovery secret is required; set HYDRASCALE_BACKUP_RECOVERY_SECRET_FILE to its file"
    )]
    NoSecret,
    /// The URL of the bucket is invalid.
    #[error("invalid bucket URL; use s3://BUCKET/PREFIX")]
    Url,
    /// An environment variable is invalid.
    #[error("{variable} must be {expected}")]
    Variable {
        /// Name of the variable.
        variable: &'static str,
        /// Description of the valid values.
        expected: &'static str,
    },
    /// A request to the bucket failed.
    #[error(transparent)]
    Bucket(Failure),
    /// An object of a stream or of the archive exceeds the limit.
    #[error("it is larger than any object that a replica writes")]
    TooLarge,
    /// The storage hangs.
    #[error("the storage does not respond")]
    Timeout,
    /// The directory cannot be listed or written.
    #[error(transparent)]
    Directory(#[from] io::Error),
    /// No backup has this name.
    #[error("the backup does not exist")]
    NotFound,
    /// The file of a backup cannot be read.
    #[error("the backup cannot be read")]
    Unreadable(#[source] io::Error),
    /// The name or the content was not written with this secret.
    #[error("the backup was modified, renamed, or written with another recovery secret")]
    NotAuthentic,
    /// The content belongs to another cluster than the name says.
    #[error("the backup belongs to cluster {0}, which is not the one in its name")]
    Misnamed(String),
    /// The content is invalid, or cannot be produced.
    #[error(transparent)]
    Content(#[from] BackupError),
    /// The encryption failed.
    #[error("cannot encrypt the backup")]
    Encrypt(#[source] Box<age::EncryptError>),
    /// No leader confirms that the replica is up to date.
    #[error(transparent)]
    Read(#[from] ReadError),
    /// The replica cannot start a backup.
    #[error(transparent)]
    Start(#[from] ProposeError),
    /// A blocking task was cancelled.
    #[error(transparent)]
    Task(#[from] JoinError),
}

impl Error {
    /// Returns true if this one backup is unusable. Other errors, such as a failed request or a
    /// backup from a newer version, are no reason to use an older backup instead.
    pub const fn is_damage(&self) -> bool {
        matches!(
            self,
            Self::Unreadable(_)
                | Self::NotAuthentic
                | Self::Misnamed(_)
                | Self::Content(BackupError::Unusable { .. } | BackupError::Row(_))
        )
    }

    /// Returns true if the backup is in an archive tier, from which it cannot be read directly.
    pub fn is_archived(&self) -> bool {
        matches!(self, Self::Bucket(failure) if failure.code() == Some("InvalidObjectState"))
    }
}
