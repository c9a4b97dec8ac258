//! Errors of the public API of [`crate::Replica`].

use std::path::PathBuf;

use crate::{Cause, FreeSpace, InitError, LevelError, ReplicaId, UnsealError};

/// Error of joining a cluster.
#[derive(Debug, thiserror::Error)]
pub enum JoinError {
    /// The data directory or the configuration is invalid.
    #[error(transparent)]
    Local(#[from] InitError),
    /// The cluster rejected the request; a retry with the same token fails as well.
    #[error("the cluster rejected the join: {reason}")]
    Refused {
        /// Reason that the cluster returned.
        reason: String,
    },
    /// No address of the token responded in time; a retry may succeed.
    #[error(
        "cannot reach any replica of the cluster: {reason}; if an address is wrong, set \
         cluster.peer_advertise_addr on that replica, restart it, and create a new token"
    )]
    Unavailable {
        /// Last error of each address.
        reason: String,
    },
    /// A response does not match the token: it is from another cluster, or was altered on the way.
    #[error("the response to the join request is not trusted: {reason}")]
    Untrusted {
        /// Part of the response that does not match.
        reason: String,
    },
}

/// Error of starting a replica.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The data directory was never initialised or joined.
    #[error(
        "data directory {} belongs to no cluster; check that its volume is mounted; if this \
         replica had data and lost it, run `cluster replace` on another replica and join with the \
         token that it prints; otherwise create a cluster (`cluster init`) or join one \
         (`cluster join`)",
        path.display()
    )]
    NoIdentity {
        /// Path of the directory.
        path: PathBuf,
    },
    /// A restore into the data directory was interrupted or is still running.
    #[error(transparent)]
    HalfRestored(InitError),
    /// The cluster removed the replica that the directory belongs to.
    #[error(
        "data directory {} belongs to replica {replica}, which was permanently removed from the \
         cluster; if this host has a newer data directory, start with that one. Otherwise move this \
         directory aside and join with a new token",
        path.display()
    )]
    Removed {
        /// Path of the directory.
        path: PathBuf,
        /// Replica that the directory belonged to.
        replica: ReplicaId,
    },
    /// The identity file and the store do not match, or an earlier start has refused the directory.
    #[error("data directory {} cannot be used: {reason}", path.display())]
    ForeignDir {
        /// Path of the directory.
        path: PathBuf,
        /// Values that do not match.
        reason: String,
    },
    /// A value of the configuration is invalid.
    #[error("invalid {field}: {reason}")]
    Config {
        /// Name of the configuration field.
        field: &'static str,
        /// Reason and valid values.
        reason: String,
    },
    /// The identity or the certificates cannot be read.
    #[error("cannot read the identity in {}", path.display())]
    Identity {
        /// Path of the directory.
        path: PathBuf,
        /// Cause.
        #[source]
        source: Cause,
    },
    /// A version with another format, or with a feature level that is too low, wrote the directory.
    #[error(
        "this version cannot read the data directory {}: {reason}. The directory is unchanged. \
         Start the version that wrote it and run `backup create`, then run `backup restore` with \
         this version and an empty data directory",
        path.display()
    )]
    OtherVersion {
        /// Path of the directory.
        path: PathBuf,
        /// Format or feature level of the directory.
        reason: String,
    },
    /// The directory has a feature level that this version can only convert.
    #[error(
        "the data directory {} has feature level {level}, which is too old for this version. The \
         directory is unchanged. If the cluster runs version 0.2.0, run `hydrascale cluster \
         upgrade finalize` there. If another replica is already converted, move this directory \
         aside and join it. Otherwise stop all replicas, and run `hydrascale cluster convert` on \
         the one with the newest log",
        path.display()
    )]
    Unconverted {
        /// Path of the directory.
        path: PathBuf,
        /// Feature level of the directory.
        level: u32,
    },
    /// The store cannot be opened.
    #[error(
        "cannot open the store in {}; if its files are damaged, replace this replica with a new \
         one (run `cluster replace` on another replica)",
        path.display()
    )]
    Storage {
        /// Path of the directory.
        path: PathBuf,
        /// Cause.
        #[source]
        source: Cause,
    },
    /// Another process has the store open.
    #[error(
        "another process is using the data directory {}; stop it, or give this replica a \
         directory of its own",
        path.display()
    )]
    InUse {
        /// Path of the directory.
        path: PathBuf,
    },
    /// The disk of the data directory is full.
    #[error("the disk of {} is full ({space}); free some space or enlarge it", path.display())]
    DiskFull {
        /// Path of the directory.
        path: PathBuf,
        /// Space on the disk.
        space: FreeSpace,
    },
    /// Files of the store or of the identity are damaged or missing.
    #[error(
        "the data in {} is damaged; replace this replica with a new one (run `cluster replace` on \
         another replica), or restore a backup if there is no other replica",
        path.display()
    )]
    Damaged {
        /// Path of the directory.
        path: PathBuf,
        /// Damage that was found.
        #[source]
        source: Cause,
    },
    /// The program does not support the cluster's feature level.
    #[error(transparent)]
    Level(LevelError),
    /// The consensus core cannot start from the contents of the store.
    #[error("cannot start consensus")]
    Consensus(#[source] Cause),
}

