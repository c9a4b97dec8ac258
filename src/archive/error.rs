//! Errors of the archive.

use hydrascale_api_types::readable::format_size;
use hydrascale_cluster::NoiseKeyError;
use hydrascale_cluster::secrets::encryption::EncryptionError;
use hydrascale_policy::explain::ExplainErrorReason;

/// Reason why the archive cannot store or answer something.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A request to the bucket has failed.
    #[error("the bucket of the archive has failed: {0}")]
    Bucket(#[from] hydrascale_backups::Error),
    /// This replica's disk has failed.
    #[error("the disk of the archive has failed: {0}")]
    Disk(#[from] object_store::Error),
    /// A file operation, a compression or a thread has failed.
    #[error("the archive has failed: {0}")]
    Io(#[from] std::io::Error),
    /// Another replica has failed.
    #[error("the archive of another replica has failed: {0}")]
    Replica(String),
    /// The quota is used up.
    #[error("the archive has reached its limit of {}; raise the limit, or lower archive.max_age", format_size(*.0))]
    Quota(u64),
    /// The rest of the disk belongs to the replicated state.
    #[error(
        "a replica's disk has too little room for the archive; free some space, or set archive.url"
    )]
    DiskFull,
    /// This replica lacks the key.
    #[error(transparent)]
    Key(#[from] NoiseKeyError),
    /// The system has no randomness.
    #[error(transparent)]
    Encryption(#[from] EncryptionError),
    /// No copy of an object is authentic.
    #[error("the object {0} of the archive is damaged, or was changed")]
    Damaged(String),
    /// Objects were replaced faster than they could be read.
    #[error("the archive has changed during the query; try again")]
    Changed,
    /// A recording is not what was archived.
    #[error("the recording {id} was changed or damaged: {reason}")]
    Altered {
        /// ID of the recording.
        id: String,
        /// The difference.
        reason: &'static str,
    },
    /// No recording has this ID.
    #[error("there is no recording {0:.40}; a session appears when it has ended")]
    NoRecording(String),
    /// A name in a query is invalid, or is neither in the tailnet nor in the records.
    #[error(transparent)]
    Name(#[from] ExplainErrorReason),
    /// A query exceeds a limit.
    #[error("the query {0}; narrow it with a node, a person or a shorter period")]
    TooLarge(&'static str),
}

impl From<tokio::task::JoinError> for Error {
    fn from(error: tokio::task::JoinError) -> Self {
        Self::Io(error.into())
    }
}
