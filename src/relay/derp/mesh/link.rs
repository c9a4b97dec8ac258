//! Queue for another relay: presences of this relay's clients, and packets for clients of the other
//! relay.

use std::collections::{BTreeSet, VecDeque};

use bytes::Bytes;
use hydrascale_types::{NodeKey, TailnetId};
use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::derp::frame::PacketKind;
use crate::derp::limits::{
    MESH_BATCH_BYTES, MESH_BATCH_KEYS, MESH_KEYS_WAITING_MAX, MESH_QUEUE_BYTES_MAX,
    MESH_QUEUE_PACKETS_MAX,
};
use crate::derp::metrics::{DropReason, RelayMetrics};

/// Packet to forward to another relay.
#[derive(Debug)]
pub(crate) struct OutgoingPacket {
    /// Tailnet of the sender.
    pub(crate) tailnet: TailnetId,
    /// Key of the sender.
    pub(crate) src: NodeKey,
    /// Key of the destination.
    pub(crate) dst: NodeKey,
    /// Kind of the packet.
    pub(crate) kind: PacketKind,
    /// The packet, without keys.
    pub(crate) packet: Bytes,
}

/// Queue for one other relay, which exists as long as a stream to it.
#[derive(Debug, Default)]
pub(crate) struct Link {
    waiting: Mutex<Waiting>,
    wake: Notify,
}

#[derive(Debug, Default)]
struct Waiting {
    /// Keys whose presence may have changed. The current presence is looked up when they are sent.
    keys: BTreeSet<NodeKey>,
    packets: VecDeque<OutgoingPacket>,
    packet_bytes: usize,
    /// True if too many keys were queued: the stream ends, and a new one starts from the beginning.
    overrun: bool,
}

impl Link {
    /// Adds a packet, and drops the oldest ones if the queue is full.
    pub(crate) fn push_packet(&self, packet: OutgoingPacket, metrics: &RelayMetrics) {
        let mut waiting = self.waiting.lock();
        waiting.packet_bytes += packet.packet.len();
        waiting.packets.push_back(packet);
        while waiting.packets.len() > MESH_QUEUE_PACKETS_MAX
            || waiting.packet_bytes > MESH_QUEUE_BYTES_MAX
        {
            let Some(oldest) = waiting.packets.pop_front() else {
                break;
            };
            let len = oldest.packet.len();
            waiting.packet_bytes -= len;
            metrics.drop_packet(DropReason::MeshQueue, oldest.kind, len);
        }
        drop(waiting);
        self.wake.notify_one();
    }

    /// Queues the presence of a key.
    pub(crate) fn push_presence(&self, key: &NodeKey) {
        let mut waiting = self.waiting.lock();
        if waiting.overrun {
            return;
        }
        waiting.keys.insert(*key);
        waiting.overrun |= waiting.keys.len() > MESH_KEYS_WAITING_MAX;
        drop(waiting);
        self.wake.notify_one();
    }

    /// Waits for keys whose presence may have changed, and packets, for the next message; `None`
    /// when the stream must end.
    pub(crate) async fn next(&self) -> Option<(Vec<NodeKey>, Vec<OutgoingPacket>)> {
        loop {
            match self.take() {
                Taken::Overrun => return None,
                Taken::Nothing => self.wake.notified().await,
                Taken::Some(keys, packets) => return Some((keys, packets)),
            }
        }
    }

    /// Empties the queue and counts its packets as dropped, because the stream has ended.
    pub(crate) fn discard(&self, metrics: &RelayMetrics) {
        let lost = std::mem::take(&mut *self.waiting.lock());
        for packet in lost.packets {
            metrics.drop_packet(DropReason::MeshQueue, packet.kind, packet.packet.len());
        }
    }

    fn take(&self) -> Taken {
        let mut waiting = self.waiting.lock();
        if waiting.overrun {
            return Taken::Overrun;
        }
        let mut keys = Vec::new();
        while keys.len() < MESH_BATCH_KEYS
            && let Some(key) = waiting.keys.pop_first()
        {
            keys.push(key);
        }
        let mut packets = Vec::new();
        let mut bytes = 0;
        // Presences are sent before packets: the other relay must know a key before it can register
        // watchers of it.
        while bytes < MESH_BATCH_BYTES
            && waiting.keys.is_empty()
            && let Some(packet) = waiting.packets.pop_front()
        {
            bytes += packet.packet.len();
            packets.push(packet);
        }
        waiting.packet_bytes -= bytes;
        match keys.is_empty() && packets.is_empty() {
            true => Taken::Nothing,
            false => Taken::Some(keys, packets),
        }
    }
}

enum Taken {
    Nothing,
    Some(Vec<NodeKey>, Vec<OutgoingPacket>),
    Overrun,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_link_that_was_overrun_grows_no_further() {
        let link = Link::default();
        let key = |number: usize| {
            let mut bytes = [0; 32];
            bytes[..8].copy_from_slice(&number.to_le_bytes());
            NodeKey::from_bytes(bytes)
        };
        for number in 0..MESH_KEYS_WAITING_MAX + 1000 {
            link.push_presence(&key(number));
        }
        assert_eq!(link.waiting.lock().keys.len(), MESH_KEYS_WAITING_MAX + 1);
        assert!(matches!(link.take(), Taken::Overrun));
    }
}