impl StartError {
    /// Returns true if every restart fails the same way until an operator acts. False for a
    /// directory that a command may be filling at this moment.
    pub fn needs_operator(&self) -> bool {
        match self {
            Self::Removed { .. }
            | Self::ForeignDir { .. }
            | Self::Damaged { .. }
            | Self::OtherVersion { .. }
            | Self::Unconverted { .. }
            | Self::Level(_) => true,
            Self::NoIdentity { .. }
            | Self::HalfRestored(_)
            | Self::Config { .. }
            | Self::Identity { .. }
            | Self::Storage { .. }
            | Self::InUse { .. }
            | Self::DiskFull { .. }
            | Self::Consensus(_) => false,
        }
    }
}

/// Error of a proposal. [`Self::is_outcome_unknown`] returns true if the command may still be
/// applied.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ProposeError {
    /// No replica has the command in its log; a retry is safe.
    #[error("the command was not proposed: {reason}")]
    NotProposed {
        /// Last obstacle.
        reason: String,
    },
    /// The command exceeds the maximum size of a log entry and was not proposed.
    #[error("the command has {bytes} bytes; the maximum is {max}")]
    TooLarge {
        /// Length of the command in bytes.
        bytes: usize,
        /// Maximum length in bytes.
        max: usize,
    },
    /// The command needs a feature level that not all replicas support yet, and was not proposed.
    #[error(
        "this needs feature level {needed} and the cluster has {active}; {}",
        level_remedy(.outdated)
    )]
    Level {
        /// Feature level that the command needs.
        needed: u32,
        /// Feature level of the cluster.
        active: u32,
        /// Names of the members that are not known to support the needed level.
        outdated: Vec<String>,
    },
    /// The command may or may not be committed; the caller must read the state to find out.
    #[error("the outcome of the command is unknown: {reason}")]
    Unknown {
        /// Last obstacle.
        reason: String,
    },
    /// The replica has stopped or is stopping, and no log contains the command.
    #[error("the replica has stopped")]
    Stopped,
}

fn level_remedy(outdated: &[String]) -> String {
    match outdated {
        [] => "all replicas support it, so run `cluster upgrade finalize`".to_owned(),
        [name] => format!("upgrade replica {name} first (see `cluster upgrade status`)"),
        names => {
            format!("upgrade replicas {} first (see `cluster upgrade status`)", names.join(", "))
        }
    }
}

impl ProposeError {
    /// Returns true if the command may have been applied or may still be applied.
    pub fn is_outcome_unknown(&self) -> bool {
        match self {
            Self::Unknown { .. } => true,
            Self::NotProposed { .. }
            | Self::TooLarge { .. }
            | Self::Level { .. }
            | Self::Stopped => false,
        }
    }

