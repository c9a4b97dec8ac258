//! Send queue of one client.
//!
//! Two bounded packet queues, for disco and data, drop their oldest packets when full, so that a
//! slow client gets fresh packets and never delays a sender. The queue also contains the few small
//! frames that the relay itself sends: a ping, a pong, a keep-alive, `PeerGone` frames.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::Instant;

use super::client_io::batch::Batch;
use super::close_reason::CloseReason;
use super::frame::{PING_DATA_BYTES, PacketKind, PeerGone, RecvPacket};
use super::limits::{
    DATA_QUEUE_BYTES_MAX, DISCO_QUEUE_BYTES_MAX, PEER_GONE_QUEUE_MAX, PING_TIMEOUT,
    PINNED_SLABS_MAX, QUEUE_PACKETS_MAX,
};
use super::metrics::{DropReason, RelayMetrics};

/// Send queue of one connection: many readers push, one writer takes.
#[derive(Debug)]
pub(crate) struct SendQueue {
    inner: Mutex<Inner>,
    wake: Notify,
    abort: Notify,
    /// True if the client has sent nothing since the last ping.
    awaits_answer: AtomicBool,
}

/// Packet to queue.
#[derive(Debug)]
pub(crate) struct Packet {
    /// The frame to write.
    pub(crate) frame: RecvPacket,
    /// Number of the read buffer that contains the frame; `None` if the frame has its own
    /// allocation.
    pub(crate) slab: Option<u64>,
}

#[derive(Debug)]
struct Inner {
    disco: PacketQueue,
    data: PacketQueue,
    pong: Option<[u8; PING_DATA_BYTES]>,
    ping: bool,
    /// Time at which the last ping must be answered.
    answer_due: Option<Instant>,
    keep_alive: bool,
    gone: Vec<PeerGone>,
    closing: Option<CloseReason>,
}

impl SendQueue {
    /// Creates an empty queue.
    pub(crate) fn new() -> Self {
        let inner = Inner {
            disco: PacketQueue::new(DISCO_QUEUE_BYTES_MAX),
            data: PacketQueue::new(DATA_QUEUE_BYTES_MAX),
            pong: None,
            ping: false,
            answer_due: None,
            keep_alive: false,
            gone: Vec::new(),
            closing: None,
        };
        Self {
            inner: Mutex::new(inner),
            wake: Notify::new(),
            abort: Notify::new(),
            awaits_answer: AtomicBool::new(false),
        }
    }

    /// Adds a packet, and drops the oldest ones of its kind if their queue is full.
    pub(crate) fn push(&self, packet: Packet, now: Instant, metrics: &RelayMetrics) {
        self.add(|inner| {
            let kind = packet.frame.kind;
            if inner.closing.is_some() {
                let bytes = packet.frame.packet_len();
                metrics.drop_packet(DropReason::GoneDisconnected, kind, bytes);
                return;
            }
            let queue = match kind {
                PacketKind::Data => &mut inner.data,
                PacketKind::Disco => &mut inner.disco,
            };
            queue.push(packet, now, metrics);
        });
    }

    /// Queues a pong. At most one is queued: further pings until then get no response.
    pub(crate) fn push_pong(&self, data: [u8; PING_DATA_BYTES]) {
        self.add(|inner| {
            inner.pong.get_or_insert(data);
        });
    }

    /// Queues a ping, unless one is unanswered. Without [`Self::note_answer`], the connection ends
    /// with the first frame for it after [`PING_TIMEOUT`].
    pub(crate) fn push_ping(&self, now: Instant) {
        self.add(|inner| {
            if !self.awaits_answer.swap(true, Ordering::Relaxed) {
                (inner.ping, inner.answer_due) = (true, Some(now + PING_TIMEOUT));
            }
        });
    }

    /// Records that the client has sent something.
    pub(crate) fn note_answer(&self) {
        self.awaits_answer.store(false, Ordering::Relaxed);
    }

    /// Queues a keep-alive immediately, independent of the writer's timer.
    pub(crate) fn push_keep_alive(&self) {
        self.add(|inner| inner.keep_alive = true);
    }

    /// Queues a `PeerGone` frame. Returns false if too many are queued.
    pub(crate) fn push_gone(&self, notice: PeerGone) -> bool {
        let mut accepted = true;
        self.add(|inner| {
            accepted = inner.gone.len() < PEER_GONE_QUEUE_MAX;
            if accepted && inner.closing.is_none() {
                inner.gone.push(notice);
            }
        });
        accepted
    }

    /// Requests the end of the connection: immediately, or after the queued frames if the reason is
    /// [`CloseReason::Draining`]. Later reasons do not replace the first one.
    pub(crate) fn close(&self, reason: CloseReason) {
        let mut inner = self.inner.lock();
        let first = *inner.closing.get_or_insert(reason);
        drop(inner);
        if first == CloseReason::Draining && reason == first {
            self.wake.notify_one();
        } else {
            self.abort.notify_one();
        }
    }

