//! Steps from a TCP connection to an admitted client: TLS, HTTP upgrade, DERP handshake, admission.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use bytes::BytesMut;
use hydrascale_connections::{Intercepted, Permit};
use hydrascale_net::acceptor::Connection;
use hydrascale_net::write_progress::{WriteProgress, counting};
use hydrascale_types::NodeKey;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::{Instant, timeout};
use tracing::field::{self, Empty};
use tracing::{Instrument, Span};

use super::admission::{DenyReason, Verdict};
use super::client::{Client, ConnectionId};
use super::client_io::{self, ReadBuffer};
use super::close_reason::CloseReason;
use super::frame::{self, ClientInfoFrame, FrameError};
use super::handshake::{AuthenticatedClient, HandshakeError};
use super::http::{self, HttpError, Outcome};
use super::limits::{
    ADMISSION_TIMEOUT, CLIENT_INFO_READ_BYTES_MAX, CLIENT_INFO_TIMEOUT, CLOSE_TIMEOUT,
    TLS_HANDSHAKE_TIMEOUT, WRITE_STALL_TIMEOUT,
};
use super::metrics::DropReason;
use super::relay::Relay;
use super::{listener, websocket};

/// Free space for a read: a `ClientInfo` frame of usual size.
const READ_BYTES: usize = 1024;

