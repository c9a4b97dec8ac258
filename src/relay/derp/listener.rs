//! TCP listener of the relay, and the socket options of its connections.

use std::io;
use std::net::{IpAddr, SocketAddr};

use socket2::{Domain, Protocol, SockRef, Socket, TcpKeepalive, Type};
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::Handle;

use super::limits::{LISTEN_BACKLOG, TCP_KEEP_ALIVE, TCP_NOTSENT_LOWAT, TCP_USER_TIMEOUT};

/// Bound listener; connections wait in the kernel's backlog until a server accepts them.
#[derive(Debug)]
pub struct RelayListener(TcpListener);

impl RelayListener {
    /// Binds `addr`; `[::]` accepts IPv4 as well.
    ///
    /// # Errors
    /// The address is in use or does not belong to this host.
    ///
    /// # Panics
    /// Outside a tokio runtime.
    pub fn bind(addr: SocketAddr) -> io::Result<Self> {
        let socket = Socket::new(Domain::for_address(addr), Type::STREAM, Some(Protocol::TCP))?;
        if addr.is_ipv6() {
            socket.set_only_v6(addr.ip() != IpAddr::from([0u16; 8]))?;
        }
        socket.set_reuse_address(true)?;
        socket.set_nonblocking(true)?;
        socket.bind(&addr.into())?;
        socket.listen(LISTEN_BACKLOG)?;
        TcpListener::from_std(socket.into()).map(Self)
    }

    /// Returns the local address, with the assigned port if port 0 was requested.
    ///
    /// # Errors
    /// The kernel returns an error.
    pub fn local_addr(&self) -> io::Result<SocketAddr> {
        self.0.local_addr()
    }

    /// Accepts the next connection and sets its socket options. The threads of `poller` wait for
    /// its socket. Cancel-safe.
    pub async fn accept(&self, poller: &Handle) -> io::Result<(TcpStream, SocketAddr)> {
        let (stream, remote) = self.0.accept().await?;
        let remote = SocketAddr::new(remote.ip().to_canonical(), remote.port());
        Ok((adopt(stream, poller)?, remote))
    }
}

/// Sets the socket options of a relay connection, and makes the threads of `poller` wait for it.
pub(super) fn adopt(stream: TcpStream, poller: &Handle) -> io::Result<TcpStream> {
    if let Err(error) = tune(&stream) {
        tracing::debug!(%error, "cannot set socket options");
    }
    let _entered = poller.enter();
    TcpStream::from_std(stream.into_std()?)
}

fn tune(stream: &TcpStream) -> io::Result<()> {
    stream.set_nodelay(true)?;
    let socket = SockRef::from(stream);
    socket.set_tcp_keepalive(&TcpKeepalive::new().with_time(TCP_KEEP_ALIVE))?;
    #[cfg(target_os = "linux")]
    {
        socket.set_tcp_user_timeout(Some(TCP_USER_TIMEOUT))?;
        socket.set_tcp_notsent_lowat(TCP_NOTSENT_LOWAT)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn connections_get_their_options() {
        let listener = RelayListener::bind("127.0.0.1:0".parse().unwrap()).unwrap();
        let dial = TcpStream::connect(listener.local_addr().unwrap());
        let poller = Handle::current();
        let (accepted, dialled) = tokio::join!(listener.accept(&poller), dial);
        let (stream, remote) = accepted.unwrap();
        assert_eq!(remote, dialled.unwrap().local_addr().unwrap());
        assert!(stream.nodelay().unwrap());
        let socket = SockRef::from(&stream);
        assert!(socket.keepalive().unwrap());
        #[cfg(target_os = "linux")]
        assert_eq!(socket.tcp_user_timeout().unwrap(), Some(TCP_USER_TIMEOUT));
        #[cfg(target_os = "linux")]
        assert_eq!(socket.tcp_notsent_lowat().unwrap(), TCP_NOTSENT_LOWAT);
    }

    #[tokio::test]
    async fn the_unspecified_ipv6_address_takes_ipv4_too() {
        let Ok(listener) = RelayListener::bind("[::]:0".parse().unwrap()) else {
            return; // the host has no IPv6
        };
        let port = listener.local_addr().unwrap().port();
        let dial = TcpStream::connect(("127.0.0.1", port));
        let poller = Handle::current();
        let (accepted, dialled) = tokio::join!(listener.accept(&poller), dial);
        assert!(dialled.is_ok());
        assert!(accepted.unwrap().1.is_ipv4(), "mapped addresses are unmapped");
    }
}
