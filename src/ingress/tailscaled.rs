//! Connections through `tailscaled` to the peer API of a node.

use std::net::SocketAddr;

use hydrascale_sidecar::tailscaled::{HOST, exchange};
use hydrascale_sidecar::{RequestError, Tailscaled};
use tokio::io::BufReader;
use tokio::net::{TcpStream, UnixStream};
use tokio_util::either::Either;

/// Size of the buffer for response heads. Larger reads bypass it.
const BUFFER_BYTES: usize = 512;
const OK: u16 = 200;
const SWITCHING_PROTOCOLS: u16 = 101;

/// Connection to `tailscaled`, or to a node.
pub(crate) type Stream = BufReader<Either<UnixStream, TcpStream>>;

#[derive(Debug, thiserror::Error)]
pub(crate) enum DialError {
    #[error(transparent)]
    Request(#[from] RequestError),
    #[error("the connection failed: {0}")]
    Io(#[from] std::io::Error),
    #[error("tailscaled has no route to the node")]
    NoRoute,
    #[error("the node answered with status {0}; see `tailscale funnel status` there")]
    Node(u16),
}

/// Opens a TCP connection to an address in the tailnet.
pub(crate) async fn dial(
    tailscaled: &Tailscaled,
    to: SocketAddr,
    has_tun: bool,
) -> Result<Stream, DialError> {
    let socket = tailscaled.connect().await?;
    let mut stream = BufReader::with_capacity(BUFFER_BYTES, Either::Left(socket));
    let request = format!(
        "POST /localapi/v0/dial HTTP/1.1\r\n{HOST}\r\nConnection: upgrade\r\nUpgrade: ts-dial\r\n\
         Dial-Host: {}\r\nDial-Port: {}\r\n\r\n",
        to.ip(),
        to.port()
    );
    match exchange(&mut stream, &request).await? {
        SWITCHING_PROTOCOLS => Ok(stream),
        // The caller is to connect by itself. Without a TUN device that would leave the tailnet.
        OK if has_tun => {
            let tcp = TcpStream::connect(to).await?;
            tcp.set_nodelay(true)?;
            Ok(BufReader::with_capacity(BUFFER_BYTES, Either::Right(tcp)))
        }
        OK => Err(DialError::NoRoute),
        code => Err(RequestError::Status(code).into()),
    }
}

/// Makes a node treat the rest of a connection to its peer API as a connection from `client`.
pub(crate) async fn hand_over(
    stream: &mut Stream,
    client: SocketAddr,
    (name, port): (&str, u16),
) -> Result<(), DialError> {
    let request = format!(
        "POST /v0/ingress HTTP/1.1\r\nHost: peer\r\nTailscale-Ingress-Src: {client}\r\n\
         Tailscale-Ingress-Target: {name}:{port}\r\n\r\n"
    );
    match exchange(stream, &request).await? {
        SWITCHING_PROTOCOLS => Ok(()),
        code => Err(DialError::Node(code)),
    }
}
