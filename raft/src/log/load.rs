//! Loads the in-memory state from its rows, at start and after a snapshot install.

use hydrascale_machine::{MachineError, Row, StateMachine};
use hydrascale_peer_proto::raft::v1 as pb;
use prost::Message;

use super::dedup::{Dedup, DedupError};
use super::digest::{Digest, RowDigest};
use crate::cluster_time::ReplicatedTime;
use crate::log::codec::{self, CodecError, LogId, StoredMembership};
use crate::log::engine::{EngineError, KeyRange, Read, Table};
use crate::log::meta;
use crate::log::records::{ClusterRecords, RecordsError};

/// Position of the state machine in the log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Position {
    /// Last applied entry.
    pub(crate) applied: Option<LogId>,
    /// Membership of the last applied membership entry.
    pub(crate) membership: StoredMembership,
    /// Replicated time, milliseconds since the Unix epoch.
    pub(crate) now_ms: i64,
    /// Log index of the last command that set the time; 0 if none did.
    pub(crate) time_epoch: u64,
}

impl Position {
    /// Returns the index of the last applied entry, 0 before the first.
    pub(crate) fn index(&self) -> u64 {
        self.applied.map_or(0, |id| id.index())
    }

    /// Returns the replicated time with its epoch.
    pub(crate) fn time(&self) -> ReplicatedTime {
        ReplicatedTime { ms: self.now_ms, epoch: self.time_epoch }
    }

    /// Encodes the position for its row or for a snapshot.
    pub(crate) fn to_proto(&self) -> pb::MachineState {
        pb::MachineState {
            applied: self.applied.as_ref().map(codec::log_id_to_proto),
            membership: Some(codec::stored_membership_to_proto(&self.membership)),
            now_ms: self.now_ms,
            time_epoch: self.time_epoch,
        }
    }

    /// Decodes a position.
    pub(crate) fn from_proto(state: pb::MachineState) -> Result<Self, CodecError> {
        let membership = state.membership.unwrap_or_default();
        Ok(Self {
            applied: state.applied.map(codec::log_id_from_proto),
            membership: codec::stored_membership_from_proto(membership)?,
            now_ms: state.now_ms,
            time_epoch: state.time_epoch,
        })
    }

    /// Reads the stored position.
    pub(crate) fn read(engine: &dyn Read) -> Result<Self, LoadError> {
        match engine.value(Table::StateMeta, meta::POSITION)? {
            None => Ok(Self::default()),
            Some(row) => {
                let state = pb::MachineState::decode(row).map_err(CodecError::from)?;
                Ok(Self::from_proto(state)?)
            }
        }
    }
}

/// Applied state that this crate keeps in memory.
pub(crate) struct Loaded {
    pub(crate) position: Position,
    pub(crate) dedup: Dedup,
    pub(crate) records: ClusterRecords,
    pub(crate) rows: RowDigest,
}

impl Loaded {
    /// Returns the digest of the rows and of the replicated time.
    pub(crate) fn digest(&self) -> Digest {
        Digest {
            index: self.position.index(),
            value: self.rows.value().wrapping_add_signed(self.position.now_ms),
        }
    }
}

/// Error loading the stored state.
#[derive(Debug, thiserror::Error)]
pub(crate) enum LoadError {
    /// The engine failed.
    #[error("cannot read the stored state")]
    Engine(#[from] EngineError),
    /// The stored position cannot be decoded.
    #[error("cannot decode the state machine's position")]
    Position(#[from] CodecError),
    /// The deduplication table cannot be loaded.
    #[error("cannot load the deduplication table")]
    Dedup(#[from] DedupError),
    /// The cluster's records cannot be loaded.
    #[error("cannot load the cluster's records")]
    Records(#[from] RecordsError),
    /// The application's state machine rejected its rows.
    #[error("cannot load the state machine's rows")]
    Machine(#[from] MachineError),
}

/// Reads the complete applied state and loads the application's rows into `machine`.
pub(crate) fn load(engine: &dyn Read, machine: &dyn StateMachine) -> Result<Loaded, LoadError> {
    let position = Position::read(engine)?;
    let mut dedup = Dedup::default();
    for row in engine.rows(Table::Dedup, KeyRange::all()) {
        dedup.load_row(row?)?;
    }
    let mut digest = RowDigest::default();
    let mut rows = Vec::new();
    for row in engine.rows(Table::Cluster, KeyRange::all()) {
        let (key, value) = row?;
        digest.put(Table::Cluster, &key, &value);
        rows.push(Row { key, value });
    }
    let records = ClusterRecords::load(rows)?;
    let mut rows = engine.rows(Table::State, KeyRange::all()).map(|row| match row {
        Ok((key, value)) => {
            digest.put(Table::State, &key, &value);
            Ok(Row { key, value })
        }
        Err(error) => Err(MachineError {
            message: "cannot read stored rows".to_owned(),
            source: Some(Box::new(error)),
        }),
    });
    machine.load(position.index(), &mut rows)?;
    drop(rows);
    machine.publish(position.index());
    Ok(Loaded { position, dedup, records, rows: digest })
}
