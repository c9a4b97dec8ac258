//! Counter of the bytes that a transport accepts, to distinguish a slow client from a stuck one.
//!
//! It belongs below TLS: above TLS, a client that reads slowly looks like one that does not read,
//! because a write completes only when all of its bytes are written. Below TLS every accepted byte
//! is visible.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::timeout;

/// Time without a sent byte after which an older connection with a request in progress is aborted,
/// because the client does not read the response. No response takes longer to compute.
pub const STALL_TIMEOUT: Duration = Duration::from_secs(60);

/// Number of bytes written so far, shared by all clones.
#[derive(Clone, Debug, Default)]
pub struct WriteProgress(Arc<AtomicU64>);

impl WriteProgress {
    /// Returns the number of bytes.
    pub fn bytes(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }

    /// Counts sent bytes.
    pub fn add(&self, bytes: usize) {
        self.0
            .fetch_add(u64::try_from(bytes).unwrap_or(u64::MAX), Ordering::Relaxed);
    }
}

/// Runs `serving` to completion; `None` if the connection sends nothing for [`STALL_TIMEOUT`].
pub async fn while_progressing<F: Future>(
    mut serving: Pin<&mut F>,
    progress: &WriteProgress,
) -> Option<F::Output> {
    loop {
        let before = progress.bytes();
        match timeout(STALL_TIMEOUT, serving.as_mut()).await {
            Ok(served) => return Some(served),
            Err(_) if progress.bytes() == before => return None,
            Err(_) => {}
        }
    }
}

/// Transport that counts written bytes.
#[derive(Debug)]
pub struct CountingIo<S> {
    io: S,
    progress: WriteProgress,
}

impl<S> CountingIo<S> {
    /// Wraps `io` and returns its counter.
    pub fn new(io: S) -> (Self, WriteProgress) {
        let progress = WriteProgress::default();
        (
            Self {
                io,
                progress: progress.clone(),
            },
            progress,
        )
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for CountingIo<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_read(cx, buf)
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for CountingIo<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &[u8],
    ) -> Poll<io::Result<usize>> {
        let written = ready!(Pin::new(&mut self.io).poll_write(cx, buf))?;
        self.progress.add(written);
        Poll::Ready(Ok(written))
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let written = ready!(Pin::new(&mut self.io).poll_write_vectored(cx, bufs))?;
        self.progress.add(written);
        Poll::Ready(Ok(written))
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
