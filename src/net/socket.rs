//! TCP socket that can be wrapped after TLS and HTTP have taken it over.
//!
//! The purpose of a connection of the client port is known only after its request. The relay then
//! needs the socket below TLS: to set options, to count written bytes, and to poll it on its own
//! threads.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::task::{Context, Poll};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;

/// Socket of one connection. Dropping it closes the connection.
pub struct Socket(Arc<Mutex<Inner>>);

/// Access to a [`Socket`]; it does not keep the connection open. The default belongs to no socket.
#[derive(Clone, Debug, Default)]
pub struct SocketHandle(Weak<Mutex<Inner>>);

enum Inner {
    Tcp(TcpStream),
    Wrapped(Box<dyn Transport>),
    Closed,
}

trait Transport: AsyncRead + AsyncWrite + Unpin + Send {}

impl<T: AsyncRead + AsyncWrite + Unpin + Send> Transport for T {}

impl Socket {
    /// Takes over a connection.
    pub fn new(tcp: TcpStream) -> (Self, SocketHandle) {
        let inner = Arc::new(Mutex::new(Inner::Tcp(tcp)));
        let handle = SocketHandle(Arc::downgrade(&inner));
        (Self(inner), handle)
    }

    fn poll<T>(
        &self,
        poll: impl FnOnce(Pin<&mut dyn Transport>) -> Poll<io::Result<T>>,
    ) -> Poll<io::Result<T>> {
        match &mut *lock(&self.0) {
            Inner::Tcp(tcp) => poll(Pin::new(tcp)),
            Inner::Wrapped(io) => poll(Pin::new(&mut **io)),
            Inner::Closed => Poll::Ready(Err(io::ErrorKind::NotConnected.into())),
        }
    }
}

impl SocketHandle {
    /// Lets the current runtime poll the socket, so that its packets wake no other thread.
    ///
    /// # Errors
    /// See [`Self::wrap`].
    pub fn move_here(&self) -> io::Result<()> {
        self.wrap(|tcp| TcpStream::from_std(tcp.into_std()?))
    }

    /// Replaces the TCP stream with the result of `wrap`. No task may be waiting for the socket.
    ///
    /// # Errors
    /// The socket is closed or was wrapped before, or `wrap` failed. It is closed afterwards.
    pub fn wrap<T>(&self, wrap: impl FnOnce(TcpStream) -> io::Result<T>) -> io::Result<()>
    where
        T: AsyncRead + AsyncWrite + Unpin + Send + 'static,
    {
        let inner = self.0.upgrade().ok_or(io::ErrorKind::NotConnected)?;
        let mut inner = lock(&inner);
        let Inner::Tcp(tcp) = std::mem::replace(&mut *inner, Inner::Closed) else {
            return Err(io::ErrorKind::NotConnected.into());
        };
        *inner = Inner::Wrapped(Box::new(wrap(tcp)?));
        Ok(())
    }
}

fn lock(inner: &Mutex<Inner>) -> MutexGuard<'_, Inner> {
    inner.lock().unwrap_or_else(PoisonError::into_inner)
}

impl AsyncRead for Socket {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.poll(|io| io.poll_read(cx, buffer))
    }
}

impl AsyncWrite for Socket {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.poll(|io| io.poll_write(cx, bytes))
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.poll(|io| io.poll_write_vectored(cx, slices))
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.poll(|io| io.poll_flush(cx))
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.poll(|io| io.poll_shutdown(cx))
    }
}
