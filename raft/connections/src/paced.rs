//! Transport that limits how fast strangers are read.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use tokio::io::{AsyncRead, ReadBuf};
use tokio_util::task::AbortOnDropHandle;

use crate::{Intercepted, Interceptor, Permit};

/// Bytes that an unauthenticated client can send before its first turn, and for each turn: enough
/// for an upgrade and a registration. All such clients together get about 4 MiB per second and two
/// processors.
pub(crate) const BYTES_PER_TURN: usize = 8 * 1024;

/// Makes reads wait for their turn while the connection is anonymous and its source is
/// not preferred. The unread bytes stay with the sender.
pub struct Pacing {
    permit: Arc<Permit>,
    /// Bytes that were read since the last turn.
    read: usize,
    /// A task of its own: an owner that stops reading must not keep the turn from others.
    turn: Option<AbortOnDropHandle<()>>,
}

/// Paces the reads of `io`, which is the connection of `permit`.
pub fn paced<S>(io: S, permit: Arc<Permit>) -> Intercepted<S, Pacing> {
    let pacing = Pacing { permit, read: 0, turn: None };
    Intercepted::new(io, pacing)
}

impl Pacing {
    fn poll_turns(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        while self.read >= BYTES_PER_TURN {
            if !self.permit.is_paced() {
                self.read = 0;
            } else {
                let limiter = self.permit.limiter();
                let wait =
                    || AbortOnDropHandle::new(tokio::spawn(limiter.clone().wait_read_turn()));
                // The task fails only if the runtime shuts down.
                let _ = ready!(Pin::new(self.turn.get_or_insert_with(wait)).poll(cx));
                self.read -= BYTES_PER_TURN;
            }
            self.turn = None;
        }
        Poll::Ready(())
    }
}

impl Interceptor for Pacing {
    fn poll_read(
        &mut self,
        io: &mut (impl AsyncRead + Unpin),
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        ready!(self.poll_turns(cx));
        let before = buffer.filled().len();
        ready!(Pin::new(io).poll_read(cx, buffer))?;
        self.read += buffer.filled().len() - before;
        Poll::Ready(Ok(()))
    }
}
