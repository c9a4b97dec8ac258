//! One connection: admission, the choice of its node, and the hand-over.

use std::net::SocketAddr;
use std::time::Duration;

use hydrascale_connections::{self as connections, ConnectionLimiter};
use hydrascale_net::acceptor::{Acceptor, Connection, Rejection};
use hydrascale_net::proxy_protocol::ProxySenders;
use hydrascale_net::reloadable::Reloadable;
use hydrascale_sidecar::Tailscaled;
use tokio::net::TcpStream;
use tokio::time::timeout;

use crate::args::IngressArgs;
use crate::directory::{Directory, Target};
use crate::hello::{self, Hello, HelloError};
use crate::metrics::{Metrics, Refusal};
use crate::pipe::Pipe;
use crate::tailscaled::{self, DialError, Stream};
use crate::usage::Usage;

/// Time for the whole ClientHello, which clients send at once.
const HELLO_TIMEOUT: Duration = Duration::from_secs(10);
/// Time for a node to accept a connection. It covers two lost WireGuard handshakes.
const NODE_TIMEOUT: Duration = Duration::from_secs(15);
/// Maximum number of connections whose ClientHello is awaited. A public source can have a quarter.
const HANDSHAKES_MAX: usize = 1024;

/// Data that all connections share.
pub(crate) struct Ingress {
    pub(crate) tailscaled: Tailscaled,
    pub(crate) directory: Reloadable<Directory>,
    pub(crate) usage: Usage,
    pub(crate) metrics: Metrics,
    acceptor: Acceptor,
}

impl Ingress {
    pub(crate) fn new(args: &IngressArgs) -> Self {
        let handshakes =
            connections::Limits { connections: HANDSHAKES_MAX, anonymous: HANDSHAKES_MAX };
        let senders =
            ProxySenders { networks: args.proxy_protocol.clone(), ..ProxySenders::default() };
        Self {
            tailscaled: Tailscaled::new(args.tailscaled_socket.clone()),
            directory: Reloadable::default(),
            usage: Usage::new(args.limits),
            metrics: Metrics::default(),
            acceptor: Acceptor {
                limiter: ConnectionLimiter::new("ingress", handshakes),
                senders: senders.into(),
                ..Acceptor::default()
            },
        }
    }

    /// Counts a new connection among the handshakes; `None` if it must be closed.
    pub(crate) async fn admit(&self, remote: SocketAddr) -> Option<Connection> {
        self.acceptor.limiter.wait_for_closing().await;
        let admitted = self.acceptor.admit(remote);
        admitted.map_err(|error| self.metrics.closed.inc(error.into())).ok()
    }

    /// Serves an admitted connection to the public `port` until it ends.
    pub(crate) async fn serve(&self, connection: Connection, mut tcp: TcpStream, port: u16) {
        let connection = match self.acceptor.identify(connection, &mut tcp).await {
            Ok(connection) => connection,
            Err(Rejection::Limit(refusal)) => return self.metrics.closed.inc(refusal.into()),
            Err(Rejection::ProxyHeader) => return self.metrics.closed.inc(Refusal::ProxyHeader),
        };
        let client = connection.remote;
        let served = match read_hello(connection, &mut tcp).await {
            Ok(Some(hello)) => self.pass(&hello, port, client, tcp).await,
            // Health checks of the TCP port end like this.
            Ok(None) => Ok(()),
            Err(refusal) => Err(refusal),
        };
        if let Err(reason) = served {
            self.metrics.closed.inc(reason);
            tracing::debug!(remote.addr = %client, port, %reason, "connection closed");
        }
    }

    /// Passes a connection to the node with its server name, for as long as that is allowed.
    async fn pass(
        &self,
        hello: &Hello,
        port: u16,
        client: SocketAddr,
        tcp: TcpStream,
    ) -> Result<(), Refusal> {
        let name = hello.name.as_str();
        let target = self.directory.get().targets.get(name).cloned().ok_or(Refusal::UnknownName)?;
        if !target.ports.contains(port) {
            return Err(Refusal::Port);
        }
        let slot = self.usage.admit(client.ip().into(), &target.id)?;
        let passing = async {
            let node = timeout(NODE_TIMEOUT, self.connect(&target, client, (name, port)))
                .await
                .map_err(|_| Refusal::NodeUnreachable)??;
            self.metrics.passed.inc();
            let pipe = Pipe::new(slot, &self.metrics);
            pipe.run(&hello.bytes, tcp, node).await
        };
        let mut directory = self.directory.subscribe();
        tokio::select! {
            ended = passing => ended,
            _ = directory.wait_for(|current| !current.allows(name, port, &target.id)) => {
                Err(Refusal::Withdrawn)
            }
        }
    }

    async fn connect(
        &self,
        target: &Target,
        client: SocketAddr,
        to: (&str, u16),
    ) -> Result<Stream, Refusal> {
        let has_tun = self.directory.get().has_tun;
        let connected = async {
            let mut stream = tailscaled::dial(&self.tailscaled, target.peer_api, has_tun).await?;
            tailscaled::hand_over(&mut stream, client, to).await?;
            Ok(stream)
        };
        connected.await.map_err(|error: DialError| {
            tracing::debug!(node.id = target.id, %error, "cannot pass a connection to its node");
            match matches!(error, DialError::Node(_)) {
                true => Refusal::NodeRefused,
                false => Refusal::NodeUnreachable,
            }
        })
    }
}

/// Returns the ClientHello; `None` if the client closes without a byte. The connection then no
/// longer counts among the handshakes.
async fn read_hello(connection: Connection, tcp: &mut TcpStream) -> Result<Option<Hello>, Refusal> {
    let read = connection
        .permit
        .run(timeout(HELLO_TIMEOUT, hello::read(tcp)))
        .await
        .ok_or(Refusal::Handshakes)?;
    match read.map_err(|_| Refusal::HandshakeTimeout)? {
        Ok(hello) => Ok(Some(hello)),
        Err(HelloError::Empty) => Ok(None),
        Err(HelloError::Invalid) => Err(Refusal::NotTls),
        Err(HelloError::NoName) => Err(Refusal::UnknownName),
    }
}

impl From<connections::Refusal> for Refusal {
    fn from(refusal: connections::Refusal) -> Self {
        match refusal {
            connections::Refusal::Connections | connections::Refusal::SourceConnections => {
                Self::Handshakes
            }
            connections::Refusal::SourceRate => Self::SourceRate,
        }
    }
}
