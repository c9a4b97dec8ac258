//! A TCP connection between two simulated replicas.
//!
//! On a link without limits, all bytes that an end writes in one step form one segment.
//! The number of writes may differ from run to run, because the length of signatures does,
//! and must not change the random numbers.

use std::collections::VecDeque;
use std::io::{self, ErrorKind};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use bytes::{Buf, BytesMut};
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use super::network::Link;
use super::tcp::{Flow, Route};
use super::world::{note, passed};

/// Both ends of a connection; the first one has opened it.
pub(super) struct Connection {
    pub(super) ends: [End; 2],
}

/// State of one end.
#[derive(Default)]
pub(super) struct End {
    pub(super) replica: u64,
    /// Bytes that were written, but not sent yet.
    written: BytesMut,
    /// Congestion control, once the link has limits.
    flow: Option<Flow>,
    writer: Option<Waker>,
    /// Segments on their way to the other end, each with the time of its arrival.
    sent: VecDeque<(Duration, Segment)>,
    received: BytesMut,
    reader: Option<Waker>,
    /// True if the other end has closed the connection.
    has_ended: bool,
    is_reset: bool,
    is_closed: bool,
    /// True if a segment of this end was lost for good, so that none arrives any more.
    is_silent: bool,
}

enum Segment {
    Data(BytesMut),
    Close,
    Reset,
}

impl End {
    /// Loses the segments in flight and all later ones.
    pub(super) fn silence(&mut self) {
        self.sent.clear();
        self.is_silent = true;
    }

    pub(super) fn is_sending(&self) -> bool {
        !self.sent.is_empty()
    }

    /// Returns the number of bytes that a write accepts now.
    fn room(&self) -> usize {
        self.flow.as_ref().map_or(usize::MAX, Flow::send_buffer).saturating_sub(self.written.len())
    }

    /// Sends as many of the written bytes as the link takes now.
    fn send(&mut self, link @ (from, to): Link, links: &mut impl Links) {
        if self.is_silent || (self.is_reset && self.flow.is_some()) {
            self.written.clear();
        }
        while let Some((bytes, departure)) = self.next_segment(link, links) {
            note(&[6, from, to]);
            let segment = Segment::Data(self.written.split_to(bytes));
            self.sent.push_back((departure + links.delay(from, to), segment));
        }
        if self.is_closed
            && self.written.is_empty()
            && !std::mem::replace(&mut self.is_silent, true)
        {
            self.sent.push_back((passed() + links.delay(from, to), Segment::Close));
        }
        if self.room() > 0
            && let Some(writer) = self.writer.take()
        {
            writer.wake();
        }
    }

    /// Returns the size and the departure of the next segment, if one can be sent.
    fn next_segment(&mut self, link: Link, links: &mut impl Links) -> Option<(usize, Duration)> {
        let unsent = Some(self.written.len()).filter(|bytes| *bytes > 0)?;
        let Some(route) = links.route(link) else {
            return Some((unsent, passed()));
        };
        let usage = links.usage(link);
        let flow = self.flow.get_or_insert_default();
        flow.send(unsent, &route, &mut usage.free_at).inspect(|(bytes, _)| usage.bytes += bytes)
    }

    /// Makes reads and writes fail.
    pub(super) fn reset(&mut self) {
        self.is_reset = true;
        self.wake();
    }

    fn wake(&mut self) {
        if let Some(reader) = self.reader.take() {
            reader.wake();
        }
    }
}

/// Use of a link by all of its connections.
#[derive(Default)]
pub(super) struct Usage {
    pub(super) bytes: usize,
    /// Time at which its queue is empty.
    free_at: Duration,
}

/// Conditions between two hosts.
pub(super) trait Links {
    /// Returns the limits of a link, if it has any.
    fn route(&self, link: Link) -> Option<Route>;

    /// Returns the use of a link so far.
    fn usage(&mut self, link: Link) -> &mut Usage;

    /// Returns the time that a segment takes.
    fn delay(&self, from: u64, to: u64) -> Duration;

