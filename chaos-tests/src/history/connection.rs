//! Observations of connections between official clients.

use serde::{Deserialize, Serialize};

/// Connection from one official client to another.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Connection {
    /// Always permitted, over a direct path.
    Direct,
    /// Always permitted, through relays.
    Relayed,
    /// Revoked and permitted by changes of the policy.
    Policy,
    /// From a node that is expired, suspended or deleted, and then admitted again.
    Guest,
}

impl Connection {
    /// All connections.
    pub const ALL: [Self; 4] = [Self::Direct, Self::Relayed, Self::Policy, Self::Guest];
}

/// Event of a connection.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "step", rename_all = "snake_case")]
pub enum ConnectionStep {
    /// A change of the permission may take effect from now on.
    Requested {
        /// Description of the change, for readers.
        what: String,
    },
    /// The cluster has acknowledged the change.
    Acknowledged {
        /// True if the connection is permitted now.
        permitted: bool,
    },
    /// A ping through the tunnel and the packet filter has ended.
    Ping {
        /// Time since it was sent, in nanoseconds.
        took: u64,
        /// True if it was answered.
        answered: bool,
    },
}

/// Event of a connection with its time.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ConnectionEvent {
    /// Time of the event.
    pub at: u64,
    /// The connection.
    pub connection: Connection,
    /// The event.
    pub step: ConnectionStep,
}
