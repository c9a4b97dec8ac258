//! Connections of a known size, to servers that send back what they get.

use std::io::{self, Read as _, Write as _};
use std::net::{IpAddr, Ipv6Addr, Shutdown, SocketAddr, TcpListener, TcpStream, UdpSocket};
use std::thread;
use std::time::Duration;

use anyhow::Result;
use hydrascale_kit::network::sites::Host;
use tokio::task::spawn_blocking;

pub(super) const TCP_PORT: u16 = 5432;
pub(super) const UDP_PORT: u16 = 5353;
/// TCP port for the attempts that wait for a path. Their number is not known.
pub(super) const PROBE_PORT: u16 = 7;
const TIMEOUT: Duration = Duration::from_secs(30);
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);
const REQUEST_BYTES: usize = 200_000;
/// A TCP server repeats each request, so that the two directions differ.
const REPEATS: usize = 2;
const DATAGRAMS: usize = 3;
const DATAGRAM_BYTES: usize = 1000;
const MTU: usize = 1280;

/// Starts the servers of a host, for all of its addresses. They run until the scenario ends.
pub(super) fn serve(host: &Host) -> Result<()> {
    for port in [TCP_PORT, PROBE_PORT] {
        let listener = host.enter(|| TcpListener::bind((Ipv6Addr::UNSPECIFIED, port)))?;
        thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                thread::spawn(|| answer(stream));
            }
        });
    }
    let socket = host.enter(|| UdpSocket::bind((Ipv6Addr::UNSPECIFIED, UDP_PORT)))?;
    thread::spawn(move || {
        let mut buffer = [0; DATAGRAM_BYTES];
        while let Ok((length, from)) = socket.recv_from(&mut buffer) {
            let _ = socket.send_to(&buffer[..length], from);
        }
    });
    Ok(())
}

fn answer(mut stream: TcpStream) -> io::Result<()> {
    let mut request = Vec::new();
    stream.read_to_end(&mut request)?;
    stream.write_all(&request.repeat(REPEATS))
}

/// Kind of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Kind {
    Tcp,
    Udp,
}

impl Kind {
    pub(super) fn label(self) -> String {
        match self {
            Self::Tcp => format!("tcp:{TCP_PORT}"),
            Self::Udp => format!("udp:{UDP_PORT}"),
        }
    }

    /// Returns the bytes of one connection in each direction, in full packets with their headers.
    pub(super) fn bytes(self, to: IpAddr) -> [u64; 2] {
        let ip_header = if to.is_ipv4() { 20 } else { 40 };
        let in_segments = |payload: usize| payload * MTU / (MTU - ip_header - 32);
        let bytes = match self {
            Self::Tcp => [REQUEST_BYTES, REPEATS * REQUEST_BYTES].map(in_segments),
            Self::Udp => [DATAGRAMS * (ip_header + 8 + DATAGRAM_BYTES); 2],
        };
        bytes.map(|bytes| bytes as u64)
    }

    pub(super) async fn connect(self, from: &Host, to: IpAddr) -> Result<()> {
        on(from, move || match self {
            Self::Tcp => finish(begin(to)?),
            Self::Udp => exchange_datagrams(to),
        })
        .await
    }
}

/// Runs blocking work on a host.
pub(super) async fn on<T: Send + 'static>(
    host: &Host,
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> Result<T> {
    let host = host.clone();
    spawn_blocking(move || host.enter(work)).await?
}

/// Opens a connection of the kind [`Kind::Tcp`], and sends its request.
pub(super) fn begin(to: IpAddr) -> io::Result<TcpStream> {
    let mut stream = TcpStream::connect_timeout(&(to, TCP_PORT).into(), TIMEOUT)?;
    stream.set_read_timeout(Some(TIMEOUT))?;
    stream.write_all(&vec![0; REQUEST_BYTES])?;
    Ok(stream)
}

/// Reads the response to [`begin`].
pub(super) fn finish(mut stream: TcpStream) -> io::Result<()> {
    stream.shutdown(Shutdown::Write)?;
    stream.read_exact(&mut vec![0; REPEATS * REQUEST_BYTES])
}

fn exchange_datagrams(to: IpAddr) -> io::Result<()> {
    let socket = UdpSocket::bind((Ipv6Addr::UNSPECIFIED, 0))?;
    socket.connect((to, UDP_PORT))?;
    socket.set_read_timeout(Some(TIMEOUT))?;
    for _ in 0..DATAGRAMS {
        socket.send(&[0; DATAGRAM_BYTES])?;
        socket.recv(&mut [0; DATAGRAM_BYTES])?;
    }
    Ok(())
}

/// Returns the source address of a successful connection to [`PROBE_PORT`].
pub(super) async fn probe(from: &Host, to: IpAddr) -> Result<IpAddr> {
    let target = SocketAddr::new(to, PROBE_PORT);
    on(from, move || Ok(TcpStream::connect_timeout(&target, PROBE_TIMEOUT)?.local_addr()?.ip()))
        .await
}
