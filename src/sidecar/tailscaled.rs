//! Requests to the local API of `tailscaled`. Only an identity token needs more than the read
//! access that every local user has.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;
use std::time::Duration;

use serde::Deserialize;
use serde::de::DeserializeOwned;
use tokio::io::{
    AsyncBufReadExt as _, AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, BufReader,
};
use tokio::net::UnixStream;
use tokio::time::timeout;

/// Default of `--tailscaled-socket`.
pub const DEFAULT_SOCKET: &str = "/var/run/tailscale/tailscaled.sock";
/// Header that every request to the local API needs.
pub const HOST: &str = "Host: local-tailscaled.sock";
/// Time after which `tailscaled` counts as frozen.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
/// Time for a request that `tailscaled` passes to a replica, which may wait for an election.
const REPLICA_TIMEOUT: Duration = Duration::from_secs(20);
/// Maximum size of a response; a peer takes about 1 KiB in the status.
const BODY_BYTES_MAX: u64 = 128 << 20;
/// Maximum size and number of the headers of a response. A node chooses those of its peer API.
const HEAD_BYTES_MAX: u64 = 4096;
const HEADERS_MAX: usize = 32;
const OK: u16 = 200;
const NOT_FOUND: u16 = 404;

/// Reason why `tailscaled` has not answered a request.
#[derive(Debug, thiserror::Error)]
pub enum RequestError {
    /// Nothing listens on the socket, or this user may not use it.
    #[error("cannot connect to {}: {error}; start tailscaled, or set --tailscaled-socket", path.display())]
    Socket {
        /// Path of the socket.
        path: PathBuf,
        /// Error of the operating system.
        error: io::Error,
    },
    /// The connection has ended early.
    #[error("the connection to tailscaled failed: {0}")]
    Io(#[from] io::Error),
    /// No response has arrived within this time.
    #[error("tailscaled has not answered in {0:?}")]
    Timeout(Duration),
    /// The head of the response is invalid.
    #[error("the response is not HTTP, or its headers are too long")]
    Malformed,
    /// The response has this unexpected status code.
    #[error("tailscaled answered with status {0}")]
    Status(u16),
    /// The body of the response is invalid.
    #[error("cannot decode the response of tailscaled: {0}")]
    Decode(#[from] serde_json::Error),
}

/// Node that `tailscaled` knows.
#[derive(Clone, Debug)]
pub struct Peer {
    /// ID of the node.
    pub id: u64,
    /// Its addresses in the tailnet.
    pub addresses: Vec<IpAddr>,
}

/// Client of a local API. Each request has its own connection.
#[derive(Clone, Debug)]
pub struct Tailscaled {
    socket: PathBuf,
}

impl Tailscaled {
    /// Creates a client; `tailscaled` need not run yet.
    pub fn new(socket: PathBuf) -> Self {
        Self { socket }
    }

    /// Returns the JSON document at `path`, which is relative to `/localapi/v0/`.
    ///
    /// # Errors
    /// `tailscaled` does not answer in time with status 200 and such a document.
    pub async fn get<T: DeserializeOwned>(&self, path: &str) -> Result<T, RequestError> {
        self.get_within(path, REQUEST_TIMEOUT).await
    }

    /// Returns the ID of the node that has this address, or whose TCP connection `tailscaled`
    /// forwards from it. With port 0, only the addresses of nodes are searched, which is faster.
    ///
    /// # Errors
    /// `tailscaled` does not answer.
    pub async fn whois(&self, address: SocketAddr) -> Result<Option<u64>, RequestError> {
        Ok(self.identify(address).await?.map(|node| node.id))
    }

    /// Returns the node whose ID [`Self::whois`] returns.
    ///
    /// # Errors
    /// `tailscaled` does not answer.
    pub async fn identify(&self, address: SocketAddr) -> Result<Option<Peer>, RequestError> {
        #[derive(Deserialize)]
        struct WhoIs {
            #[serde(rename = "Node")]
            node: Node,
        }
        #[derive(Deserialize)]
        struct Node {
            #[serde(rename = "ID")]
            id: u64,
            #[serde(rename = "Addresses")]
            prefixes: Option<Vec<String>>,
        }
        let address = SocketAddr::new(address.ip().to_canonical(), address.port());
        let found = self.find::<WhoIs>(&format!("whois?proto=tcp&addr={address}")).await?;
        Ok(found.map(|WhoIs { node }| {
            let prefixes = node.prefixes.iter().flatten();
            let addresses = prefixes.filter_map(|prefix| prefix.split('/').next()?.parse().ok());
            Peer { id: node.id, addresses: addresses.collect() }
        }))
    }

    /// Returns the URL with which this node has logged in.
    ///
    /// # Errors
    /// `tailscaled` does not answer.
    pub async fn login_server(&self) -> Result<String, RequestError> {
        #[derive(Deserialize)]
        struct Prefs {
            #[serde(rename = "ControlURL")]
            url: String,
        }
        Ok(self.get::<Prefs>("prefs").await?.url.trim_end_matches('/').to_owned())
    }

    /// Returns true if Tailnet Lock is on and this node has no signature. Such a node still has its
    /// peers, but they drop its packets.
    ///
    /// # Errors
    /// `tailscaled` does not answer.
    pub async fn is_locked_out(&self) -> Result<bool, RequestError> {
        /// `ipnstate.TailnetLockStatus`.
        #[derive(Default, Deserialize)]
        #[serde(rename_all = "PascalCase", default)]
        struct Lock {
            enabled: bool,
            node_key_signed: bool,
        }
        // A client can be built without Tailnet Lock.
        let lock = self.find::<Lock>("tka/status").await?;
        Ok(lock.is_some_and(|lock| lock.enabled && !lock.node_key_signed))
    }

    /// Opens a connection for [`exchange`].
    ///
    /// # Errors
    /// The socket cannot be reached.
    pub async fn connect(&self) -> Result<UnixStream, RequestError> {
        let connected = UnixStream::connect(&self.socket).await;
        connected.map_err(|error| RequestError::Socket { path: self.socket.clone(), error })
    }

    /// Asks a replica for a token that proves the identity of this node.
    pub(crate) async fn id_token(&self, audience: &str) -> Result<String, RequestError> {
        #[derive(Deserialize)]
        struct Response {
            id_token: String,
        }
        let path = format!("id-token?aud={audience}");
        Ok(self.get_within::<Response>(&path, REPLICA_TIMEOUT).await?.id_token)
    }

    async fn find<T: DeserializeOwned>(&self, path: &str) -> Result<Option<T>, RequestError> {
        match self.get(path).await {
            Err(RequestError::Status(NOT_FOUND)) => Ok(None),
            found => found.map(Some),
        }
    }

    async fn get_within<T: DeserializeOwned>(
        &self,
        path: &str,
        limit: Duration,
    ) -> Result<T, RequestError> {
        let getting = async {
            let mut stream = BufReader::new(self.connect().await?);
            // With HTTP/1.0 the body is not chunked, and ends with the connection.
            let request = format!("GET /localapi/v0/{path} HTTP/1.0\r\n{HOST}\r\n\r\n");
            match exchange(&mut stream, &request).await? {
                OK => {}
                code => return Err(RequestError::Status(code)),
            }
            let mut body = Vec::new();
            stream.take(BODY_BYTES_MAX).read_to_end(&mut body).await?;
            Ok(serde_json::from_slice(&body)?)
        };
        timeout(limit, getting).await.map_err(|_| RequestError::Timeout(limit))?
    }
}

/// Sends a request without a body, reads the head of the response, and returns its status code.
///
/// # Errors
/// The connection fails, or the response is not HTTP.
pub async fn exchange(
    stream: &mut BufReader<impl AsyncRead + AsyncWrite + Unpin>,
    request: &str,
) -> Result<u16, RequestError> {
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
