//! Interface of the replicated state machine, the order in which the replication layer calls it,
//! and the types that both sides use.

mod levels;
mod reason;
mod replica_id;
mod replica_names;
mod timestamp;

use std::error::Error;
use std::time::Duration;

use bytes::Bytes;

pub use self::levels::{CONVERTIBLE_LEVEL_MIN, FEATURE_LEVELS, LevelError, Levels};
pub use self::reason::Reason;
pub use self::replica_id::ReplicaId;
pub use self::replica_names::ReplicaNames;
pub use self::timestamp::{Timestamp, TimestampParseError};

/// Stored row. Key and value are opaque to the replication layer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Row {
    /// Unique key. Rows are loaded in key order.
    pub key: Bytes,
    /// Opaque value.
    pub value: Bytes,
}

/// Write of a stored row.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RowWrite {
    /// Deletes the row with this key if it exists.
    Delete(Bytes),
    /// Writes the row and replaces an existing one with the same key.
    Put(Row),
}

/// Log index and time of a command, and the feature level under which it is applied.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ApplyContext {
    /// Log index of the command's entry; strictly increasing.
    pub index: u64,
    /// Replicated time, milliseconds since the Unix epoch. It only goes back through
    /// [`Effects::set_time_ms`].
    pub now_ms: i64,
    /// Feature level of the cluster at this log index; equal on all replicas.
    pub level: u32,
}

/// Result of applying a command.
#[derive(Clone, Debug, Default)]
pub struct Effects {
    /// Row writes, stored in one batch with the applied index.
    pub writes: Vec<RowWrite>,
    /// Outcome for the proposer. It is stored and returned again for a repeated proposal.
    pub outcome: Bytes,
    /// New replicated time in milliseconds since the Unix epoch, if the command sets it. It may be
    /// earlier than the current one.
    pub set_time_ms: Option<i64>,
}

/// Error that must stop the replica: its state may differ from the state of other replicas.
#[derive(Debug, thiserror::Error)]
#[error("state machine halted: {message}")]
pub struct MachineError {
    /// Description of the error.
    pub message: String,
    /// Cause, if there is one.
    #[source]
    pub source: Option<Box<dyn Error + Send + Sync>>,
}

/// Deterministic state machine. One task makes all calls, one at a time and in log order.
pub trait StateMachine: Send + Sync + 'static {
    /// Replaces the complete state by `rows`, in key order and as of log index `applied`. Called at
    /// start and after a snapshot install.
    ///
    /// # Errors
    /// A row cannot be decoded; the replica stops.
    fn load(
        &self,
        applied: u64,
        rows: &mut dyn Iterator<Item = Result<Row, MachineError>>,
    ) -> Result<(), MachineError>;

    /// Applies one command. Refusals are data in [`Effects::outcome`].
    ///
    /// # Errors
    /// Only if continuing would make this replica's state differ from the others'; the replica
    /// stops.
    fn apply(&self, ctx: &ApplyContext, command: &[u8]) -> Result<Effects, MachineError>;

    /// Converts the state when the cluster's feature level rises to `ctx.level`, and returns the
    /// writes. Like [`Self::apply`], it must be deterministic.
    fn migrate(&self, _ctx: &ApplyContext) -> Vec<RowWrite> {
        Vec::new()
    }

    /// Returns true if the next feature level would stop something that is in use at `now_ms`, so that
    /// only an operator may raise it. Another thread calls this, so it must use the published state.
    fn holds_level(&self, _now_ms: i64) -> bool {
        false
    }

    /// Returns the kind of a command for messages to operators, without any of its data. Another
    /// thread calls this while [`Self::apply`] hangs, so it must not use the state.
    fn describe(&self, _command: &[u8]) -> String {
        "command".to_owned()
    }

    /// Makes the state up to log index `applied` visible to readers. All its writes are stored.
    fn publish(&self, applied: u64);

    /// Returns the writes that prepare the loaded state for a new cluster, after a restore or a
    /// recovery. The state has the time `saved_at`, and lacks the changes of up to `lost` after it.
    fn prepare_new_cluster(&self, _saved_at: Timestamp, _lost: Duration) -> Vec<RowWrite> {
        Vec::new()
    }

    /// Returns true if the join token with this ID must admit no replica after the last applied
    /// command. Like [`Self::apply`], it must be deterministic.
    fn stops_join_token(&self, _id: &str) -> bool {
        false
    }
}
