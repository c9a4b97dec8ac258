//! Receiver of the stream from another relay.

use std::sync::Arc;

use bytes::Bytes;
use hydrascale_peer_proto::relay::v1::{MeshBatch, Presence};
use hydrascale_types::{NodeKey, ReplicaId, TailnetId};
use prost::Message;
use tokio::time::Instant;

use super::{Recorded, StreamId};
use crate::derp::clients::Clients;
use crate::derp::frame::RecvPacket;
use crate::derp::limits::MESH_CLIENTS_MAX;
use crate::derp::metrics::DropReason;
use crate::derp::queue::Packet;

/// Receiving end of a stream from another relay. Dropping it removes the presences that the stream
/// announced.
pub struct MeshReceiver {
    clients: Arc<Clients>,
    stream: StreamId,
    /// Number of keys that the stream announced as connected.
    keys: usize,
}

impl MeshReceiver {
    pub(crate) fn new(clients: Arc<Clients>, from: ReplicaId) -> Self {
        let stream = clients.mesh.remote_clients.new_stream(from);
        Self { clients, stream, keys: 0 }
    }

    /// Handles the next message. Malformed parts are counted and skipped.
    pub fn receive(&mut self, message: Bytes) {
        let Ok(batch) = MeshBatch::decode(message) else {
            self.clients.metrics.mesh_malformed.inc();
            return;
        };
        for presence in &batch.presences {
            self.record(presence);
        }
        for forwarded in &batch.packets {
            let src = NodeKey::from_slice(&forwarded.src);
            let dst = NodeKey::from_slice(&forwarded.dst);
            let tailnet = TailnetId(forwarded.tailnet_id).max(TailnetId::FIRST);
            match (src, dst) {
                (Some(src), Some(dst)) => self.deliver(tailnet, &src, &dst, &forwarded.packet),
                (None, _) | (_, None) => {
                    self.clients.metrics.mesh_malformed.inc();
                }
            }
        }
    }

    /// Delivers a packet of `src`, a client of another relay, to the connection of `dst` here.
    /// The hub also passes it on to a third relay.
    fn deliver(&self, tailnet: TailnetId, src: &NodeKey, dst: &NodeKey, packet: &[u8]) {
        let metrics = &self.clients.metrics;
        let Some(frame) = RecvPacket::new(src, packet) else {
            metrics.mesh_malformed.inc();
            return;
        };
        let kind = frame.kind;
        let len = packet.len();
        metrics.forwarded_in.add(kind, 1, len);
        let Some(client) = self.clients.active(dst) else {
            return match self.clients.mesh.link_onward(self.stream.from, dst) {
                Some(link) => self.clients.forward(&link, tailnet, src, dst, packet),
                None => metrics.drop_packet(DropReason::UnknownDestOnForward, kind, len),
            };
        };
        if client.tailnet() != tailnet {
            return metrics.drop_packet(DropReason::UnknownDestOnForward, kind, len);
        }
        self.clients.mesh.remote_clients.add_watcher(src, &client);
        let packet = Packet { frame, slab: None };
        client.queue.push(packet, Instant::now(), metrics);
    }

    fn record(&mut self, presence: &Presence) {
        let metrics = &self.clients.metrics;
        let Some(key) = NodeKey::from_slice(&presence.key) else {
            metrics.mesh_malformed.inc();
            return;
        };
        if !presence.here {
            return self.remove(&key);
        }
        self.clients.ping(&key);
        let remote_clients = &self.clients.mesh.remote_clients;
        let has_capacity = self.keys < MESH_CLIENTS_MAX;
        match remote_clients.record(&key, self.stream, presence.home, has_capacity) {
            Recorded::Known => {}
            Recorded::New => self.keys += 1,
            Recorded::First => {
                self.keys += 1;
                metrics.clients_remote.inc();
            }
            Recorded::Refused => {
                metrics.mesh_clients_refused.inc();
            }
        }
    }

    /// Removes a key that has left the other relay. If it is connected to no relay any more, sends
    /// `PeerGone` to the clients that received packets from it.
    fn remove(&mut self, key: &NodeKey) {
        let remote_clients = &self.clients.mesh.remote_clients;
        let (removed, watchers) = remote_clients.remove(key, self.stream);
        if removed {
            self.keys = self.keys.saturating_sub(1);
        }
        if let Some(watchers) = watchers {
            self.clients.metrics.clients_remote.dec();
            self.clients.remote_disconnected(key, watchers);
        }
    }
}

impl Drop for MeshReceiver {
    fn drop(&mut self) {
        for key in self.clients.mesh.remote_clients.keys_of(self.stream) {
            self.remove(&key);
        }
    }
}
