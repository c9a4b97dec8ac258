//! The restores and recoveries that led to the cluster of a backup.

use hydrascale_peer_proto::raft::v1::OriginRow;
use prost::Message;

use super::BackupError;

/// Cluster from whose state another one was created, directly or through further clusters.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Ancestor {
    /// UUID of the ancestor.
    pub cluster_id: String,
    /// Replicated time of the copied state, milliseconds since the Unix epoch.
    pub state_at_ms: i64,
    /// Time of the restore or recovery that copied it.
    pub copied_at_ms: i64,
    /// True if that copy or a later one was a drill.
    pub via_drill: bool,
}

/// Decodes an origin row.
pub(super) fn decode(row: &[u8]) -> Result<Vec<Ancestor>, BackupError> {
    let origin = OriginRow::decode(row)
        .map_err(|error| BackupError::Unusable { reason: error.to_string() })?;
    Ok(list(origin))
}

/// Omits the copies that version 0.1.0 made, which may have been drills.
pub(super) fn list(origin: OriginRow) -> Vec<Ancestor> {
    let mut ancestors = Vec::new();
    let mut via_drill = false;
    for (cluster_id, fork) in origin.cluster_ids.into_iter().zip(origin.forks) {
        via_drill |= fork.is_drill;
        ancestors.push(Ancestor {
            cluster_id,
            state_at_ms: fork.state_at_ms,
            copied_at_ms: fork.created_at_ms,
            via_drill,
        });
    }
    ancestors
}
