//! Requests to the local API of `tailscaled`, and through it to the peer API of a node. None needs
//! more than the read access that every local user has.

use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use serde::de::DeserializeOwned;
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::{TcpStream, UnixStream};
use tokio_util::either::Either;

use crate::directory::{LockStatus, Status};

const HOST: &str = "Host: local-tailscaled.sock";
/// Maximum size of a status; a peer takes about 1 KiB.
const STATUS_BYTES_MAX: u64 = 128 << 20;
/// Maximum size and number of the headers of a response. A node chooses those of its peer API.
const HEAD_BYTES_MAX: u64 = 4096;
const HEADERS_MAX: usize = 32;
/// Size of the buffer for response heads. Larger reads bypass it.
const BUFFER_BYTES: usize = 512;
const OK: u16 = 200;
const NOT_FOUND: u16 = 404;
const SWITCHING_PROTOCOLS: u16 = 101;

/// Connection to `tailscaled`, or to a node.
pub(crate) type Stream = BufReader<Either<UnixStream, TcpStream>>;

#[derive(Debug, thiserror::Error)]
pub(crate) enum RequestError {
    #[error("cannot connect to {}: {error}; start tailscaled, or set --tailscaled-socket", path.display())]
    Socket { path: PathBuf, error: io::Error },
    #[error("the connection failed: {0}")]
    Io(#[from] io::Error),
    #[error("the response is not HTTP, or its headers are too long")]
    Malformed,
    #[error("tailscaled answered with status {0}")]
    Tailscaled(u16),
    #[error("cannot decode the status of tailscaled: {0}")]
    Status(#[from] serde_json::Error),
    #[error("tailscaled has no route to the node")]
    NoRoute,
    #[error("the node answered with status {0}; see `tailscale funnel status` there")]
    Node(u16),
}

/// Returns the status of `tailscaled` and of its Tailnet Lock.
pub(crate) async fn status(socket: &Path) -> Result<(Status, LockStatus), RequestError> {
    let status = get(socket, "status").await?;
    match get(socket, "tka/status").await {
        // A client can be built without Tailnet Lock.
        Err(RequestError::Tailscaled(NOT_FOUND)) => Ok((status, LockStatus::default())),
        lock => Ok((status, lock?)),
    }
}

async fn get<T: DeserializeOwned>(socket: &Path, path: &str) -> Result<T, RequestError> {
    let mut stream = connect(socket).await?;
    // With HTTP/1.0 the body is not chunked, and ends with the connection.
    let request = format!("GET /localapi/v0/{path} HTTP/1.0\r\n{HOST}\r\n\r\n");
    match exchange(&mut stream, &request).await? {
        OK => {}
        code => return Err(RequestError::Tailscaled(code)),
    }
    let mut body = Vec::new();
    stream.take(STATUS_BYTES_MAX).read_to_end(&mut body).await?;
    Ok(serde_json::from_slice(&body)?)
}

/// Opens a TCP connection to an address in the tailnet.
pub(crate) async fn dial(
    socket: &Path,
    to: SocketAddr,
    has_tun: bool,
) -> Result<Stream, RequestError> {
    let mut stream = connect(socket).await?;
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
        OK => Err(RequestError::NoRoute),
        code => Err(RequestError::Tailscaled(code)),
    }
}

/// Makes a node treat the rest of a connection to its peer API as a connection from `client`.
pub(crate) async fn hand_over(
    stream: &mut Stream,
    client: SocketAddr,
    (name, port): (&str, u16),
) -> Result<(), RequestError> {
    let request = format!(
        "POST /v0/ingress HTTP/1.1\r\nHost: peer\r\nTailscale-Ingress-Src: {client}\r\n\
         Tailscale-Ingress-Target: {name}:{port}\r\n\r\n"
    );
    match exchange(stream, &request).await? {
        SWITCHING_PROTOCOLS => Ok(()),
        code => Err(RequestError::Node(code)),
    }
}

async fn connect(socket: &Path) -> Result<Stream, RequestError> {
    let stream = UnixStream::connect(socket)
        .await
        .map_err(|error| RequestError::Socket { path: socket.to_owned(), error })?;
    Ok(BufReader::with_capacity(BUFFER_BYTES, Either::Left(stream)))
}

/// Sends a request without a body, reads the head of the response, and returns its status code.
async fn exchange(stream: &mut Stream, request: &str) -> Result<u16, RequestError> {
    stream.write_all(request.as_bytes()).await?;
    let mut head = Vec::new();
    let mut limited = stream.take(HEAD_BYTES_MAX);
    while !head.ends_with(b"\r\n\r\n") {
        if limited.read_until(b'\n', &mut head).await? == 0 {
            return Err(RequestError::Malformed);
        }
    }
    let mut headers = [httparse::EMPTY_HEADER; HEADERS_MAX];
    let mut response = httparse::Response::new(&mut headers);
    let code = response.parse(&head).ok().and(response.code);
    code.ok_or(RequestError::Malformed)
}