    /// Returns true if a segment of this size passes `link` now, in a connection that was opened
    /// on the link `opened`.
    fn passes(&self, link: Link, opened: Link, bytes: usize) -> bool;
}

impl Connection {
    /// Sends and delivers segments; returns false if there is nothing left to do until an end is
    /// used again.
    pub(super) fn step(&mut self, links: &mut impl Links) -> bool {
        let [one, two] = &mut self.ends;
        let opened = (one.replica, two.replica);
        transmit(one, two, opened, links);
        transmit(two, one, opened, links);
        self.ends.iter().any(|end| end.is_sending() || !end.written.is_empty())
    }
}

fn transmit(sender: &mut End, receiver: &mut End, opened: Link, links: &mut impl Links) {
    let (from, to) = (sender.replica, receiver.replica);
    sender.send((from, to), links);
    let is_due = |(arrival, segment): &(Duration, Segment)| {
        let bytes = match segment {
            Segment::Data(bytes) => bytes.len(),
            Segment::Close | Segment::Reset => 0,
        };
        *arrival <= passed() && links.passes((from, to), opened, bytes)
    };
    while sender.sent.front().is_some_and(is_due)
        && let Some((_, segment)) = sender.sent.pop_front()
    {
        match segment {
            Segment::Data(_) if receiver.is_closed => {
                let arrival = passed() + links.delay(to, from);
                receiver.sent.push_back((arrival, Segment::Reset));
            }
            Segment::Data(bytes) => {
                if let Some((flow, route)) = sender.flow.as_mut().zip(links.route((from, to))) {
                    flow.delivered(bytes.len(), &route);
                }
                receiver.received.extend_from_slice(&bytes);
            }
            Segment::Close => receiver.has_ended = true,
            Segment::Reset => receiver.is_reset = true,
        }
        receiver.wake();
    }
}

/// Connection that the network and both of its ends share.
pub(super) type Shared = Arc<Mutex<Connection>>;

/// Connections that need steps.
pub(super) type Busy = Arc<Mutex<Vec<Shared>>>;

/// One end of a connection, as a replica uses it.
pub(super) struct Wire {
    connection: Shared,
    side: usize,
    busy: Busy,
}

impl Wire {
    /// Creates a connection between two replicas, and its ends.
    pub(super) fn pair(replicas: [u64; 2], busy: &Busy) -> (Shared, [Self; 2]) {
        let ends = replicas.map(|replica| End { replica, ..End::default() });
        let connection = Arc::new(Mutex::new(Connection { ends }));
        let wires = [0, 1].map(|side| Self {
            connection: Arc::clone(&connection),
            side,
            busy: Arc::clone(busy),
        });
        (connection, wires)
    }

    fn mark_busy(&self) {
        let mut busy = self.busy.lock();
        if !busy.iter().any(|one| Arc::ptr_eq(one, &self.connection)) {
            busy.push(Arc::clone(&self.connection));
        }
    }
}

impl Drop for Wire {
    fn drop(&mut self) {
        self.connection.lock().ends[self.side].is_closed = true;
        self.mark_busy();
    }
}

impl AsyncRead for Wire {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let end = &mut self.connection.lock().ends[self.side];
        if end.is_reset {
            return Poll::Ready(Err(ErrorKind::ConnectionReset.into()));
        }
        if end.received.is_empty() && !end.has_ended {
            end.reader = Some(cx.waker().clone());
            return Poll::Pending;
        }
        let length = end.received.len().min(buf.remaining());
        buf.put_slice(&end.received[..length]);
        end.received.advance(length);
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Wire {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.mark_busy();
        let end = &mut self.connection.lock().ends[self.side];
        if end.is_reset {
            return Poll::Ready(Err(ErrorKind::ConnectionReset.into()));
        }
        if end.room() == 0 {
            end.writer = Some(cx.waker().clone());
            return Poll::Pending;
        }
        let length = buf.len().min(end.room());
        end.written.extend_from_slice(&buf[..length]);
        Poll::Ready(Ok(length))
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }
}
