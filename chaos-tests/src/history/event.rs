//! Format of the lines of a history.

use std::{collections::BTreeSet, net::IpAddr};

use serde::{Deserialize, Serialize};

use super::{ConnectionEvent, Fact};
use crate::outcome::Outcome;

/// Identifier of an operation within its history.
pub type OpId = u64;

/// One line. `at` is the time in nanoseconds since the start of the run, from a monotonic clock.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "type", rename_all = "snake_case")]
pub enum Event {
    /// Parameters of the run; always the first line.
    Run(Run),
    /// A client is about to send a request.
    Invoke {
        /// Time of the event.
        at: u64,
        /// Identifier of the operation.
        id: OpId,
        /// Number of the client. Each client has one operation at a time.
        process: u32,
        /// The operation.
        op: Op,
    },
    /// A client has received its answer or given up.
    Complete {
        /// Time of the event.
        at: u64,
        /// Identifier of the operation.
        id: OpId,
        /// Outcome, as far as it is known.
        outcome: Outcome,
        /// Result of the operation.
        answer: Answer,
    },
    /// An open map stream showed a value of a register.
    Sighting {
        /// Time of the event.
        at: u64,
        /// Identifier of the [`Op::Watch`] that opened the stream.
        id: OpId,
        /// The value.
        value: u64,
    },
    /// An open map stream added or removed peers.
    Peers {
        /// Time of the event.
        at: u64,
        /// Identifier of the [`Op::Watch`] that opened the stream.
        id: OpId,
        /// Ids of the nodes that were added.
        came: Vec<String>,
        /// Ids of the nodes that were removed.
        left: Vec<String>,
    },
    /// A fault is about to be injected, or was healed.
    Fault {
        /// Time of the event.
        at: u64,
        /// Name of the nemesis.
        nemesis: String,
        /// Description of the fault, with the replicas concerned.
        what: String,
        /// True if this event ends the fault.
        heals: bool,
        /// Largest offset by which the fault sets a wall clock ahead, in ms.
        #[serde(default)]
        clock_ahead_ms: u64,
        /// True if the cluster may have no majority during the fault.
        #[serde(default)]
        takes_majority: bool,
    },
    /// A connection between official clients was changed or tried.
    Connection(ConnectionEvent),
    /// A replica reported for the first time that it is the leader of this term.
    Leader {
        /// Time of the event.
        at: u64,
        /// Raft id of the replica.
        replica: usize,
        /// The term.
        term: u64,
    },
    /// The snapshot counter of a replica has increased.
    Installed {
        /// Time of the event.
        at: u64,
        /// Index of the replica.
        replica: usize,
        /// Number of snapshots installed since the last event.
        count: u64,
    },
    /// A replica answered a query of its counters of commands.
    Commands {
        /// Time of the event.
        at: u64,
        /// Index of the replica.
        replica: usize,
        /// Commands that have ended since the last such event of the replica.
        counts: Vec<CommandCount>,
    },
    /// A replica reported the time of the cluster.
    Time {
        /// Time of the event.
        at: u64,
        /// Index of the replica.
        replica: usize,
        /// Difference from the correct time in ms; positive values are ahead.
        ahead_ms: i64,
    },
    /// Something was observed outside an operation.
    Observed {
        /// Time of the event.
        at: u64,
        /// The observation.
        fact: Fact,
    },
    /// The states of all replicas were compared after the last operation.
    Compared {
        /// Time of the event.
        at: u64,
        /// The difference; `None` if they are equal.
        difference: Option<String>,
    },
    /// The run is complete. Without this line it was interrupted.
    End {
        /// Time of the event.
        at: u64,
    },
}

/// Number of commands with one name and one result.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CommandCount {
    /// Name of the command, such as `CreateUser`.
    pub command: String,
    /// Label `result` of the metric `hydrascale_commands_total`.
    pub result: String,
    /// Number of commands.
    pub count: u64,
}

