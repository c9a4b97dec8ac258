//! Read buffer below TLS, which by itself reads only 4 KiB per system call.

use std::io;
use std::pin::{Pin, pin};
use std::task::{Context, Poll};

use bytes::Buf;
use hydrascale_connections::Interceptor;
use tokio::io::{AsyncRead, AsyncReadExt, ReadBuf};

use super::slab::Slab;

/// Reads a whole slab at once, and keeps it only while it contains bytes. There is no buffer before
/// [`Self::enable`], so that a client that is not admitted cannot occupy one.
#[derive(Debug, Default)]
pub(crate) struct ReadBuffer {
    is_enabled: bool,
    unread: Option<Slab>,
}

impl ReadBuffer {
    /// Starts to buffer reads.
    pub(crate) fn enable(&mut self) {
        self.is_enabled = true;
    }
}

impl Interceptor for ReadBuffer {
    fn poll_read(
        &mut self,
        io: &mut (impl AsyncRead + Unpin),
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if !self.is_enabled {
            return Pin::new(io).poll_read(cx, buf);
        }
        let mut slab = self.unread.take().unwrap_or_else(Slab::take);
        let poll = match slab.buf.is_empty() {
            true => pin!(io.read_buf(&mut slab.buf)).poll(cx).map_ok(drop),
            false => Poll::Ready(Ok(())),
        };
        let len = slab.buf.len().min(buf.remaining());
        buf.put_slice(&slab.buf[..len]);
        slab.buf.advance(len);
        match slab.buf.is_empty() {
            true => slab.put(),
            false => self.unread = Some(slab),
        }
        poll
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use hydrascale_connections::Intercepted;

    use super::*;

    #[tokio::test]
    async fn reads_are_buffered_only_once_enabled() {
        let mut io = Intercepted::new(&[1, 2, 3, 4][..], ReadBuffer::default());
        assert_eq!(io.read_u8().await.unwrap(), 1);
        assert!(io.interceptor().unread.is_none());
        io.interceptor().enable();
        assert_eq!(io.read_u8().await.unwrap(), 2);
        assert_eq!(io.interceptor().unread.as_ref().unwrap().buf[..], [3, 4]);
        let mut rest = Vec::new();
        io.read_to_end(&mut rest).await.unwrap();
        assert_eq!(rest, [3, 4]);
        assert!(io.interceptor().unread.is_none());
    }

    #[tokio::test]
    async fn an_idle_connection_has_no_buffer() {
        let (ours, _theirs) = tokio::io::duplex(16);
        let mut io = Intercepted::new(ours, ReadBuffer::default());
        io.interceptor().enable();
        assert!(io.read_u8().now_or_never().is_none());
        assert!(io.interceptor().unread.is_none());
    }
}
