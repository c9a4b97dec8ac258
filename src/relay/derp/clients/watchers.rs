//! Connections that get a `PeerGone` when a key disconnects.

use std::collections::HashMap;
use std::sync::{Arc, Weak};

use crate::derp::client::{Client, ConnectionId};

/// Connections that received a packet from a key, and therefore keep a return route to it.
#[derive(Debug, Default)]
pub(crate) struct Watchers {
    connections: HashMap<ConnectionId, Weak<Client>>,
    /// Number of entries above which dead ones are removed.
    sweep_at: usize,
}

impl Watchers {
    /// Adds a connection.
    pub(crate) fn insert(&mut self, client: &Arc<Client>) {
        self.connections.insert(client.id, Arc::downgrade(client));
        self.sweep();
    }

    /// Adds the watchers of `other`.
    pub(crate) fn merge(&mut self, other: Self) {
        self.connections.extend(other.connections);
        self.sweep();
    }

    fn sweep(&mut self) {
        if self.connections.len() > self.sweep_at {
            self.connections.retain(|_, client| is_live(client));
            self.sweep_at = 2 * self.connections.len() + 16;
        }
    }

    /// Returns the connections that still exist.
    pub(crate) fn into_live(self) -> impl Iterator<Item = Arc<Client>> {
        self.connections.into_values().filter_map(|client| client.upgrade())
    }
}

/// Returns true if the connection accepts frames; a route cache may keep a closed one in memory.
fn is_live(client: &Weak<Client>) -> bool {
    client.upgrade().is_some_and(|client| !client.queue.is_closing())
}
