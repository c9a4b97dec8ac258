//! Record of the cluster's feature level.

use bytes::Bytes;
use hydrascale_machine::FEATURE_LEVELS;
use hydrascale_peer_proto::raft::v1::{Admin, LevelRow, RaiseLevel, admin};
use prost::Message;

use super::{Applied, CLUSTER_KEY, ClusterRecords, LEVEL_KEY, RecordsError, lossy, put};
use crate::RowWrite;
use crate::log::engine::{EngineError, Read, Table};

impl ClusterRecords {
    /// Returns the cluster's feature level; the lowest supported one until a level is recorded.
    pub(crate) fn level(&self) -> u32 {
        self.level.as_ref().map_or(FEATURE_LEVELS.min, |row| row.level)
    }

    /// Raises the feature level. It is never lowered: a request for the current or a lower level
    /// changes nothing.
    pub(super) fn raise_level(&mut self, now_ms: i64, op: &RaiseLevel) -> Applied {
        Ok((self.record_level(now_ms, op.to).into_iter().collect(), 0))
    }

    /// Records `level` unless the cluster has it already, or a higher one.
    pub(crate) fn record_level(&mut self, now_ms: i64, level: u32) -> Option<RowWrite> {
        if self.level.as_ref().is_some_and(|row| row.level >= level) {
            return None;
        }
        let row = LevelRow { level, raised_at_ms: now_ms };
        let write = put(Bytes::from_static(LEVEL_KEY), &row);
        self.level = Some(row);
        Some(write)
    }
}

/// Returns the feature level that a command requires: programs of a lower level do not know the
/// command or apply it differently. `RaiseLevel` itself is only proposed if all replicas support
/// it.
pub(crate) fn level_needed(admin: &Admin) -> u32 {
    match &admin.op {
        Some(
            admin::Op::ResealAuthority(_)
            | admin::Op::RenewCertificates(_)
            | admin::Op::RotateAuthority(_)
            | admin::Op::AdvanceAuthority(_)
            | admin::Op::Init(_)
            | admin::Op::CreateJoinToken(_)
            | admin::Op::RevokeJoinToken(_)
            | admin::Op::UseJoinToken(_)
            | admin::Op::RemoveReplica(_)
            | admin::Op::SetVoting(_)
            | admin::Op::ReplaceReplica(_)
            | admin::Op::BeginRejoin(_)
            | admin::Op::BeginTakeover(_)
            | admin::Op::EndRepair(_)
            | admin::Op::SetRepairSettings(_)
            | admin::Op::RaiseLevel(_),
        )
        | None => FEATURE_LEVELS.min,
    }
}

/// Error reading the feature level of stored rows.
#[derive(Debug, thiserror::Error)]
pub(crate) enum LevelRowError {
    /// The engine failed.
    #[error(transparent)]
    Engine(#[from] EngineError),
    /// The row is damaged.
    #[error(transparent)]
    Records(#[from] RecordsError),
}

/// Reads the feature level of the rows in a view of the engine.
///
/// # Errors
/// The engine failed, or the row cannot be decoded.
pub(crate) fn level_of(view: &dyn Read) -> Result<u32, LevelRowError> {
    let Some(row) = view.value(Table::Cluster, LEVEL_KEY)? else {
        // Level 1 had no row. A store without a cluster has no level yet.
        let has_cluster = view.value(Table::Cluster, CLUSTER_KEY)?.is_some();
        return Ok(if has_cluster { 1 } else { FEATURE_LEVELS.min });
    };
    let row = LevelRow::decode(row)
        .map_err(|source| RecordsError::Unreadable { key: lossy(LEVEL_KEY), source })?;
    Ok(row.level)
}
