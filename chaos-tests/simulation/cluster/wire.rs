//! A TCP connection between two simulated replicas.
//!
//! All bytes that an end writes in one step form one segment. The number of writes may differ from
//! run to run, because the length of signatures does, and must not change the random numbers.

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
use super::world::{note, passed};

/// Both ends of a connection; the first one has opened it.
pub(super) struct Connection {
    pub(super) ends: [End; 2],
}

/// State of one end.
#[derive(Default)]
pub(super) struct End {
    pub(super) replica: u64,
    /// Bytes written in this step.
    written: Vec<u8>,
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
    Data(Vec<u8>),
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

/// Conditions between two hosts.
pub(super) trait Links {
    /// Returns the time that a segment takes.
    fn delay(&self, from: u64, to: u64) -> Duration;

    /// Returns true if a segment of this size passes `link` now, in a connection that was opened
    /// on the link `opened`.
    fn passes(&self, link: Link, opened: Link, bytes: usize) -> bool;
}

impl Connection {
    /// Sends and delivers segments; returns false if there is nothing left to do until an end is
    /// used again.
    pub(super) fn step(&mut self, links: &impl Links) -> bool {
        let [one, two] = &mut self.ends;
        let opened = (one.replica, two.replica);
        transmit(one, two, opened, links);
        transmit(two, one, opened, links);
        one.is_sending() || two.is_sending()
    }
}

fn transmit(sender: &mut End, receiver: &mut End, opened: Link, links: &impl Links) {
    let (from, to) = (sender.replica, receiver.replica);
    let written = std::mem::take(&mut sender.written);
    if !written.is_empty() && !sender.is_silent {
        note(&[6, from, to]);
        let arrival = passed() + links.delay(from, to);
        sender.sent.push_back((arrival, Segment::Data(written)));
    }
    if sender.is_closed && !std::mem::replace(&mut sender.is_silent, true) {
        let arrival = passed() + links.delay(from, to);
        sender.sent.push_back((arrival, Segment::Close));
    }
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
            Segment::Data(bytes) => receiver.received.extend_from_slice(&bytes),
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
        _: &mut Context<'_>,
        buf: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.mark_busy();
        let end = &mut self.connection.lock().ends[self.side];
        if end.is_reset {
            return Poll::Ready(Err(ErrorKind::ConnectionReset.into()));
        }
        end.written.extend_from_slice(buf);
        Poll::Ready(Ok(buf.len()))
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }
}
