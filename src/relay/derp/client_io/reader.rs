//! Receiving half of a client connection.

use std::future::{Future, poll_fn};
use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::Poll;

use bytes::BytesMut;
use hydrascale_runtime::rate::TokenBucket;
use hydrascale_types::NodeKey;
use tokio::io::{AsyncRead, AsyncReadExt};
use tokio::time::Instant;

use super::routes::Routes;
use super::slab::Slab;
use crate::derp::client::Client;
use crate::derp::clients::Clients;
use crate::derp::close_reason::CloseReason;
use crate::derp::forwarding::count_packet;
use crate::derp::frame::{
    ClientFrame, Decoder, FrameType, PacketKind, PeerGone, PeerGoneReason, RecvPacket, SendPacket,
};
use crate::derp::limits::{
    COPY_BELOW_BYTES, FRAMES_PER_TURN, HOME_MOVE_AFTER, NOT_HERE_BURST, NOT_HERE_INTERVAL,
};
use crate::derp::metrics::{DropReason, RelayMetrics};
use crate::derp::queue::Packet;

/// Decodes frames and handles them.
pub(super) struct Reader<'a, R> {
    io: &'a mut R,
    /// Buffer with undecoded bytes; `None` while the connection is idle.
    slab: Option<Slab>,
    decoder: Decoder,
    client: &'a Arc<Client>,
    clients: &'a Clients,
    routes: Routes,
    not_here: TokenBucket,
    /// Frames handled since the reader last waited or yielded.
    frames: usize,
}

impl<'a, R: AsyncRead + Unpin> Reader<'a, R> {
    /// Creates a reader. `read_ahead` contains bytes that were received already.
    pub(super) fn new(
        io: &'a mut R,
        read_ahead: BytesMut,
        client: &'a Arc<Client>,
        clients: &'a Clients,
    ) -> Self {
        Self {
            io,
            slab: (!read_ahead.is_empty()).then(|| Slab::with_buffer(read_ahead)),
            decoder: Decoder::default(),
            client,
            clients,
            routes: Routes::default(),
            not_here: TokenBucket::default(),
            frames: 0,
        }
    }

    /// Runs until the client closes the connection or breaks the protocol.
    pub(super) async fn run(mut self) -> CloseReason {
        loop {
            if let Err(reason) = self.drain_slab().await {
                return reason;
            }
            match self.fill_slab().await {
                Ok(0) => return CloseReason::PeerClosed,
                Ok(_) => self.client.queue.note_answer(),
                Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => {
                    return CloseReason::PeerClosed; // FIN without close_notify
                }
                Err(error) => return CloseReason::Io(error.kind()),
            }
        }
    }

    /// Reads once. The reader keeps the slab only while it contains bytes.
    async fn fill_slab(&mut self) -> io::Result<usize> {
        poll_fn(|cx| {
            let mut slab = self.slab.take().unwrap_or_else(Slab::take);
            slab.reserve(self.decoder.missing(&slab.buf));
            let poll = pin!(self.io.read_buf(&mut slab.buf)).poll(cx);
            if poll.is_pending() {
                self.frames = 0;
            }
            match &poll {
                Poll::Pending if slab.buf.is_empty() => slab.put(),
                Poll::Pending | Poll::Ready(_) => self.slab = Some(slab),
            }
            poll
        })
        .await
    }

    /// Handles every complete frame in the slab.
    async fn drain_slab(&mut self) -> Result<(), CloseReason> {
        let read_at = Instant::now();
        while let Some(slab) = &mut self.slab {
            let number = slab.number;
            match self.decoder.decode(&mut slab.buf) {
                Ok(Some(frame)) => self.handle(frame, number, read_at),
                Ok(None) => break,
                Err(error) => {
                    self.metrics().frame_errors.inc();
                    return Err(CloseReason::Frame(error));
                }
            }
            self.frames += 1;
            if self.frames >= FRAMES_PER_TURN {
                self.frames = 0;
                tokio::task::yield_now().await;
            }
        }
        self.slab.take_if(|slab| slab.buf.is_empty()).into_iter().for_each(Slab::put);
        Ok(())
    }

