//! Read buffer below TLS, which by itself reads only 4 KiB per system call.

use std::io::{self, IoSlice};
use std::pin::{Pin, pin};
use std::task::{Context, Poll};

use bytes::Buf;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, ReadBuf};

use super::slab::Slab;

/// Transport that reads a whole slab at once, and keeps it only while it contains bytes.
#[derive(Debug)]
pub(crate) struct BufferedIo<S> {
    io: S,
    is_enabled: bool,
    unread: Option<Slab>,
}

impl<S> BufferedIo<S> {
    /// Wraps `io`. It has no buffer before [`Self::enable`], so that a client that is not admitted
    /// cannot occupy one.
    pub(crate) fn new(io: S) -> Self {
        Self {
            io,
            is_enabled: false,
            unread: None,
        }
    }

    /// Starts to buffer reads.
    pub(crate) fn enable(&mut self) {
        self.is_enabled = true;
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for BufferedIo<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if !self.is_enabled {
            return Pin::new(&mut self.io).poll_read(cx, buf);
        }
        let mut slab = self.unread.take().unwrap_or_else(Slab::take);
        let poll = match slab.buf.is_empty() {
            true => pin!(self.io.read_buf(&mut slab.buf)).poll(cx).map_ok(drop),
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

impl<S: AsyncWrite + Unpin> AsyncWrite for BufferedIo<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.io).poll_write(cx, buf)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.io).poll_write_vectored(cx, bufs)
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

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    #[tokio::test]
    async fn reads_are_buffered_only_once_enabled() {
        let mut io = BufferedIo::new(&[1, 2, 3, 4][..]);
        assert_eq!(io.read_u8().await.unwrap(), 1);
        assert_eq!(io.io, [2, 3, 4]);
        io.enable();
        assert_eq!(io.read_u8().await.unwrap(), 2);
        assert!(io.io.is_empty());
        let mut rest = Vec::new();
        io.read_to_end(&mut rest).await.unwrap();
        assert_eq!(rest, [3, 4]);
        assert!(io.unread.is_none());
    }

    #[tokio::test]
    async fn an_idle_connection_has_no_buffer() {
        let (ours, _theirs) = tokio::io::duplex(16);
        let mut io = BufferedIo::new(ours);
        io.enable();
        assert!(io.read_u8().now_or_never().is_none());
        assert!(io.unread.is_none());
    }
}
