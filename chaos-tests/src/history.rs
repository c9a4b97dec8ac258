//! History of a fault run: the operations of all clients with their times and results, and the
//! faults.
//!
//! A history is an append-only file of JSON lines: [`Event`]s in the order in which the harness
//! observed them. It contains everything that checkers need, so it can be checked again without a
//! cluster. [`Recorder`] writes it; [`read`] reads it and pairs invocations with completions.

mod connection;
mod event;
mod fact;
mod reader;
mod recorder;

pub use connection::{Connection, ConnectionEvent, ConnectionStep};
pub use event::{Answer, CommandCount, Event, ListedNode, Op, OpId, Run, Version};
pub use fact::Fact;
pub use reader::{
    CommandQuery, FaultPeriod, History, Leadership, Operation, PeerChange, ReadError, Sighting,
    SnapshotInstallation, TimeReading, read, read_lines,
};
pub use recorder::Recorder;
