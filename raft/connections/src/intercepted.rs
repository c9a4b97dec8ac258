//! Transport that forwards to another one, and lets an [`Interceptor`] take part.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// Behaviour that is added to a transport. Each method does nothing of its own by default.
pub trait Interceptor: Unpin {
    /// Reads from `io`, as [`AsyncRead::poll_read`] does.
    fn poll_read(
        &mut self,
        io: &mut (impl AsyncRead + Unpin),
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(io).poll_read(cx, buffer)
    }

    /// Observes that the transport has accepted this number of bytes.
    fn wrote(&mut self, _bytes: usize) {}
}

/// Transport `S` with the behaviour `I`.
#[derive(Debug)]
pub struct Intercepted<S, I> {
    io: S,
    interceptor: I,
}

impl<S, I: Interceptor> Intercepted<S, I> {
    /// Wraps `io`.
    pub const fn new(io: S, interceptor: I) -> Self {
        Self { io, interceptor }
    }

    /// Returns the interceptor.
    pub const fn interceptor(&mut self) -> &mut I {
        &mut self.interceptor
    }

    fn observe(&mut self, written: Poll<io::Result<usize>>) -> Poll<io::Result<usize>> {
        if let Poll::Ready(Ok(bytes)) = written {
            self.interceptor.wrote(bytes);
        }
        written
    }
}

impl<S: AsyncRead + Unpin, I: Interceptor> AsyncRead for Intercepted<S, I> {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let Self { io, interceptor } = self.get_mut();
        interceptor.poll_read(io, cx, buffer)
    }
}

impl<S: AsyncWrite + Unpin, I: Interceptor> AsyncWrite for Intercepted<S, I> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.io).poll_write(cx, bytes);
        self.observe(written)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.io).poll_write_vectored(cx, slices);
        self.observe(written)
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
