//! Client port: TCP, optional TLS, HTTP/1.1.
//!
//! Only HTTP/1.1, because the Noise upgrade exists only there and clients therefore negotiate
//! nothing else.

use std::convert::Infallible;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::extract::Request;
use hyper::server::conn::http1;
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::timeout;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;
use tower::util::ServiceExt;

use super::context::Control;
use super::limits::{CONNECTIONS_MAX, HANDSHAKE_TIMEOUT, HEAD_BYTES_MAX, HEAD_TIMEOUT};
use super::metrics::Limit;
use super::source::ClientAddress;
use crate::acme::Responder;

/// Pause after a failed accept, for example for lack of file descriptors.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);
/// First byte of a TLS connection. No HTTP request starts with it.
const TLS_HANDSHAKE: u8 = 0x16;

/// Protocols of a listener below HTTP.
#[derive(Clone)]
pub enum Transport {
    /// TCP alone.
    Plain,
    /// TLS with a certificate from files.
    Tls(TlsAcceptor),
    /// TLS with the cluster's certificate, or TCP alone, by the first byte of a connection.
    Acme {
        /// Source of the certificate.
        responder: Arc<Responder>,
        /// Routes for connections without TLS.
        plain: Router,
    },
}

/// Connection on which a request arrived; an extension of the request.
#[derive(Clone, Debug)]
pub struct Connection {
    /// Remote address, which may be that of a load balancer.
    pub remote: SocketAddr,
    /// Released when the last user of the connection is dropped.
    _slot: Option<Arc<OwnedSemaphorePermit>>,
}

impl Connection {
    /// Creates a connection that counts towards no limit.
    pub const fn unlimited(remote: SocketAddr) -> Self {
        Self {
            remote,
            _slot: None,
        }
    }

    /// Adds the connection and the address of its client to a request.
    pub(super) fn extend(&self, control: &Control, request: &mut Request) {
        request.extensions_mut().insert(self.clone());
        let proxies = &control.options().trusted_proxies.get();
        let address = ClientAddress::of(self.remote.ip(), request.headers(), proxies);
        request.extensions_mut().insert(address);
    }
}

/// Accepts connections until the replica drains; each connection is served in its own task.
///
/// `router` is [`super::router`], merged with all other routes of the client port.
pub async fn serve(control: Control, listener: TcpListener, transport: Transport, router: Router) {
    let serve = |tcp, connection| {
        serve_tcp(
            control.clone(),
            tcp,
            transport.clone(),
            connection,
            router.clone(),
        )
    };
    accept(
        &control,
        listener,
        (CONNECTIONS_MAX, Limit::Connections),
        serve,
    )
    .await;
}

/// Runs `serve` for at most `max` connections at once, until the replica drains.
pub(super) async fn accept<F>(
    control: &Control,
    listener: TcpListener,
    (max, limit): (usize, Limit),
    serve: impl Fn(TcpStream, Connection) -> F,
) where
    F: Future<Output = ()> + Send + 'static,
{
    let slots = Arc::new(Semaphore::new(max));
    loop {
        let accepted = tokio::select! {
            () = control.drain().cancelled() => return,
            accepted = listener.accept() => accepted,
        };
        let (tcp, remote) = match accepted {
            Ok(accepted) => accepted,
            Err(error) => {
                tracing::warn!(%error, "accept failed");
                tokio::time::sleep(ACCEPT_PAUSE).await;
                continue;
            }
        };
        let Ok(slot) = Arc::clone(&slots).try_acquire_owned() else {
            control.metrics().limit_hit(limit);
            continue;
        };
        let connection = Connection {
            remote,
            _slot: Some(Arc::new(slot)),
        };
        control.tasks().spawn(serve(tcp, connection));
    }
}

async fn serve_tcp(
    control: Control,
    tcp: TcpStream,
    transport: Transport,
    connection: Connection,
    router: Router,
) {
    if let Err(error) = tcp.set_nodelay(true) {
        tracing::debug!(%error, "set nodelay failed");
    }
    match transport {
        Transport::Plain => serve_connection(&control, tcp, connection, router).await,
        Transport::Tls(tls) => {
            if first_byte(&control, &tcp, HANDSHAKE_TIMEOUT)
                .await
                .is_some()
            {
                let handshake = Box::pin(async move { tls.accept(tcp).await.map(Some) });
                serve_tls(&control, handshake, connection, router).await;
            }
        }
        Transport::Acme { responder, plain } => {
            match first_byte(&control, &tcp, HEAD_TIMEOUT).await {
                None => {}
                Some(TLS_HANDSHAKE) => {
                    let handshake = Box::pin(responder.accept(tcp));
                    serve_tls(&control, handshake, connection, router).await;
                }
                Some(_) => serve_connection(&control, tcp, connection, plain).await,
            }
        }
    }
}

/// Waits for the client's first byte without reading it, so that a handshake takes its turn when it
/// has work. Returns `None` if the connection ends or is silent, or the replica drains.
async fn first_byte(control: &Control, tcp: &TcpStream, limit: Duration) -> Option<u8> {
    let mut first = [0];
    let peeking = timeout(limit, tcp.peek(&mut first));
    let Ok(peeked) = control.drain().run_until_cancelled(peeking).await? else {
        control.metrics().limit_hit(Limit::HandshakeTime);
        return None;
    };
    peeked.is_ok_and(|len| len > 0).then_some(first[0])
}

/// Serves the stream that results from `handshake`, if there is one.
async fn serve_tls(
    control: &Control,
    handshake: impl Future<Output = io::Result<Option<TlsStream<TcpStream>>>>,
    connection: Connection,
    router: Router,
) {
    control.tls_pacer().wait().await;
    match timeout(HANDSHAKE_TIMEOUT, handshake).await {
        Ok(Ok(Some(stream))) => serve_connection(control, stream, connection, router).await,
        Ok(Ok(None)) => {}
        Ok(Err(error)) => {
            tracing::debug!(remote.addr = %connection.remote, %error, "tls handshake failed");
        }
        Err(_) => control.metrics().limit_hit(Limit::HandshakeTime),
    }
}

/// Serves HTTP/1.1 on one connection until it ends, is upgraded, or the replica drains.
pub async fn serve_connection<T>(control: &Control, io: T, connection: Connection, router: Router)
where
    T: AsyncRead + AsyncWrite + Unpin + Send + 'static,
{
    let remote = connection.remote;
    let service = hyper::service::service_fn(move |request: hyper::Request<_>| {
        let mut request: Request = request.map(axum::body::Body::new);
        connection.extend(control, &mut request);
        let router = router.clone();
        async move { Ok::<_, Infallible>(router.oneshot(request).await.unwrap_or_else(never)) }
    });
    let serving = http1::Builder::new()
        .timer(TokioTimer::new())
        .header_read_timeout(HEAD_TIMEOUT)
        .max_header_size(HEAD_BYTES_MAX)
        .serve_connection(TokioIo::new(io), service)
        .with_upgrades();
    let mut serving = std::pin::pin!(serving);
    let served = tokio::select! {
        served = serving.as_mut() => served,
        () = control.drain().cancelled() => {
            serving.as_mut().graceful_shutdown();
            serving.await
        }
    };
    if let Err(error) = served {
        if error.is_timeout() || error.is_parse_too_large() {
            control.metrics().limit_hit(Limit::Http1);
        }
        tracing::debug!(remote.addr = %remote, %error, "client connection failed");
    }
}

fn never<T>(impossible: Infallible) -> T {
    match impossible {}
}
