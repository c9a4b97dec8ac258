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
//! relay delivers received packets to its own connections. Only the [`Hub`] forwards them again.

mod link;
pub(crate) mod receiver;
mod remote_clients;
pub(crate) mod sender;

use std::collections::BTreeMap;
use std::sync::Arc;

use hydrascale_types::{NodeKey, ReplicaId};
use parking_lot::RwLock;

pub(crate) use self::link::{Link, OutgoingPacket};
pub(crate) use self::remote_clients::{Recorded, RemoteClients, StreamId};

/// Relay that all others can reach. It passes on the packets between relays that cannot reach each
/// other.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Hub {
    /// There is none.
    #[default]
    None,
    /// This relay.
    This,
    /// The relay of another replica.
    Other(ReplicaId),
}

/// Clients of the other relays, and the queues for these relays.
#[derive(Debug, Default)]
pub(crate) struct Mesh {
    pub(crate) remote_clients: RemoteClients,
    links: RwLock<BTreeMap<ReplicaId, Arc<Link>>>,
    hub: RwLock<Hub>,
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

    pub(crate) fn set_hub(&self, hub: Hub) {
        *self.hub.write() = hub;
    }

    /// Returns the queue for the hub, if that is another relay.
    pub(crate) fn link_to_hub(&self) -> Option<Arc<Link>> {
        let Hub::Other(replica) = *self.hub.read() else {
            return None;
        };
        self.links.read().get(&replica).map(Arc::clone)
    }

    /// Returns the queue for a packet that the relay of replica `from` has sent here, if this relay
    /// is the hub. It is never the queue back, because two relays can briefly act as the hub.
    pub(crate) fn link_onward(&self, from: ReplicaId, key: &NodeKey) -> Option<Arc<Link>> {
        if *self.hub.read() != Hub::This {
            return None;
        }
        let replica = self.remote_clients.find(key).filter(|replica| *replica != from)?;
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
        let is_current = links.get(&to).is_some_and(|current| Arc::ptr_eq(current, link));
        if is_current {
            links.remove(&to);
        }
        is_current
    }
}
