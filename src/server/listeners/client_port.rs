//! Listener for clients: bound at the start, opened once the replica serves, and closed first when
//! the process is killed.

use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::os::fd::{AsFd, OwnedFd};

use rustix::io::fcntl_dupfd_cloexec;
use rustix::process::{Resource, getrlimit};
use socket2::{Domain, Protocol, Socket, Type};
use tokio::net::TcpListener;

/// Backlog of the listener: the clients of a failed replica connect all at once.
const BACKLOG: i32 = 4096;
/// Upper bound on the files that a replica opens: its connections are limited to fewer.
const OPEN_FILES_MAX: u64 = 256 * 1024;
/// Distance of the listener's descriptor from the limit on open files, because other descriptors
/// may be in that range as well.
const DESCRIPTOR_MARGIN: u64 = 64;

/// Bound address that does not accept connections yet, so that a load balancer, or a client with
/// several addresses, tries another replica instead of waiting for the start to finish.
#[derive(Debug)]
pub(crate) struct ClientPort(Socket);

impl ClientPort {
    /// Binds `addr`. As in headscale, both `0.0.0.0` and `[::]` stand for IPv4 and, if the host has
    /// it, IPv6.
    ///
    /// # Errors
    /// The address is in use or does not belong to this host.
    pub(crate) fn bind(addr: SocketAddr) -> io::Result<Self> {
        if !addr.ip().is_unspecified() {
            return Self::bind_exactly(addr);
        }
        match Self::bind_exactly((Ipv6Addr::UNSPECIFIED, addr.port()).into()) {
            Err(error) if error.kind() != io::ErrorKind::AddrInUse => {
                Self::bind_exactly((Ipv4Addr::UNSPECIFIED, addr.port()).into())
            }
            bound => bound,
        }
    }

    fn bind_exactly(addr: SocketAddr) -> io::Result<Self> {
        let socket = Socket::new(Domain::for_address(addr), Type::STREAM, Some(Protocol::TCP))?;
        if addr.ip() == Ipv6Addr::UNSPECIFIED {
            socket.set_only_v6(false)?;
        }
        socket.set_reuse_address(true)?;
        socket.set_nonblocking(true)?;
        socket.bind(&addr.into())?;
        move_to_high_descriptor(socket).map(Self)
    }

    /// Starts to accept connections.
    ///
    /// # Errors
    /// Another process bound the same address and listened first.
    pub(crate) fn listen(self) -> io::Result<TcpListener> {
        self.0.listen(BACKLOG)?;
        TcpListener::from_std(self.0.into())
    }
}

/// Moves a socket to a descriptor that is higher than the descriptors of all connections.
///
/// Linux closes the files of a killed process one after another, the highest descriptor first. With
/// a low descriptor, the listener would still accept and then reset connections of clients that
/// reconnect because theirs were closed already. A client of a plain `http://` address then stalls
/// for 5 to 10 s (`controlhttp` waits for an attempt on port 443 that it never starts).
fn move_to_high_descriptor(socket: Socket) -> io::Result<Socket> {
    let limit = getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX);
    let lowest = limit.min(OPEN_FILES_MAX).saturating_sub(DESCRIPTOR_MARGIN);
    let lowest = i32::try_from(lowest).map_err(io::Error::other)?;
    let moved: OwnedFd = fcntl_dupfd_cloexec(socket.as_fd(), lowest)?;
    Ok(moved.into())
}

#[cfg(test)]
mod tests {
    use std::os::fd::AsRawFd;

    use tokio::net::TcpStream;

    use super::*;

    fn bound_port() -> (ClientPort, SocketAddr) {
        let port = ClientPort::bind("127.0.0.1:0".parse().unwrap()).unwrap();
        let addr = port.0.local_addr().unwrap().as_socket().unwrap();
        (port, addr)
    }

    #[tokio::test]
    async fn clients_of_a_starting_replica_are_refused_at_once() {
        let (port, addr) = bound_port();
        let refused = TcpStream::connect(addr).await.unwrap_err();
        assert_eq!(refused.kind(), io::ErrorKind::ConnectionRefused);
        let listener = port.listen().unwrap();
        TcpStream::connect(addr).await.unwrap();
        listener.accept().await.unwrap();
    }

    #[tokio::test]
    async fn the_ipv4_wildcard_also_serves_clients_over_ipv6() {
        let port = ClientPort::bind("0.0.0.0:0".parse().unwrap()).unwrap();
        let listener = port.listen().unwrap();
        let port = listener.local_addr().unwrap().port();
        TcpStream::connect(("127.0.0.1", port)).await.unwrap();
        let has_ipv6 = TcpListener::bind("[::1]:0").await.is_ok();
        assert_eq!(TcpStream::connect(("::1", port)).await.is_ok(), has_ipv6);
    }

    #[tokio::test]
    async fn connections_of_a_killed_replica_do_not_outlive_its_port() {
        let (port, addr) = bound_port();
        let listener = port.listen().unwrap();
        let client = TcpStream::connect(addr).await.unwrap();
        let (accepted, _) = listener.accept().await.unwrap();
        // The kernel closes the highest descriptor first.
        assert!(listener.as_raw_fd() > accepted.as_raw_fd().max(client.as_raw_fd()));
    }
}