/// Parameters of a run.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Run {
    /// Seed of the random decisions.
    pub seed: u64,
    /// Names of the workloads, joined by `+`.
    pub workload: String,
    /// Names of the nemeses.
    pub nemeses: BTreeSet<String>,
    /// Number of voting replicas.
    pub voters: usize,
    /// Duration of fault injection in seconds.
    pub seconds: u64,
}

/// Operation of a client. Values of registers are numbers, which most workloads never write twice.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "op", rename_all = "snake_case")]
pub enum Op {
    /// Reads the value of a register.
    Read {
        /// The register.
        key: String,
    },
    /// Sets a register.
    Write {
        /// The register.
        key: String,
        /// Its new value.
        value: u64,
    },
    /// Sets a register if its value is `from`.
    Swap {
        /// The register.
        key: String,
        /// Expected current value.
        from: u64,
        /// Its new value.
        to: u64,
    },
    /// Reads the versions of a register, as far as the replicas retain them.
    Versions {
        /// The register.
        key: String,
    },
    /// Registers a node.
    Register {
        /// Id of the pre-auth key.
        auth_key: String,
        /// True if the key is single-use.
        single_use: bool,
        /// Node key.
        node_key: String,
    },
    /// Deletes a node.
    Delete {
        /// Node id.
        node: String,
    },
    /// Asks for a new certificate of the cluster.
    Renew,
    /// Lists all nodes.
    List,
    /// Keeps a map stream open. The first message of the stream is recorded as an
    /// [`Event::Sighting`], the end of the stream as the completion.
    #[serde(rename = "hold")]
    KeepStream {
        /// Node key.
        node_key: String,
    },
    /// Approves routes of a node.
    Approve {
        /// Node id.
        node: String,
        /// All approved routes of the node.
        routes: Vec<String>,
    },
    /// Opens a map stream that shows the value of a register.
    Watch {
        /// The register.
        key: String,
    },
}

impl Op {
    /// Returns the register that the operation changes and the value that it sets.
    pub fn written(&self) -> Option<(&str, u64)> {
        match self {
            Self::Write { key, value } | Self::Swap { key, to: value, .. } => Some((key, *value)),
            Self::Read { .. }
            | Self::Versions { .. }
            | Self::Register { .. }
            | Self::Delete { .. }
            | Self::Renew
            | Self::List
            | Self::KeepStream { .. }
            | Self::Approve { .. }
            | Self::Watch { .. } => None,
        }
    }
}

/// Result of an operation.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "answer", rename_all = "snake_case")]
pub enum Answer {
    /// No result that checkers need.
    #[default]
    Nothing,
    /// Value of a register.
    Value {
        /// The value.
        value: u64,
    },
    /// The swap failed: the register had another value than expected.
    Mismatch,
    /// The replica warned that its data may be stale because it was cut off.
    Stale,
    /// Versions of a register, newest first.
    Versions {
        /// The entries.
        versions: Vec<Version>,
    },
    /// List of nodes.
    Nodes {
        /// The entries.
        nodes: Vec<ListedNode>,
    },
    /// Error text of a failed operation.
    Text {
        /// The text.
        text: String,
    },
}

/// Version of a register.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Version {
    /// Version number, starting at 1.
    pub number: u64,
    /// Value of this version.
    pub value: u64,
}

/// Node in a list of nodes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ListedNode {
    /// Node id.
    pub id: String,
    /// Node key.
    pub node_key: String,
    /// IP addresses.
    pub addresses: Vec<IpAddr>,
    /// Id of the pre-auth key that the node registered with.
    pub auth_key: Option<String>,
    /// Routes for which the node is primary.
    pub routes: Vec<String>,
    /// Subnet routes that are advertised and approved.
    #[serde(default)]
    pub granted: Vec<String>,
    /// True if the node is listed as online.
    #[serde(default)]
    pub online: bool,
}
