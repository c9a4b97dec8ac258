//! Stream to another relay: the presence of this relay's clients, and packets for clients of the
//! other relay.

use std::sync::Arc;

use bytes::Bytes;
use futures::{Stream, stream};
use hydrascale_peer_proto::relay::v1::{ForwardedPacket, MeshBatch, Presence};
use hydrascale_types::{NodeKey, ReplicaId, TailnetId};
use prost::Message;

use super::{Link, OutgoingPacket};
use crate::derp::clients::Clients;

/// Returns the stream to the relay of replica `to`: first the presence of all clients of this
/// relay, then changes and packets. While it exists, packets for clients of that relay are queued
/// for it; a newer stream to the same relay replaces it.
pub(crate) fn batches(
    clients: Arc<Clients>,
    to: ReplicaId,
) -> impl Stream<Item = Bytes> + Send + 'static {
    let sender = MeshSender::open(clients, to);
    stream::unfold(sender, |sender| async move {
        let batch = sender.next_batch().await?;
        Some((batch, sender))
    })
}

/// Sending end of an open stream. Dropping it removes the queue for the other relay.
struct MeshSender {
    clients: Arc<Clients>,
    to: ReplicaId,
    link: Arc<Link>,
}

impl MeshSender {
    fn open(clients: Arc<Clients>, to: ReplicaId) -> Self {
        let link = Arc::new(Link::default());
        if !clients.mesh.open_link(to, &link) {
            clients.metrics.mesh_links.inc();
        }
        // The registry reports clients that connect from now on.
        for client in clients.all() {
            link.push_presence(&client.key);
        }
        Self { clients, to, link }
    }

    /// Waits for the next message; `None` when the stream must end.
    async fn next_batch(&self) -> Option<Bytes> {
        let (keys, packets) = self.link.next().await?;
        let batch = MeshBatch {
            presences: keys.iter().map(|key| self.presence(key)).collect(),
            packets: packets.into_iter().map(ForwardedPacket::from).collect(),
        };
        Some(batch.encode_to_vec().into())
    }

    /// Returns the presence of a key on this relay.
    fn presence(&self, key: &NodeKey) -> Presence {
        let home = self.clients.is_home(key);
        Presence {
            key: Bytes::copy_from_slice(key.as_bytes()),
            here: home.is_some(),
            home: home.unwrap_or(false),
        }
    }
}

impl Drop for MeshSender {
    fn drop(&mut self) {
        if self.clients.mesh.close_link(self.to, &self.link) {
            self.clients.metrics.mesh_links.dec();
        }
        self.link.discard(&self.clients.metrics);
    }
}

impl From<OutgoingPacket> for ForwardedPacket {
    fn from(packet: OutgoingPacket) -> Self {
        Self {
            src: Bytes::copy_from_slice(packet.src.as_bytes()),
            dst: Bytes::copy_from_slice(packet.dst.as_bytes()),
            packet: packet.packet,
            tailnet_id: if packet.tailnet == TailnetId::FIRST { 0 } else { packet.tailnet.0 },
        }
    }
}
