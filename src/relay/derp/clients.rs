//! Registry of connected clients: the connections of each key, which of them is active, and the
//! connections that get a `PeerGone` when the key disconnects.
//!
//! A key may have several connections: a client that changed networks opens a new one before the
//! old one times out, and two cloned hosts share a key permanently. All connections stay open; the
//! one that wrote last is active and gets the packets. Closing the others would make both cloned
//! hosts reconnect in an endless loop.

pub(crate) mod watchers;

use std::collections::HashMap;
use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use hydrascale_types::{NodeKey, TailnetId};
use parking_lot::Mutex;
use tokio::time::Instant;

use self::watchers::Watchers;
use super::client::Client;
use super::close_reason::CloseReason;
use super::frame::{PacketKind, PeerGone, PeerGoneReason};
use super::limits::{CONNECTIONS_PER_KEY_MAX, REGISTRY_SHARDS};
use super::mesh::{Link, Mesh, OutgoingPacket};
use super::metrics::RelayMetrics;

/// Registry of client connections. No two shards are locked at once, and no lock is held over an
/// await.
#[derive(Debug)]
pub(crate) struct Clients {
    shards: Box<[Mutex<Shard>]>,
    hasher: RandomState,
    /// Number of calls that close connections by their keys.
    close_generation: AtomicU64,
    pub(super) mesh: Mesh,
    pub(super) metrics: Arc<RelayMetrics>,
}

type Shard = HashMap<NodeKey, Peer>;

/// All connections of one key; at least one while the entry is in the registry.
#[derive(Debug, Default)]
struct Peer {
    /// Connections ordered by last activity; the last one is active.
    connections: Vec<Arc<Client>>,
    watchers: Watchers,
}

impl Clients {
    /// Creates an empty registry.
    pub(crate) fn new(metrics: Arc<RelayMetrics>) -> Self {
        Self {
            shards: (0..REGISTRY_SHARDS).map(|_| Mutex::default()).collect(),
            hasher: RandomState::new(),
            close_generation: AtomicU64::new(0),
            mesh: Mesh::default(),
            metrics,
        }
    }

    /// Adds a connection and makes it the active one of its key.
    pub(crate) fn insert(&self, client: &Arc<Client>) {
        let mut shard = self.shard(&client.key).lock();
        let peer = shard.entry(client.key).or_default();
        let before = peer.connections.len();
        if let Some(superseded) = peer.connections.last() {
            // If the old connection is dead, this write fails for lack of an acknowledgement and
            // the kernel closes it.
            superseded.queue.push_keep_alive();
        }
        peer.ping();
        peer.connections.push(Arc::clone(client));
        let evicted = (before >= CONNECTIONS_PER_KEY_MAX).then(|| peer.connections.remove(0));
        peer.update_flags();
        let after = peer.connections.len();
        drop(shard);
        self.mesh.push_presence(&client.key);
        self.metrics.current_connections.inc();
        if before > 0 {
            self.metrics.total_dup_client_conns.inc();
        }
        self.count_duplicates(before, after);
        if let Some(evicted) = evicted {
            self.metrics.evicted_connections.inc();
            self.metrics.current_connections.dec();
            evicted.active.store(false, Ordering::Relaxed);
            evicted.queue.close(CloseReason::Evicted);
        }
    }

    /// Removes a connection. If it was the last one of its key in the cluster, every connection
    /// that received a packet from the key gets a `PeerGone`.
    pub(crate) fn remove(&self, client: &Arc<Client>) {
        client.active.store(false, Ordering::Relaxed);
        let mut shard = self.shard(&client.key).lock();
        let Some(peer) = shard.get_mut(&client.key) else {
            return;
        };
        let before = peer.connections.len();
        peer.connections.retain(|other| other.id != client.id);
        let after = peer.connections.len();
        if before == after {
            return; // the connection was evicted
        }
        peer.update_flags();
        let gone = if after == 0 { shard.remove(&client.key) } else { None };
        drop(shard);
        self.mesh.push_presence(&client.key);
        self.metrics.current_connections.dec();
        self.count_duplicates(before, after);
        // A key that is connected to another relay is not gone.
        let remote_clients = &self.mesh.remote_clients;
        let watchers =
            gone.and_then(|peer| remote_clients.add_watchers(&client.key, peer.watchers));
        if let Some(watchers) = watchers {
            self.send_peer_gone(&client.key, watchers);
        }
    }

    /// Sends `PeerGone` to the watchers of a key that has left the last other relay. If the key is
    /// connected here, its entry takes over the watchers instead.
    pub(crate) fn remote_disconnected(&self, key: &NodeKey, watchers: Watchers) {
        let mut shard = self.shard(key).lock();
        if let Some(peer) = shard.get_mut(key) {
            return peer.watchers.merge(watchers);
        }
        drop(shard);
        self.send_peer_gone(key, watchers);
    }

    /// Checks that the connections of a key still work, because the key has appeared at another
    /// relay. A load balancer keeps acknowledging the bytes for a client that has changed networks.
    pub(crate) fn ping(&self, key: &NodeKey) {
        if let Some(peer) = self.shard(key).lock().get(key) {
            peer.ping();
        }
    }

    /// Returns `None` if the key is not connected, else true if this relay is its home relay.
    pub(crate) fn is_home(&self, key: &NodeKey) -> Option<bool> {
        let shard = self.shard(key).lock();
        let mut connections = shard.get(key)?.connections.iter();
        Some(connections.any(|client| client.home.load(Ordering::Relaxed)))
    }

