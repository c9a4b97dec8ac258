//! The relay on the client port: its routes, and the connections that it takes over.
//!
//! A connection that is taken over leaves the limiter of the client port and enters the relay's, so
//! that neither kind of connection can displace the other.

use std::sync::Arc;

use axum::Router;
use axum::extract::{Request, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use axum::routing::any;
use bytes::BytesMut;
use hydrascale_net::acceptor::Connection;
use hydrascale_net::client_address::ClientAddress;
use hyper_util::rt::TokioIo;
use tokio::net::TcpStream;
use tokio::time::timeout;

use super::http::{self, RequestHead, Routed};
use super::limits::HTTP_WRITE_TIMEOUT;
use super::relay::Relay;
use super::{connection, listener, websocket};

/// Returns the routes. Their requests must have the extension [`Connection`].
pub(super) fn routes(relay: Arc<Relay>) -> Router {
    Router::new()
        .route("/derp", any(answer))
        .route("/derp/probe", any(answer))
        .route("/derp/latency-check", any(answer))
        .route("/generate_204", any(answer))
        .with_state(relay)
}

async fn answer(State(relay): State<Arc<Relay>>, request: Request) -> Response {
    relay.metrics.http_requests.inc();
    if relay.is_draining() {
        let text = "this replica is stopping; try again\n";
        return (StatusCode::SERVICE_UNAVAILABLE, text).into_response();
    }
    let (response, is_websocket) =
        match http::route(&RequestHead::of(&request), &relay.route_context()) {
            Routed::Answer(response) | Routed::Probe(response) => return response.into_response(),
            Routed::FastStart => return StatusCode::BAD_REQUEST.into_response(),
            Routed::Upgrade(response) => (response, false),
            Routed::WebSocket(response) => (response, true),
        };
    let Some(mut connection) = request.extensions().get::<Connection>().cloned() else {
        return StatusCode::INTERNAL_SERVER_ERROR.into_response();
    };
    if let Some(ClientAddress(address)) = request.extensions().get() {
        connection.remote.set_ip(*address);
    }
    let upgrade = hyper::upgrade::on(request);
    let task = Arc::clone(&relay);
    relay.spawn(async move {
        // Until the response is written, the connection belongs to the client port.
        let Ok(Ok(upgraded)) = timeout(HTTP_WRITE_TIMEOUT, upgrade).await else {
            return connection.permit.close();
        };
        let Some(connection) = transfer(&task, connection) else {
            return;
        };
        let io = TokioIo::new(upgraded);
        if is_websocket {
            task.metrics.websocket_accepts.inc();
            let io = websocket::accept(io, BytesMut::new()).await;
            connection::serve_upgraded(&task, io, connection).await;
        } else {
            connection::serve_upgraded(&task, io, connection).await;
        }
    });
    response.into_response()
}

/// Takes over a connection that starts with TLS, and serves it like one of the separate port.
pub(super) fn take_tls(relay: &Arc<Relay>, stream: TcpStream, connection: Connection) {
    if !relay.is_draining()
        && let Some(connection) = transfer(relay, connection)
        && let Ok(stream) = listener::adopt(stream, &relay.forwarding)
    {
        relay.spawn(connection::serve_tls(Arc::clone(relay), stream, connection));
    }
}

fn transfer(relay: &Relay, connection: Connection) -> Option<Connection> {
    relay.metrics.accepts.inc();
    let transferred = connection.transfer(&relay.acceptor.limiter);
    if transferred.is_err() {
        relay.metrics.connections_refused.inc();
    }
    transferred.ok()
}
