//! Connections and RPCs between replicas.
//!
//! Each ordered pair of replicas has four connections, one for each class, so that neither a
//! log batch nor a snapshot can delay a heartbeat or a vote (HTTP/2 streams of one connection share
//! its TCP window):
//! - control: heartbeats, votes, transfers, read index, probes;
//! - log: append streams, and forwarded commands, which may be large;
//! - bulk: snapshots;
//! - application: application messages.

mod address;
mod client;
mod dialer;
mod disputes;
pub(crate) mod envelope;
mod guard;
mod inbound;
mod incarnations;
mod leader_contact;
pub(crate) mod message;
mod pacer;
mod pool;
pub(crate) mod snapshot;

pub(crate) use self::address::{AddressBook, Move};
pub(crate) use self::client::NetworkFactory;
pub(crate) use self::dialer::{Dialer, connect};
pub(crate) use self::envelope::{Envelope, Refusal};
pub(crate) use self::guard::{Caller, Guard, PeerInfo, RemovedReplicas};
pub(crate) use self::inbound::Inbound;
pub(crate) use self::incarnations::Incarnations;
pub(crate) use self::leader_contact::LeaderContact;
pub(crate) use self::pacer::{ENTRY_PATHS, PIECE_BYTES_MIN};
#[cfg(test)]
pub(crate) use self::pool::ChannelError;
pub(crate) use self::pool::{CallError, ConnectionClass, ConnectionPool, Transport};
#[cfg(any(test, feature = "testing"))]
pub(crate) use self::pool::{PeerChannel, channel};

/// Maximum size of a message in either direction. Entries are batched up to 256 KiB, and a
/// single entry, which is then sent alone, may have 4 MiB.
pub(crate) const MESSAGE_BYTES_MAX: usize = 8 << 20;

/// Maximum size of a request without a client certificate: a token, a name and a public key, or a
/// greeting.
pub(crate) const JOIN_BYTES_MAX: usize = 16 << 10;

/// Bytes of a snapshot per message: large enough to amortise framing, small enough to cancel
/// quickly.
pub(crate) const SNAPSHOT_CHUNK_BYTES: usize = 64 << 10;