    /// Makes a connection the active one of its key, because the client wrote on it.
    pub(crate) fn make_active(&self, client: &Arc<Client>) {
        let mut shard = self.shard(&client.key).lock();
        let Some(peer) = shard.get_mut(&client.key) else {
            return;
        };
        let place = peer.connections.iter().position(|other| other.id == client.id);
        if let Some(place) = place {
            let client = peer.connections.remove(place);
            peer.connections.push(client);
            peer.update_flags();
        }
    }

    /// Returns the connection that gets packets for `dst` in the tailnet of `from`, and registers it
    /// to get a `PeerGone` when the key of `from` disconnects.
    pub(crate) fn route(&self, from: &Client, dst: &NodeKey) -> Option<Arc<Client>> {
        let target = self.active(dst).filter(|client| client.tailnet() == from.tailnet())?;
        let mut shard = self.shard(&from.key).lock();
        shard.get_mut(&from.key)?.watchers.insert(&target);
        Some(target)
    }

    /// Returns the active connection of a key.
    pub(crate) fn active(&self, key: &NodeKey) -> Option<Arc<Client>> {
        self.shard(key).lock().get(key)?.connections.last().map(Arc::clone)
    }

    /// Queues a packet for another relay.
    pub(crate) fn forward(
        &self,
        link: &Link,
        tailnet: TailnetId,
        src: &NodeKey,
        dst: &NodeKey,
        packet: &[u8],
    ) {
        let packet = OutgoingPacket {
            tailnet,
            src: *src,
            dst: *dst,
            kind: PacketKind::of(packet),
            packet: Bytes::copy_from_slice(packet),
        };
        let metrics = &self.metrics;
        metrics.forwarded_out.add(packet.kind, 1, packet.packet.len());
        link.push_packet(packet, metrics);
    }

    /// Closes all connections that `is_selected` selects, and returns their number.
    /// Does not cover connections that are being admitted; these detect the call through
    /// [`Clients::close_generation`].
    pub(crate) fn close_where(
        &self,
        is_selected: impl Fn(&Client) -> bool,
        reason: CloseReason,
    ) -> usize {
        self.close_generation.fetch_add(1, Ordering::SeqCst);
        let mut closed = self.all();
        closed.retain(|client| is_selected(client));
        for client in &closed {
            client.queue.close(reason);
        }
        closed.len()
    }

    /// Like [`Clients::close_where`] for one key, without a pass over the other connections.
    pub(crate) fn close_key(&self, key: &NodeKey, reason: CloseReason) {
        self.close_generation.fetch_add(1, Ordering::SeqCst);
        let closed = self.shard(key).lock().get(key).map(|peer| peer.connections.clone());
        for client in closed.iter().flatten() {
            client.queue.close(reason);
        }
    }

    /// Returns the number of calls of [`Clients::close_where`] and [`Clients::close_key`].
    pub(crate) fn close_generation(&self) -> u64 {
        self.close_generation.load(Ordering::SeqCst)
    }

    /// Returns all connections.
    pub(crate) fn all(&self) -> Vec<Arc<Client>> {
        let mut all = Vec::new();
        for shard in &self.shards {
            all.extend(shard.lock().values().flat_map(|peer| peer.connections.iter().cloned()));
        }
        all
    }

    fn shard(&self, key: &NodeKey) -> &Mutex<Shard> {
        let hash = usize::try_from(self.hasher.hash_one(key) % REGISTRY_SHARDS as u64);
        &self.shards[hash.unwrap_or_default()]
    }

    fn send_peer_gone(&self, key: &NodeKey, watchers: Watchers) {
        let notice = PeerGone { key: *key, reason: PeerGoneReason::Disconnected };
        for watcher in watchers.into_live() {
            if watcher.queue.push_gone(notice) {
                self.metrics.peer_gone_disconnected.inc();
            } else {
                self.metrics.peer_gone_overflow.inc();
            }
        }
    }

    fn count_duplicates(&self, before: usize, after: usize) {
        let metrics = &self.metrics;
        match (before, after) {
            (0, 1..) => {
                metrics.current_clients.inc();
            }
            (1.., 0) => {
                metrics.current_clients.dec();
            }
            _ => {}
        }
        let duplicates = |n: usize| if n > 1 { n } else { 0 };
        match (before, after) {
            (..=1, 2..) => {
                metrics.current_dup_client_keys.inc();
            }
            (2.., ..=1) => {
                metrics.current_dup_client_keys.dec();
            }
            _ => {}
        }
        for _ in duplicates(before)..duplicates(after) {
            metrics.current_dup_client_conns.inc();
        }
        for _ in duplicates(after)..duplicates(before) {
            metrics.current_dup_client_conns.dec();
        }
    }
}

impl Peer {
    fn ping(&self) {
        for client in self.connections.iter().filter(|client| client.can_ack_pings) {
            client.queue.push_ping(Instant::now());
        }
    }

    fn update_flags(&self) {
        let duplicate = self.connections.len() > 1;
        let active = self.connections.last().map(|client| client.id);
        for client in &self.connections {
            client.duplicate.store(duplicate, Ordering::Relaxed);
            client.active.store(active == Some(client.id), Ordering::Relaxed);
        }
    }
}