    /// Waits until the connection must end immediately, even during a write. Cancel-safe.
    pub(crate) async fn aborted(&self) -> CloseReason {
        self.abort.notified().await;
        self.inner.lock().closing.unwrap_or(CloseReason::ShuttingDown)
    }

    /// Closes the queue and counts the queued packets as dropped for `reason`.
    pub(crate) fn discard(&self, reason: DropReason, metrics: &RelayMetrics) {
        let mut inner = self.inner.lock();
        inner.closing.get_or_insert(CloseReason::PeerClosed);
        let Inner { disco, data, gone, .. } = &mut *inner;
        for Queued { frame, .. } in disco.frames.drain(..).chain(data.frames.drain(..)) {
            metrics.drop_packet(reason, frame.kind, frame.packet_len());
        }
        gone.clear();
    }

    /// Returns true if the queue accepts no more frames.
    pub(crate) fn is_closing(&self) -> bool {
        self.inner.lock().closing.is_some()
    }

    /// Moves all queued frames into `batch`, in the order in which they are sent: pong, ping, disco,
    /// keep-alive, data, `PeerGone`. `PeerGone` comes last because packets of the disconnected peer
    /// may be queued, and a client that received them after it would add the return route again.
    pub(crate) fn take(&self, batch: &mut Batch, now: Instant) {
        let mut inner = self.inner.lock();
        if let Some(data) = inner.pong.take() {
            batch.push_pong(data);
        }
        if std::mem::take(&mut inner.ping) {
            batch.push_ping();
        }
        let is_due = inner.answer_due.take_if(|due| now >= *due).is_some();
        if is_due && self.awaits_answer.load(Ordering::Relaxed) {
            inner.closing.get_or_insert(CloseReason::Silent);
        }
        inner.disco.take(batch, now);
        if std::mem::take(&mut inner.keep_alive) {
            batch.push_keep_alive();
        }
        inner.data.take(batch, now);
        for notice in inner.gone.drain(..) {
            batch.push_gone(&notice);
        }
        batch.set_closing(inner.closing);
    }

    /// Waits until frames may have been added since the last call. Cancel-safe.
    pub(crate) async fn changed(&self) {
        self.wake.notified().await;
    }

    /// Releases memory that an idle connection does not need.
    pub(crate) fn shrink(&self) {
        let mut inner = self.inner.lock();
        inner.disco.frames.shrink_to_fit();
        inner.data.frames.shrink_to_fit();
        inner.gone.shrink_to_fit();
    }

    /// Changes the queue and wakes the writer if the queue was empty.
    fn add(&self, change: impl FnOnce(&mut Inner)) {
        let mut inner = self.inner.lock();
        let was_empty = inner.is_empty();
        change(&mut inner);
        drop(inner);
        if was_empty {
            self.wake.notify_one();
        }
    }
}

impl Inner {
    fn is_empty(&self) -> bool {
        self.pong.is_none()
            && !self.ping
            && !self.keep_alive
            && self.disco.frames.is_empty()
            && self.data.frames.is_empty()
            && self.gone.is_empty()
    }
}

/// Bounded queue of packets.
#[derive(Debug)]
struct PacketQueue {
    frames: VecDeque<Queued>,
    bytes: usize,
    bytes_max: usize,
    /// Upper bound on the number of read buffers kept allocated by frames since the queue was last
    /// empty.
    pinned: usize,
    last_slab: Option<u64>,
}

#[derive(Debug)]
struct Queued {
    frame: RecvPacket,
    since: Instant,
}

impl PacketQueue {
    fn new(bytes_max: usize) -> Self {
        Self { frames: VecDeque::new(), bytes: 0, bytes_max, pinned: 0, last_slab: None }
    }

    fn push(&mut self, packet: Packet, now: Instant, metrics: &RelayMetrics) {
        let len = packet.frame.wire.len();
        while self.frames.len() >= QUEUE_PACKETS_MAX || self.bytes + len > self.bytes_max {
            let Some(Queued { frame, .. }) = self.frames.pop_front() else {
                break;
            };
            self.bytes -= frame.wire.len();
            metrics.drop_packet(DropReason::QueueHead, frame.kind, frame.packet_len());
        }
        let frame = self.pin(packet);
        self.bytes += len;
        self.frames.push_back(Queued { frame, since: now });
    }

    /// Lets the frame keep its read buffer allocated, or copies it out if the queue references too
    /// many.
    fn pin(&mut self, Packet { frame, slab }: Packet) -> RecvPacket {
        if slab.is_none() || slab == self.last_slab {
            return frame;
        }
        if self.pinned >= PINNED_SLABS_MAX {
            return frame.detached();
        }
        self.pinned += 1;
        self.last_slab = slab;
        frame
    }

    fn take(&mut self, batch: &mut Batch, now: Instant) {
        for Queued { frame, since } in self.frames.drain(..) {
            batch.push_packet(frame, now.saturating_duration_since(since));
        }
        self.bytes = 0;
        self.pinned = 0;
        self.last_slab = None;
    }
}