    /// Returns true if the same call may succeed later and a retry cannot apply the command twice.
    pub fn is_retryable(&self) -> bool {
        match self {
            Self::NotProposed { .. } => true,
            Self::TooLarge { .. } | Self::Level { .. } | Self::Unknown { .. } | Self::Stopped => {
                false
            }
        }
    }
}

/// Error of a linearizable read.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ReadError {
    /// No leader confirmed its leadership in time; a retry may succeed.
    #[error("no leader confirmed the read: {reason}")]
    Unavailable {
        /// Last obstacle.
        reason: String,
    },
    /// The local state did not reach the required index in time; a retry may succeed.
    #[error("this replica has applied index {applied}; the read needs {needed}")]
    Behind {
        /// Index that this replica has applied.
        applied: u64,
        /// Index that the read requires.
        needed: u64,
    },
    /// The replica has stopped or is stopping.
    #[error("the replica has stopped")]
    Stopped,
}

/// Error of an administrative request, such as a membership change.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AdminError {
    /// The cluster rejected the request.
    #[error("{reason}")]
    Refused {
        /// Reason.
        reason: String,
    },
    /// Nothing was changed, because no leader accepted the request in time; a retry is safe.
    #[error("the cluster cannot process the request: {reason}")]
    Unavailable {
        /// Last obstacle.
        reason: String,
    },
    /// The change may have been made or may still be made; check the status before a retry.
    #[error("the outcome is unknown: {reason}")]
    Unknown {
        /// Last obstacle.
        reason: String,
    },
    /// The replica has stopped or is stopping; nothing was changed.
    #[error("the replica has stopped")]
    Stopped,
}

/// Reason for which a replica stopped by itself. The process must exit; a retry within it cannot
/// succeed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Fatal {
    /// The log or the state cannot be read or written, or the state machine halted.
    #[error("the store failed: {reason}")]
    Storage {
        /// Step that failed and its error.
        reason: String,
    },
    /// The consensus core stopped unexpectedly.
    #[error("consensus stopped: {reason}")]
    Consensus {
        /// Error that the core reported.
        reason: String,
    },
    /// The cluster permanently removed this replica; its data directory cannot be used any more.
    #[error(
        "the cluster permanently removed this replica; if this host has a newer data directory, \
         start with that one. Otherwise, to add the replica again, move its directory aside and \
         join with a new token"
    )]
    Removed,
    /// The store is damaged or outdated, and the replica has a new id, which its next start uses.
    #[error("the store is damaged or outdated; the replica starts again as replica {replica}")]
    Rejoining {
        /// New id of the replica.
        replica: ReplicaId,
    },
    /// The cluster's secrets are sealed with a key that this replica does not have.
    #[error(transparent)]
    Sealed(#[from] UnsealError),
    /// The cluster has a feature level that this replica does not support.
    #[error(transparent)]
    Level(LevelError),
    /// The data directory lacks writes that another replica has seen it make.
    #[error(
        "the data directory of replica {replica} went back in time: it is an older copy, such as a \
         restored snapshot of a disk or a virtual machine, or another process uses a copy of it. \
         It has lost writes that it acknowledged and will not start again. If the current \
         directory still exists, use that one. Otherwise run `cluster replace {replica}` on another \
         replica, move this directory aside, and join with the token that the command prints"
    )]
    WentBack {
        /// Replica that the directory belongs to.
        replica: ReplicaId,
    },
}

impl Fatal {
    /// Returns true if every restart ends the same way, or does harm, until an operator acts.
    pub fn needs_operator(&self) -> bool {
        match self {
            Self::Removed | Self::Sealed(_) | Self::Level(_) | Self::WentBack { .. } => true,
            Self::Storage { .. } | Self::Consensus { .. } | Self::Rejoining { .. } => false,
        }
    }
}
