//! Cluster formation without an operator. Each replica is configured with the number of replicas,
//! their addresses and a shared secret.
//!
//! Replicas without data exchange greetings. Once a replica finds exactly the expected number of
//! replicas and nothing else at any address, the replica with the lowest name sends a claim to all
//! others. When all have accepted it, it creates the cluster. The others find the cluster, request
//! a join token from it and join like any other replica. No client is served before most of the
//! expected replicas vote. A replica accepts one claim at a time, so only one of two overlapping
//! sets of replicas creates a cluster. A replica that finds an existing cluster never creates one.
//!
//! A replica's join token is derived from the secret and its name: a repeated request, even after a
//! crash, gets the same token, and each name gets one place.
//!
//! Greetings are sealed with the secret in both directions: without it a client can neither read
//! nor answer them. TLS does not authenticate these connections, since no replica has a certificate
//! yet.

mod decide;
mod formation;
mod formed;
mod greeting;
mod greeting_listener;

use std::time::Duration;

pub(crate) use self::formation::bootstrap;
pub(crate) use self::formed::formed;
pub(crate) use self::greeting::{GreetingError, open_greeting, seal_answer};
use crate::{InitError, JoinError, ReplicaId};

/// Way in which a replica got its cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum BootstrapOutcome {
    /// Created a new cluster with this id.
    Created(String),
    /// Joined an existing cluster as this replica.
    Joined(ReplicaId),
}

/// Error of forming a cluster.
#[derive(Debug, thiserror::Error)]
pub enum BootstrapError {
    /// The data directory or the configuration is invalid.
    #[error(transparent)]
    Local(#[from] InitError),
    /// The existing cluster has no place for the replica.
    #[error("the cluster rejected this replica: {reason}")]
    Refused {
        /// Reason that the cluster returned.
        reason: String,
    },
    /// Joining the existing cluster failed.
    #[error(transparent)]
    Join(#[from] JoinError),
}

/// Interval between rounds of greetings.
const ROUND: Duration = Duration::from_millis(300);
/// Timeout of one greeting and its answer.
const GREETING_LIMIT: Duration = Duration::from_secs(5);
/// Prefix of the ids of join tokens that bootstrap creates.
pub(crate) const TOKEN_PREFIX: &str = "bootstrap-";
/// Maximum number of addresses greeted in a round; far more than a cluster has replicas.
const ADDRESSES_MAX: usize = 64;