/// Reason why a connection ended before its client was admitted.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ConnectError {
    #[error("client denied: {}", .0.as_str())]
    Denied(DenyReason),
    #[error("the node key has too many connections")]
    ConnectionLimit,
    #[error("invalid client info frame")]
    Frame(#[from] FrameError),
    #[error("client info rejected")]
    Handshake(#[from] HandshakeError),
    #[error("connection closed or timed out during the derp handshake")]
    HandshakeIo(#[source] io::Error),
    #[error("http request rejected")]
    Http(#[from] HttpError),
    #[error("tls handshake failed")]
    Tls(#[source] io::Error),
}

/// Serves one accepted connection until it ends, or until its client is admitted and a forwarding
/// task takes over.
pub(crate) async fn serve(relay: Arc<Relay>, mut stream: TcpStream, connection: Connection) {
    let Ok(connection) = relay.acceptor.identify(connection, &mut stream).await else {
        relay.metrics.connections_refused.inc();
        return;
    };
    serve_tls(relay, stream, connection).await;
}

/// Like [`serve`], for a connection whose client is known.
pub(crate) async fn serve_tls(relay: Arc<Relay>, stream: TcpStream, connection: Connection) {
    let id = relay.next_connection_id();
    // Boxed, so that a connection that is refused before does not cost this memory.
    let connecting = Box::pin(connect(&relay, id, stream, &connection));
    supervise(&relay, id, &connection, connecting).await;
}

/// Like [`serve`], for a connection that the client port has upgraded. `io` is the DERP stream.
pub(crate) async fn serve_upgraded<S>(relay: &Arc<Relay>, mut io: S, connection: Connection)
where
    S: AsyncRead + AsyncWrite + Send + Unpin + 'static,
{
    let id = relay.next_connection_id();
    let progress = WriteProgress::default();
    let upgraded =
        UpgradedConnection { relay, id, connection: &connection, progress: progress.clone() };
    let wrap = |tcp| {
        let counted = Intercepted::new(listener::adopt(tcp, &relay.forwarding)?, progress);
        let mut buffered = Intercepted::new(counted, ReadBuffer::default());
        buffered.interceptor().enable();
        Ok(buffered)
    };
    let socket = &connection.socket;
    let connecting = Box::pin(async move {
        let admitted = upgraded.handshake(&mut io, BytesMut::new()).await?;
        socket.wrap(wrap).map_err(ConnectError::HandshakeIo)?;
        admitted.spawn(io);
        Ok(())
    });
    supervise(relay, id, &connection, connecting).await;
}

/// Runs the steps up to the admission unless the connection is evicted, and reports their failure.
async fn supervise(
    relay: &Relay,
    id: ConnectionId,
    connection: &Connection,
    connecting: impl Future<Output = Result<(), ConnectError>>,
) {
    let span = tracing::debug_span!(
        "derp_client",
        connection = id.0,
        remote.addr = %connection.remote,
        node.key = Empty,
    );
    let connected = connection.permit.run(connecting).instrument(span.clone());
    if let Some(Err(error)) = connected.await {
        let _entered = span.enter();
        report_failure(relay, connection, &error);
    }
}

async fn connect(
    relay: &Arc<Relay>,
    id: ConnectionId,
    stream: TcpStream,
    connection: &Connection,
) -> Result<(), ConnectError> {
    let (counted, progress) = counting(stream);
    let accept = relay.tls_acceptor().accept(Intercepted::new(counted, ReadBuffer::default()));
    let mut io = timeout(TLS_HANDSHAKE_TIMEOUT, accept)
        .await
        .unwrap_or_else(|elapsed| Err(elapsed.into()))
        .map_err(ConnectError::Tls)?;
    let upgraded = UpgradedConnection { relay, id, connection, progress };
    match http::serve(&mut io, &relay.route_context()).await? {
        Outcome::Done => {
            let _ = timeout(CLOSE_TIMEOUT, io.shutdown()).await;
        }
        Outcome::Upgraded(read_ahead) => {
            let admitted = upgraded.handshake(&mut io, read_ahead).await?;
            io.get_mut().0.interceptor().enable();
            admitted.spawn(io);
        }
        Outcome::WebSocket(read_ahead) => {
            let mut io = websocket::accept(io, read_ahead).await;
            let admitted = upgraded.handshake(&mut io, BytesMut::new()).await?;
            admitted.spawn(io);
        }
    }
    Ok(())
}

/// Connection in the registry, removed on drop, however its task ends.
struct Registered {
    relay: Arc<Relay>,
    client: Arc<Client>,
}

impl Drop for Registered {
    fn drop(&mut self) {
        self.client.queue.discard(DropReason::GoneDisconnected, &self.relay.metrics);
        self.relay.clients.remove(&self.client);
    }
}

/// Connection that was upgraded to DERP and is not admitted yet.
struct UpgradedConnection<'a> {
    relay: &'a Arc<Relay>,
    id: ConnectionId,
    connection: &'a Connection,
    progress: WriteProgress,
}

impl UpgradedConnection<'_> {
    /// Runs handshake, admission and registration. `read_ahead` contains the bytes received after
    /// the HTTP request.
    async fn handshake<S>(
        self,
        io: &mut S,
        mut read_ahead: BytesMut,
    ) -> Result<AdmittedConnection, ConnectError>
    where
        S: AsyncRead + AsyncWrite + Unpin,
    {
        let (relay, Connection { remote, permit, .. }) = (self.relay, self.connection);
        let client = authenticate(relay, io, &mut read_ahead).await?;
        Span::current().record("node.key", field::display(client.key().short()));
        let close_generation = relay.clients.close_generation();
        admit(relay, client.key(), *remote).await?;
        let tenant = relay.admission.share(&client.key()).map(|share| share.id.0);
        if !permit.authenticate_in(tenant, client.key()) {
            return Err(ConnectError::ConnectionLimit);
        }
        let registered = register(relay, self.id, &client);
        complete_handshake(relay, io, &client, *remote, close_generation).await?;
        Ok(AdmittedConnection {
            registered,
            read_ahead,
            progress: self.progress,
            permit: Arc::clone(permit),
            is_evictable: tenant.is_some(),
        })
    }
}

/// Connection whose handshake is complete.
struct AdmittedConnection {
    registered: Registered,
    /// Bytes received after the `ClientInfo` frame.
    read_ahead: BytesMut,
    progress: WriteProgress,
    permit: Arc<Permit>,
    /// True in an additional tailnet, which may have to make room for others.
    is_evictable: bool,
}

impl AdmittedConnection {
    /// Starts the task that forwards packets until the connection ends.
    fn spawn<S>(self, io: S)
    where
        S: AsyncRead + AsyncWrite + Send + Unpin + 'static,
    {
        let relay = Arc::clone(&self.registered.relay);
        // Boxed, because each future that wraps it would contain another copy of the TLS state.
        let io = Box::new(io);
        let forward = async move {
            let permit = self.permit;
            let registered = self.registered;
            let Registered { relay, client } = &registered;
            let reason = tokio::select! {
                biased;
                reason = client_io::serve(io, self.read_ahead, self.progress, client, &relay.clients) => reason.as_str(),
                () = permit.evicted(), if self.is_evictable => "evicted",
            };
            tracing::debug!(reason, "relay client disconnected");
        };
        relay.spawn_forwarding(forward.in_current_span());
    }
}

/// Sends the relay's key and receives the client's `ClientInfo`.
async fn authenticate<S>(
    relay: &Relay,
    io: &mut S,
    read_ahead: &mut BytesMut,
) -> Result<AuthenticatedClient, ConnectError>
where
    S: AsyncRead + AsyncWrite + Unpin,
{
    let exchange = async {
        write(io, &frame::server_key(&relay.key.public())).await?;
        loop {
            if let Some(frame) = ClientInfoFrame::take(read_ahead, CLIENT_INFO_READ_BYTES_MAX)? {
                return Ok(frame);
            }
            read_ahead.reserve(READ_BYTES);
            if io.read_buf(read_ahead).await.map_err(ConnectError::HandshakeIo)? == 0 {
                return Err(ConnectError::HandshakeIo(io::ErrorKind::UnexpectedEof.into()));
            }
        }
    };
    let timed_out = |_| Err(ConnectError::HandshakeIo(io::ErrorKind::TimedOut.into()));
    let frame = timeout(CLIENT_INFO_TIMEOUT, exchange).await.unwrap_or_else(timed_out)?;
    Ok(AuthenticatedClient::open(&relay.key, &frame)?)
}

/// Checks if the client is admitted.
async fn admit(relay: &Relay, key: NodeKey, remote: SocketAddr) -> Result<(), ConnectError> {
    let verdict = timeout(ADMISSION_TIMEOUT, relay.admission.admit(key, remote.ip())).await;
    match verdict.unwrap_or(Verdict::Deny(DenyReason::Unavailable)) {
        Verdict::Allow => Ok(()),
        Verdict::Deny(reason) => Err(ConnectError::Denied(reason)),
    }
}

/// Adds the client to the registry.
fn register(
    relay: &Arc<Relay>,
    id: ConnectionId,
    authenticated: &AuthenticatedClient,
) -> Registered {
    let client = Arc::new(Client {
        can_ack_pings: authenticated.info().can_ack_pings,
        share: relay.admission.share(&authenticated.key()),
        ..Client::new(id, authenticated.key(), Instant::now())
    });
    relay.clients.insert(&client);
    let registered = Registered { relay: Arc::clone(relay), client: Arc::clone(&client) };
    if relay.is_draining() {
        client.queue.close(CloseReason::Draining);
    }
    let info = authenticated.info();
    tracing::debug!(
        version = info.version,
        can_ack_pings = info.can_ack_pings,
        is_prober = info.is_prober,
        "relay client connected"
    );
    registered
}

/// Completes the handshake. Checks admission again if [`super::clients::Clients::close_where`] was
/// called since the first check, because it does not cover connections that are not registered yet.
async fn complete_handshake<S>(
    relay: &Relay,
    io: &mut S,
    client: &AuthenticatedClient,
    remote: SocketAddr,
    generation_before: u64,
) -> Result<(), ConnectError>
where
    S: AsyncRead + AsyncWrite + Unpin,
{
    if relay.clients.close_generation() != generation_before {
        admit(relay, client.key(), remote).await?;
    }
    let server_info = client.server_info(rand::random())?;
    let written = timeout(WRITE_STALL_TIMEOUT, write(io, &server_info)).await;
    written.unwrap_or_else(|_| Err(ConnectError::HandshakeIo(io::ErrorKind::TimedOut.into())))
}

async fn write<S>(io: &mut S, wire: &[u8]) -> Result<(), ConnectError>
where
    S: AsyncWrite + Unpin,
{
    io.write_all(wire).await.map_err(ConnectError::HandshakeIo)?;
    io.flush().await.map_err(ConnectError::HandshakeIo)
}

/// Counts and logs the failure of a connection.
fn report_failure(relay: &Relay, connection: &Connection, error: &ConnectError) {
    let metrics = &relay.metrics;
    match error {
        ConnectError::Denied(reason) => metrics.deny(*reason),
        ConnectError::ConnectionLimit => {
            metrics.connections_refused.inc();
        }
        ConnectError::Frame(_) | ConnectError::Handshake(_) | ConnectError::HandshakeIo(_) => {
            metrics.handshake_errors.inc();
        }
        ConnectError::Http(_) => {
            metrics.http_errors.inc();
        }
        ConnectError::Tls(_) => {
            metrics.tls_handshake_errors.inc();
        }
    }
    connection.report(&hydrascale_runtime::chain(error));
}
