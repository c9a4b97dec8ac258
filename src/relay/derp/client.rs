//! State of an admitted client's connection, as far as other connections access it.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use hydrascale_types::{NodeKey, TailnetId};
use tokio::time::Instant;

use super::queue::SendQueue;
use super::share::TailnetShare;

/// Connection number, unique within the lifetime of a relay.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct ConnectionId(pub(crate) u64);

/// State of a connection that other connections access.
#[derive(Debug)]
pub(crate) struct Client {
    /// Number of this connection.
    pub(crate) id: ConnectionId,
    /// Node key that the client proved to own.
    pub(crate) key: NodeKey,
    /// Tailnet of the node; `None` for the first.
    pub(crate) share: Option<Arc<TailnetShare>>,
    /// Time of admission.
    pub(crate) since: Instant,
    /// True if the client has announced that it answers pings.
    pub(crate) can_ack_pings: bool,
    /// Frames waiting to be written to the client.
    pub(crate) queue: SendQueue,
    /// True if this connection receives the packets for its key. Of several connections of a key,
    /// exactly one does.
    pub(crate) active: AtomicBool,
    /// True if the key has several connections.
    pub(crate) duplicate: AtomicBool,
    /// True if this relay is the client's home relay.
    pub(crate) home: AtomicBool,
}

impl Client {
    /// Creates the state of a connection that is not registered yet.
    pub(crate) fn new(id: ConnectionId, key: NodeKey, now: Instant) -> Self {
        Self {
            id,
            key,
            share: None,
            since: now,
            can_ack_pings: false,
            queue: SendQueue::new(),
            active: AtomicBool::new(false),
            duplicate: AtomicBool::new(false),
            home: AtomicBool::new(false),
        }
    }

    pub(crate) fn tailnet(&self) -> TailnetId {
        self.share.as_ref().map_or(TailnetId::FIRST, |share| share.id)
    }

    /// Returns true if this connection receives the packets for its key.
    pub(crate) fn is_active(&self) -> bool {
        self.active.load(Ordering::Relaxed)
    }
}
