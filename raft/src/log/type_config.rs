//! Types that openraft is instantiated with.

use std::fmt;

use bytes::Bytes;
use hydrascale_peer_proto::raft::v1::Proposal;

openraft::declare_raft_types!(
    /// Ids are plain numbers inside this crate; the public API uses [`crate::ReplicaId`].
    pub(crate) TypeConfig:
        D = Command,
        R = Response,
        NodeId = u64,
        Node = Member,
        AsyncRuntime = Runtime,
);

#[cfg(not(any(test, feature = "testing")))]
use openraft::TokioRuntime as Runtime;

#[cfg(any(test, feature = "testing"))]
use crate::seeded_runtime::Runtime;

/// Proposal in the form that openraft stores and replicates.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Command(pub(crate) Proposal);

impl fmt::Display for Command {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "proposal seq {}", self.0.seq)
    }
}

/// Result of applying an entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Response {
    /// The entry is not a proposal (blank or membership).
    Empty,
    /// Outcome of the proposal; for a repeated proposal, the outcome of its first application.
    Outcome(Bytes),
    /// The proposal's sequence number is below the proposer's lowest unacknowledged one: its
    /// outcome is no longer stored.
    Stale,
}

/// Name and address of a member in the membership.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Member {
    /// Configured name of the replica.
    pub(crate) name: String,
    /// Address (`host:port`) of its peer listener.
    pub(crate) addr: String,
}
