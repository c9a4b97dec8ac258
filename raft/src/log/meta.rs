//! Keys of [`Table::Meta`] and of the position row. A key must never get another meaning.

use bytes::Bytes;
use hydrascale_peer_proto::raft::v1 as pb;
use prost::Message;

use crate::log::codec::{self, CodecError, LogId, Vote};
use crate::log::engine::{EngineError, Read, Table};

/// Layout of the whole database, u32 little-endian.
pub(crate) const FORMAT: &[u8] = b"format";
/// Cluster that the directory belongs to, UTF-8.
pub(crate) const CLUSTER_ID: &[u8] = b"cluster_id";
/// Number of starts, u64 little-endian.
pub(crate) const INCARNATION: &[u8] = b"incarnation";
/// Prefix of the starts of this directory, followed by the number of the start, u64 big-endian.
pub(crate) const START_PREFIX: &[u8] = b"start/";
/// Prefix of the progress seen of other replicas, followed by the replica id, u64 big-endian.
pub(crate) const SEEN_PREFIX: &[u8] = b"seen/";
/// Prefix of the claims about this directory that a quorum has overruled, followed by the id of the
/// claimant, u64 big-endian.
pub(crate) const OVERRULED_PREFIX: &[u8] = b"overruled/";
/// Reason for which this directory must never start again, UTF-8.
pub(crate) const REFUSED: &[u8] = b"refused";
/// Empty row that is written to check the disk.
pub(crate) const DISK_CHECK: &[u8] = b"disk_check";
/// Newest vote, protobuf.
pub(crate) const VOTE: &[u8] = b"vote";
/// Newest committed log id known here, protobuf.
pub(crate) const COMMITTED: &[u8] = b"committed";
/// Last purged log id, protobuf.
pub(crate) const LAST_PURGED: &[u8] = b"last_purged";
/// File name of the current snapshot.
pub(crate) const SNAPSHOT: &[u8] = b"snapshot";
/// File name of the snapshot that is being installed. While the row exists the state is incomplete.
pub(crate) const INSTALLING: &[u8] = b"installing";
/// Position of the state machine, the only row of [`Table::StateMeta`].
pub(crate) const POSITION: &[u8] = b"position";

/// Name of the fact with the replica's id, u64 big-endian.
pub(crate) const REPLICA_ID: &str = "replica_id";

const FACT_PREFIX: &[u8] = b"fact/";

/// Returns the key of a fact.
pub(crate) fn fact_key(name: &str) -> Vec<u8> {
    [FACT_PREFIX, name.as_bytes()].concat()
}

/// Error reading a row of [`Table::Meta`].
#[derive(Debug, thiserror::Error)]
pub(crate) enum MetaError {
    /// The engine failed.
    #[error(transparent)]
    Engine(#[from] EngineError),
    /// The row is damaged.
    #[error(transparent)]
    Codec(#[from] CodecError),
}

impl From<MetaError> for std::io::Error {
    fn from(error: MetaError) -> Self {
        Self::other(error)
    }
}

/// Reads the log id stored under `key`.
pub(crate) fn log_id(engine: &dyn Read, key: &[u8]) -> Result<Option<LogId>, MetaError> {
    let decode = |row: Bytes| pb::LogId::decode(row).map(codec::log_id_from_proto);
    Ok(engine.value(Table::Meta, key)?.map(decode).transpose().map_err(CodecError::from)?)
}

/// Reads the stored vote.
pub(crate) fn vote(engine: &dyn Read) -> Result<Option<Vote>, MetaError> {
    let decode = |row: Bytes| pb::Vote::decode(row).map(codec::vote_from_proto);
    Ok(engine.value(Table::Meta, VOTE)?.map(decode).transpose().map_err(CodecError::from)?)
}
