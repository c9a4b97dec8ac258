//! State about the other replicas' relays, which form a mesh with this one.
//!
//! ```text
//! this relay                                                      other relay
//! reader ── not connected ──> RemoteClients ─> Link ── stream ─> MeshReceiver ──> send queue
//! registry ── connects, disconnects ─────────> Link ── stream ─> MeshReceiver ──> RemoteClients
//! ```
//!
//! Each relay sends a stream to every other relay, with the clients connected to it and packets for
//! clients connected there. The caller transports the streams between authenticated replicas. A
//! relay delivers received packets to its own connections and never forwards them again, so packets
//! cannot loop.

mod link;
mod remote_clients;

use std::collections::BTreeMap;
use std::sync::Arc;

use hydrascale_core::types::{NodeKey, ReplicaId};
use parking_lot::RwLock;

pub(crate) use self::link::{Link, OutgoingPacket};
pub(crate) use self::remote_clients::{Recorded, RemoteClients, StreamId};

/// Clients of the other relays, and the queues for these relays.
#[derive(Debug, Default)]
pub(crate) struct Mesh {
    pub(crate) remote_clients: RemoteClients,
    links: RwLock<BTreeMap<ReplicaId, Arc<Link>>>,
}

impl Mesh {
    /// Queues the presence of a key for all other relays, because it may have changed.
    pub(crate) fn push_presence(&self, key: &NodeKey) {
        for link in self.links.read().values() {
            link.push_presence(key);
        }
    }

    /// Returns the queue for the relay that a key is connected to; `None` if there is no such relay
    /// or no stream to it.
    pub(crate) fn link_to(&self, key: &NodeKey) -> Option<Arc<Link>> {
        let replica = self.remote_clients.find(key)?;
        self.links.read().get(&replica).map(Arc::clone)
    }

    /// Sets the queue for the relay of replica `to`. Returns true if it replaced another one.
    pub(crate) fn open_link(&self, to: ReplicaId, link: &Arc<Link>) -> bool {
        let replaced = self.links.write().insert(to, Arc::clone(link));
        replaced.is_some()
    }

    /// Removes the queue for the relay of replica `to`. Returns false if a newer one has replaced
    /// it.
    pub(crate) fn close_link(&self, to: ReplicaId, link: &Arc<Link>) -> bool {
        let mut links = self.links.write();
        let is_current = links
            .get(&to)
            .is_some_and(|current| Arc::ptr_eq(current, link));
        if is_current {
            links.remove(&to);
        }
        is_current
    }
}