    fn handle(&mut self, frame: ClientFrame, slab: u64, read_at: Instant) {
        if self.client.duplicate.load(Ordering::Relaxed) && !self.client.is_active() {
            self.clients.make_active(self.client);
        }
        match frame {
            ClientFrame::Ignored(kind) if kind == FrameType::Pong as u8 => {}
            ClientFrame::Ignored(_) => {
                self.metrics().unknown_frames.inc();
            }
            ClientFrame::NotePreferred(home) => self.note_preferred(home),
            ClientFrame::Ping(data) => {
                self.metrics().got_ping.inc();
                self.client.queue.push_pong(data);
            }
            ClientFrame::SendPacket(packet) => self.send_packet(packet, slab, read_at),
        }
    }

    fn send_packet(&mut self, packet: SendPacket, slab: u64, read_at: Instant) {
        count_packet();
        let kind = packet.kind();
        self.metrics().received.add(kind, 1, packet.packet().len());
        let len = packet.packet().len();
        if self.client.share.as_ref().is_some_and(|share| !share.try_take(len, read_at)) {
            return self.metrics().drop_packet(DropReason::Quota, kind, len);
        }
        let dst = *packet.dst();
        if self.routes.find(&dst).is_none() {
            match self.clients.route(self.client, &dst) {
                Some(client) => self.routes.cache(client),
                None => return self.forward(&dst, kind, packet.packet()),
            }
        }
        let frame = packet.into_recv(&self.client.key);
        if let Some(client) = self.routes.find(&dst) {
            client.queue.push(keep(frame, slab), read_at, self.metrics());
        } else {
            // The connection ended after the lookup.
            self.metrics().drop_packet(DropReason::GoneDisconnected, kind, frame.packet_len());
        }
    }

    /// Forwards a packet whose destination is not connected here to another relay, if possible.
    fn forward(&mut self, dst: &NodeKey, kind: PacketKind, packet: &[u8]) {
        let tailnet = self.client.tailnet();
        let src = &self.client.key;
        if let Some(link) = self.clients.mesh.link_to(dst) {
            return self.clients.forward(&link, tailnet, src, dst, packet);
        }
        match self.clients.mesh.link_to_hub() {
            Some(link) => self.clients.forward(&link, tailnet, src, dst, packet),
            None => self.metrics().drop_packet(DropReason::UnknownDest, kind, packet.len()),
        }
        // The hub reports nothing. If it has reached the peer, the client only falls back to the
        // peer's home region.
        self.report_unknown(*dst, kind);
    }

    /// Sends a rate-limited `PeerGone` for a disco packet to an unconnected `dst`. Senders of data
    /// detect the loss themselves.
    fn report_unknown(&mut self, dst: NodeKey, kind: PacketKind) {
        if kind != PacketKind::Disco {
            return;
        }
        let capacity = NOT_HERE_INTERVAL * NOT_HERE_BURST;
        if self.not_here.try_take(NOT_HERE_INTERVAL, capacity, Instant::now()).is_err() {
            self.metrics().peer_gone_rate_limited.inc();
            return;
        }
        let notice = PeerGone { key: dst, reason: PeerGoneReason::NotHere };
        if self.client.queue.push_gone(notice) {
            self.metrics().peer_gone_not_here.inc();
        } else {
            self.metrics().peer_gone_overflow.inc();
        }
    }

    fn note_preferred(&self, home: bool) {
        if self.client.home.swap(home, Ordering::Relaxed) == home {
            return;
        }
        self.clients.mesh.push_presence(&self.client.key);
        let metrics = self.metrics();
        let moved = self.client.since.elapsed() > HOME_MOVE_AFTER;
        let moves = if home {
            metrics.current_home_connections.inc();
            &metrics.home_moves_in
        } else {
            metrics.current_home_connections.dec();
            &metrics.home_moves_out
        };
        if moved {
            moves.inc();
        }
    }

    fn metrics(&self) -> &'a RelayMetrics {
        &self.clients.metrics
    }
}

/// Copies short frames out of the slab; long frames keep referencing it.
fn keep(frame: RecvPacket, slab: u64) -> Packet {
    if frame.wire.len() < COPY_BELOW_BYTES {
        Packet { frame: frame.detached(), slab: None }
    } else {
        Packet { frame, slab: Some(slab) }
    }
}
