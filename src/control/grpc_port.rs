//! gRPC port: like the client port and with its certificate, but also with HTTP/2.

use std::io;
use std::sync::Arc;

use axum::Router;
use axum::extract::Request;
use hydrascale_connections::paced;
use hydrascale_net::acceptor::{Acceptor, Connection};
use hydrascale_net::http2;
use tokio::io::{AsyncRead, AsyncWrite, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::timeout;
use tokio_rustls::TlsAcceptor;
use tokio_util::either::Either;

use super::context::Control;
use super::limits::HANDSHAKE_TIMEOUT;
use super::listener::{Transport, accept, serve_connection};
use super::metrics::Limit;
use crate::limits::request_limit::limit_requests;

/// Accepts connections until the replica drains. `transport` is the transport of the client port.
pub async fn serve_grpc(
    control: Control,
    listener: TcpListener,
    acceptor: Acceptor,
    transport: Transport,
    router: Router,
) {
    let shared = control.clone();
    let router = limit_requests(router, &control);
    let serve = move |tcp, connection| {
        serve_tcp(shared.clone(), tcp, transport.clone(), connection, router.clone())
    };
    accept(&control, &listener, acceptor, serve).await;
}

async fn serve_tcp(
    control: Control,
    tcp: TcpStream,
    transport: Transport,
    connection: Connection,
    router: Router,
) {
    let opening = timeout(HANDSHAKE_TIMEOUT, Box::pin(handshake(tcp, transport)));
    match control.drain().run_until_cancelled(opening).await {
        None => {}
        Some(Err(_)) => control.metrics().limit_hit(Limit::HandshakeTime),
        Some(Ok(Err(error))) => connection.report(&format_args!("handshake failed: {error}")),
        Some(Ok(Ok((io, false)))) => serve_connection(&control, io, connection, router).await,
        Some(Ok(Ok((io, true)))) => serve_http2(&control, io, connection, router).await,
    }
}

/// Serves HTTP/2 on one connection until it ends or the replica drains.
pub(super) async fn serve_http2<T>(control: &Control, io: T, connection: Connection, router: Router)
where
    T: AsyncRead + AsyncWrite + Unpin + Send + 'static,
{
    let io = paced(io, Arc::clone(&connection.permit));
    let extend = |request: &mut Request| {
        request.extensions_mut().insert(connection.clone());
    };
    http2::serve(io, router, extend, control.drain().cancelled()).await;
}

/// Returns the stream, and true if the client uses HTTP/2.
async fn handshake(
    tcp: TcpStream,
    transport: Transport,
) -> io::Result<(impl AsyncRead + AsyncWrite + Unpin, bool)> {
    let config = match transport {
        Transport::Plain | Transport::PlainOr(_) => None,
        Transport::Tls(acceptor) => Some(Arc::clone(acceptor.config())),
        Transport::Acme { responder, .. } => Some(responder.tls_config()?),
    };
    let mut io = BufReader::new(match config {
        None => Either::Left(tcp),
        Some(mut config) => {
            Arc::make_mut(&mut config).alpn_protocols.insert(0, b"h2".to_vec());
            Either::Right(Box::new(TlsAcceptor::from(config).accept(tcp).await?))
        }
    });
    let is_http2 = http2::detect(&mut io).await?;
    Ok((io, is_http2))
}
