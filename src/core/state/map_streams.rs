//! The newest map stream of each node.

use hydrascale_types::{NodeId, ReplicaId, Timestamp};

use crate::Processes;

/// Number that orders the map streams of all nodes: log position of the command that opened the
/// stream.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct MapStreamNo {
    /// Log index.
    pub index: u64,
    /// Position inside a batch.
    pub position: u32,
}

/// Newest map stream of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MapStream {
    /// Node that opened the stream.
    pub node_id: NodeId,
    /// Number of the stream; later streams have greater numbers.
    pub no: MapStreamNo,
    /// Replica that serves the stream.
    pub replica: ReplicaId,
    /// Incarnation of that replica when the stream opened.
    pub incarnation: u64,
    /// Time at which the stream opened.
    pub opened_at: Timestamp,
    /// Time at which the stream closed; the node stays online for a grace period after it.
    pub closed_at: Option<Timestamp>,
    /// Client processes of this stream and of those before it.
    pub processes: Processes,
}
