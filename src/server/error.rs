//! Errors that prevent a replica from starting, or stop it.

use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;

use hydrascale_net::certificate::CertificateError;
use hydrascale_raft::{Fatal, StartError};
use hydrascale_relay::derp::{RelayKeyError, TlsError};

use super::additional::NestedDomain;
use super::boot::BootError;
use super::policy_file::PolicyFileError;
use super::preflight::StartProblem;

/// Errors that prevent a replica from starting, or stop it.
#[derive(Debug, thiserror::Error)]
pub enum ServeError {
    /// An address is in use or does not belong to this host.
    #[error("cannot listen on {addr} for {what}")]
    Listen {
        /// Purpose of the listener.
        what: &'static str,
        /// Address of the listener.
        addr: SocketAddr,
        /// Cause.
        #[source]
        source: io::Error,
    },
    /// The socket for local administration cannot be created.
    #[error("cannot create the local socket {}; set unix_socket to a writable path", path.display())]
    Socket {
        /// Path of the socket.
        path: PathBuf,
        /// Cause.
        #[source]
        source: io::Error,
    },
    /// The threads for clients cannot be started.
    #[error("cannot start the threads for clients; raise the limit on open files")]
    Threads(#[source] io::Error),
    /// A certificate file cannot be used.
    #[error("cannot use a TLS certificate (tls_cert_path or cluster.derp.cert_file)")]
    Tls(#[from] CertificateError),
    /// The preflight check predicts that a later step of the start fails.
    #[error(transparent)]
    Preflight(#[from] StartProblem),
    /// The base domain cannot be used.
    #[error(transparent)]
    BaseDomain(#[from] NestedDomain),
    /// The policy file cannot be used.
    #[error(transparent)]
    PolicyFile(#[from] PolicyFileError),
    /// The replica cannot start as a member of a cluster.
    #[error(transparent)]
    Boot(#[from] BootError),
    /// The relay's key cannot be used.
    #[error("cannot start the relay")]
    RelayKey(#[from] RelayKeyError),
    /// The relay's certificate cannot be used.
    #[error("cannot start the relay")]
    RelayTls(#[from] TlsError),
    /// The consensus layer or the store failed.
    #[error("replica failed: {0}")]
    Ended(Fatal),
    /// A part of the replica ended, or the cluster rejected the replica.
    #[error("replica failed: {0}")]
    Fatal(String),
}

impl ServeError {
    /// Returns true if the replica has a new id, and the program must start again to use it.
    pub fn is_rejoining(&self) -> bool {
        matches!(self, Self::Ended(Fatal::Rejoining { .. }))
    }

    /// Returns true if the disk of the data directory is full or has failed.
    pub fn is_disk_failure(&self) -> bool {
        matches!(
            self,
            Self::Ended(Fatal::Storage { .. })
                | Self::Boot(BootError::Start(StartError::DiskFull { .. }))
        )
    }

    /// Returns true if a restart is useless or harmful until an operator has fixed the error.
    pub fn needs_operator(&self) -> bool {
        match self {
            Self::Ended(fatal) => fatal.needs_operator(),
            Self::Boot(error) => error.needs_operator(),
            Self::Listen { .. }
            | Self::Socket { .. }
            | Self::Threads(_)
            | Self::Tls(_)
            | Self::Preflight(_)
            | Self::BaseDomain(_)
            | Self::PolicyFile(_)
            | Self::RelayKey(_)
            | Self::RelayTls(_)
            | Self::Fatal(_) => false,
        }
    }
}
