//! A replicated state machine on openraft, RocksDB and tonic. Commands and rows are opaque bytes:
//! the application applies each command and returns the rows to write.
//!
//! No type of openraft crosses this crate's public API.
//!
//! | module | contents |
//! |---|---|
//! | `trust` | identity, certificates, join tokens, sealing keys |
//! | `health` | whether a write commits, and which replica should lead |
//! | `log` | the stored log, state, snapshots and cluster records |
//! | `replication` | proposals, reads, leadership, calls to other replicas |
//! | `membership` | joining, voting, leaving, certificates, feature levels |
//! | `backup` | backups, restore, recovery |
//! | `replica` | the handle: start, serve other replicas, stop |
//!
//! Each module uses only the modules above it in this table.

// The futures of the cluster tests nest too deeply for the default.
#![cfg_attr(test, recursion_limit = "256")]

mod backup;
mod blocking;
mod cause;
#[cfg(test)]
mod cluster_tests;
mod cluster_time;
mod config;
mod counters;
mod error;
mod fatal;
mod fatal_slot;
#[cfg(feature = "testing")]
mod fuzz;
mod health;
mod log;
mod membership;
mod replica;
mod replication;
#[cfg(any(test, feature = "testing"))]
mod seeded_runtime;
#[cfg(any(test, feature = "testing"))]
pub mod simulation;
mod socket;
#[cfg(test)]
mod testing;
mod timing;
mod trust;
#[cfg(any(test, feature = "testing"))]
mod world;

pub use hydrascale_admin::{
    AuthorityStatus, CLOCK_TOLERANCE, CertificateStatus, FreeSpace, JoinToken, JoinTokenError,
    JoinTokenStatus, KeyId, MemberStatus, ROUND_TRIP_MAX, Role, Status, TimeState,
};
pub use hydrascale_machine::{
    ApplyContext, Effects, FEATURE_LEVELS, LevelError, Levels, MachineError, ReplicaId, Row,
    RowWrite, StateMachine,
};

pub use self::backup::{
    Ancestor, BackupError, BackupInfo, BackupStream, ContactResult, Loss, LostMember, RecoverError,
    Recovered, RestoreError, Restored, StateVersion, StoppedState, examine,
    is_recovery_interrupted, read_backup, read_stopped, read_unapplied, recover, restore,
};
pub use self::cause::Cause;
pub use self::config::{
    Bootstrap, DialOverrides, DiskFailure, RepairConfig, ReplicaConfig, WallClock,
};
pub use self::counters::ReplicaMetrics;
pub use self::error::{AdminError, Fatal, JoinError, ProposeError, ReadError, StartError};
pub use self::fatal::EXIT_IO_ERROR;
#[cfg(feature = "testing")]
pub use self::fuzz::fuzz;
pub use self::health::{Outage, Scope};
pub use self::log::disk::free_space;
pub use self::log::unfinished_entry::UnfinishedEntry;
pub use self::membership::bootstrap::{BootstrapError, BootstrapOutcome};
pub use self::membership::introduction::{Introducer, Lineage, ask_introduction};
pub use self::membership::repair::{Repair, RepairKind};
pub use self::membership::setup::{SetupSource, SetupStep, request_probe, request_setup};
pub use self::replica::preflight::StoreRequirements;
pub use self::replica::{Acknowledgements, Replica};
pub use self::replication::core::health::broken_link;
pub use self::replication::core::propose::{COMMAND_BYTES_MAX, Proposed};
pub use self::replication::messages::{MessageHandler, MessageSink, SendMessagesError};
pub use self::replication::preflight::{PreflightError, PreflightQueue};
pub use self::timing::HEARTBEAT_INTERVAL;
pub use self::trust::identity::InitError;
pub use self::trust::sealing::{Keyring, SealingFileError, SealingKeys, UnsealError, sealed_under};
