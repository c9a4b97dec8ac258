//! The newest map stream of each node.

mod apply;

use bytes::Bytes;
use hydrascale_proto::state::v1;
use hydrascale_types::{NodeId, ReplicaId, Timestamp};

use crate::tables::Codec;
use crate::tables::codec::encode;
use crate::tables::convert::timestamp;
use crate::tables::load_error::RowError;
use crate::{Change, NodeChange, Processes, State};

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

impl Codec for MapStream {
    type Message = v1::MapStreamRow;

    fn to_bytes(&self) -> Bytes {
        let processes = self.processes;
        encode(&v1::MapStreamRow {
            node_id: self.node_id.0,
            stream_no: Some(self.no.into()),
            replica_id: self.replica.0,
            incarnation: self.incarnation,
            opened_at_ms: self.opened_at.unix_ms(),
            closed_at_ms: self.closed_at.map(|at| at.unix_ms()),
            processes: processes.recent.into_iter().filter(|process| *process != 0).collect(),
            has_returned: processes.has_returned,
            duplicated_until_ms: processes.duplicated_until.map(|at| at.unix_ms()),
        })
    }

    fn from_message(row: v1::MapStreamRow) -> Result<Self, RowError> {
        let no = row.stream_no.ok_or(RowError::Field("stream_no"))?;
        Ok(Self {
            node_id: NodeId(row.node_id),
            no: no.into(),
            replica: ReplicaId(row.replica_id),
            incarnation: row.incarnation,
            opened_at: Timestamp::from_unix_ms(row.opened_at_ms),
            closed_at: timestamp(row.closed_at_ms),
            processes: Processes {
                recent: Processes::padded(row.processes.into_iter()),
                has_returned: row.has_returned,
                duplicated_until: timestamp(row.duplicated_until_ms),
            },
        })
    }
}

impl State {
    pub(crate) fn index_map_stream(
        &mut self,
        id: &NodeId,
        old: Option<&MapStream>,
        new: Option<&MapStream>,
    ) {
        let replica = |stream: &MapStream| stream.replica;
        self.index.map_streams_by_replica.move_value(old.map(replica), new.map(replica), *id);
        self.refresh_map_stream_deadline(*id);
        self.refresh_node_deadlines(*id);
    }

    pub(crate) fn validate_map_stream(&self, stream: &MapStream) -> Result<(), RowError> {
        self.require_node(stream.node_id)?;
        if !self.replicas.contains_key(&stream.replica) {
            return Err(RowError::Missing("replica_id"));
        }
        Ok(())
    }
}

impl Change {
    pub(crate) fn mark_map_stream(&mut self, before: &State, id: &NodeId, new: Option<&MapStream>) {
        if new.is_none() || !before.is_online(*id) {
            self.node(*id, NodeChange::ONLINE);
        }
        let is_duplicated = new.is_some_and(|stream| stream.processes.duplicated_until.is_some());
        self.duplicates |= is_duplicated != before.is_duplicated(*id);
    }
}
