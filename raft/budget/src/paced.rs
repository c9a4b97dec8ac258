//! Transport that limits how fast strangers are read.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio_util::task::AbortOnDropHandle;

use crate::Permit;

/// Bytes that an unauthenticated client can send before its first turn, and for each turn: enough
/// for an upgrade and a registration. All such clients together get about 4 MiB per second and two
/// processors.
pub(crate) const BYTES_PER_TURN: usize = 8 * 1024;

/// Transport whose reads wait for their turn while the connection is anonymous and its source is
/// not preferred. The unread bytes stay with the sender.
pub struct Paced<S> {
    io: S,
    permit: Arc<Permit>,
    /// Bytes that were read since the last turn.
    read: usize,
    /// A task of its own: an owner that stops reading must not keep the turn from others.
    turn: Option<AbortOnDropHandle<()>>,
}

impl<S> Paced<S> {
    /// Paces `io`, which is the connection of `permit`.
    pub fn new(io: S, permit: Arc<Permit>) -> Self {
        Self {
            io,
            permit,
            read: 0,
            turn: None,
        }
    }

    fn poll_turns(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        while self.read >= BYTES_PER_TURN {
            if self.permit.is_authenticated() || self.permit.is_preferred() {
                self.read = 0;
            } else {
                let budget = self.permit.budget();
                let wait = || AbortOnDropHandle::new(tokio::spawn(budget.clone().wait_read_turn()));
                // The task fails only if the runtime shuts down.
                let _ = ready!(Pin::new(self.turn.get_or_insert_with(wait)).poll(cx));
                self.read -= BYTES_PER_TURN;
            }
            self.turn = None;
        }
        Poll::Ready(())
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Paced<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        ready!(self.poll_turns(cx));
        let before = buffer.filled().len();
        ready!(Pin::new(&mut self.io).poll_read(cx, buffer))?;
        self.read += buffer.filled().len() - before;
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Paced<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.io).poll_write(cx, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.io).poll_write_vectored(cx, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.io.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_shutdown(cx)
    }
}