#[cfg(test)]
mod tests {
    use bytes::{BufMut, Bytes, BytesMut};
    use hydrascale_types::NodeKey;

    use super::*;
    use crate::derp::frame::PeerGoneReason;

    /// Returns a `RecvPacket` frame with a packet of `len` bytes, all `fill`.
    fn packet(kind: PacketKind, fill: u8, len: usize) -> Packet {
        let mut wire = BytesMut::from(&[5, 0, 0, 0, 0][..]);
        wire.put_bytes(0xaa, 32);
        wire.put_bytes(fill, len);
        Packet { frame: RecvPacket { kind, wire: wire.freeze() }, slab: None }
    }

    fn take(queue: &SendQueue) -> Batch {
        let mut batch = Batch::default();
        queue.take(&mut batch, Instant::now());
        batch
    }

    /// Returns the last byte of each frame.
    fn tails(batch: &Batch) -> Vec<u8> {
        batch.frames().map(|frame| *frame.last().unwrap()).collect()
    }

    #[tokio::test]
    async fn the_oldest_packets_make_room() {
        let queue = SendQueue::new();
        let metrics = RelayMetrics::default();
        for fill in 0..40 {
            queue.push(packet(PacketKind::Data, fill, 100), Instant::now(), &metrics);
        }
        assert_eq!(tails(&take(&queue)), (8..40).collect::<Vec<_>>());
        assert_eq!(metrics.dropped_queue_head.data.get(), 8);
        assert_eq!(metrics.dropped_queue_head.bytes.get(), 800);
    }

    #[tokio::test]
    async fn bytes_are_bounded_as_well() {
        let queue = SendQueue::new();
        let metrics = RelayMetrics::default();
        for fill in 0..5 {
            queue.push(packet(PacketKind::Data, fill, 65_536), Instant::now(), &metrics);
        }
        assert_eq!(tails(&take(&queue)), [2, 3, 4]);
        queue.push(packet(PacketKind::Data, 9, 65_536), Instant::now(), &metrics);
        assert_eq!(tails(&take(&queue)), [9], "a taken queue has room again");
    }

    #[tokio::test]
    async fn batch_goes_out_in_order_of_worth() {
        let queue = SendQueue::new();
        let metrics = RelayMetrics::default();
        let key = NodeKey::from_bytes([1; 32]);
        assert!(queue.push_gone(PeerGone { key, reason: PeerGoneReason::NotHere }));
        queue.push(packet(PacketKind::Data, 0xda, 10), Instant::now(), &metrics);
        queue.push_keep_alive();
        queue.push(packet(PacketKind::Disco, 0xd1, 10), Instant::now(), &metrics);
        queue.push_pong([0x99; 8]);
        queue.push_pong([0x11; 8]);
        assert_eq!(tails(&take(&queue)), [0x99, 0xd1, 0x00, 0xda, 0x01]);
        assert_eq!(take(&queue).frames().count(), 0);
    }

    #[tokio::test]
    async fn notices_are_bounded() {
        let queue = SendQueue::new();
        let key = NodeKey::from_bytes([1; 32]);
        let notice = PeerGone { key, reason: PeerGoneReason::Disconnected };
        let accepted = (0..2000).filter(|_| queue.push_gone(notice)).count();
        assert_eq!(accepted, PEER_GONE_QUEUE_MAX);
    }

    #[tokio::test]
    async fn a_closed_queue_counts_what_it_refuses() {
        let queue = SendQueue::new();
        let metrics = RelayMetrics::default();
        queue.push(packet(PacketKind::Data, 1, 10), Instant::now(), &metrics);
        queue.close(CloseReason::Removed);
        queue.close(CloseReason::ShuttingDown);
        queue.push(packet(PacketKind::Data, 2, 10), Instant::now(), &metrics);
        queue.discard(DropReason::WriteError, &metrics);
        assert_eq!(take(&queue).closing(), Some(CloseReason::Removed));
        assert_eq!(metrics.dropped_gone.data.get(), 1);
        assert_eq!(metrics.dropped_write_error.data.get(), 1);
    }

    #[tokio::test]
    async fn a_backlog_keeps_few_read_buffers_alive() {
        let queue = SendQueue::new();
        let metrics = RelayMetrics::default();
        let slabs = (0..10).map(|_| BytesMut::from(&[7; 1000][..]).freeze()).collect::<Vec<_>>();
        for (number, slab) in (0..).zip(&slabs) {
            let frame = RecvPacket { kind: PacketKind::Data, wire: slab.slice(..500) };
            queue.push(Packet { frame, slab: Some(number) }, Instant::now(), &metrics);
        }
        let shared = slabs.iter().filter(|slab| !slab.is_unique()).count();
        assert_eq!(shared, PINNED_SLABS_MAX);
    }

    #[tokio::test]
    async fn the_writer_wakes_for_the_first_thing_added() {
        let queue = SendQueue::new();
        queue.push_keep_alive();
        queue.changed().await;
        assert_eq!(take(&queue).frames().map(Bytes::len).sum::<usize>(), 5);
    }
}
