//! `/ts2021`: upgrade from an HTTP/1.1 request to a Noise session.

use std::sync::Arc;
use std::time::Duration;

use axum::extract::ws::{CloseFrame, Message, WebSocket, WebSocketUpgrade, close_code};
use axum::extract::{FromRequestParts, Request, State};
use axum::http::{HeaderMap, HeaderValue, StatusCode, header, request};
use axum::response::{IntoResponse, Response};
use bytes::BytesMut;
use hydrascale_config::ServerUrl;
use hydrascale_net::acceptor::Connection;
use hydrascale_net::client_address::{ClientAddress, report_refusal};
use hydrascale_net::retry_after::retry_after;
use hydrascale_net::websocket::WebSocketIo;
use hyper::upgrade::OnUpgrade;
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::time::timeout;

use super::context::Control;
use super::http2;
use super::limits::{HANDSHAKE_TIMEOUT, OVERLOAD_RETRY_SECONDS, QUEUE_DELAY_MAX};
use super::metrics::{Handshake, Limit};
use super::session::Peer;
use crate::http2::retirement::can_redial_plain;
use crate::limits::overload;
use crate::noise;
use crate::noise::upgrade::PROTOCOL;
use crate::noise::{Accepted, Initiation, NoiseStream, UpgradeRequest};

/// Maximum size of an accepted WebSocket message, in bytes: browsers send one record each, tests a
/// few.
const MESSAGE_LEN_MAX: usize = 64 * 1024;
/// WebSocket read buffer, in bytes: fits one record with its framing.
const WEBSOCKET_BUFFER: usize = 8 * 1024;
/// Maximum length of the reason in a WebSocket close frame (RFC 6455 §5.5: 125 bytes with the
/// code).
const CLOSE_REASON_LEN_MAX: usize = 123;

pub(super) async fn upgrade(State(control): State<Control>, request: Request) -> Response {
    let (mut parts, _body) = request.into_parts();
    if control.refuses_sessions() {
        return plain_error(StatusCode::SERVICE_UNAVAILABLE, "this replica is draining");
    }
    if control.noise_pacer().delay() > QUEUE_DELAY_MAX {
        control.metrics().limit_hit(Limit::Overload);
        let wait = Duration::from_secs(OVERLOAD_RETRY_SECONDS.into());
        let head = [(header::RETRY_AFTER, retry_after(wait, rand::random()))];
        return (StatusCode::SERVICE_UNAVAILABLE, head, overload::REFUSAL).into_response();
    }
    control.noise_pacer().wait().await;
    match UpgradeRequest::parse(&parts.method, &parts.uri, &parts.headers) {
        Ok(UpgradeRequest::Raw(initiation)) => upgrade_raw(control, &initiation, &mut parts),
        Ok(UpgradeRequest::WebSocket(initiation)) => {
            upgrade_websocket(control, &initiation, &mut parts).await
        }
        Err(error) => {
            report_refusal(&parts.extensions, &error);
            control.metrics().handshake(Handshake::Malformed);
            if UpgradeRequest::is_websocket(&parts.method, &parts.headers) {
                close_websocket(&mut parts, error.to_string()).await
            } else {
                plain_error(StatusCode::BAD_REQUEST, error.to_string())
            }
        }
    }
}

/// Finished handshake with its client.
struct Ready {
    accepted: Accepted,
    peer: Peer,
}

fn accept(
    control: &Control,
    initiation: &Initiation,
    parts: &request::Parts,
) -> Result<Ready, (StatusCode, String)> {
    let client = parts.extensions.get::<ClientAddress>();
    let Some((connection, client)) = parts.extensions.get::<Connection>().zip(client) else {
        let reason = "sessions are served on the client port only";
        return Err((StatusCode::BAD_REQUEST, reason.to_owned()));
    };
    let private = control
        .noise_key()
        .map_err(|error| (StatusCode::SERVICE_UNAVAILABLE, error.to_string()))?;
    let accepted = noise::accept(&private, initiation, &rand::random()).map_err(|error| {
        report_refusal(&parts.extensions, &error);
        control.metrics().handshake(Handshake::Unauthentic);
        (StatusCode::BAD_REQUEST, error.to_string())
    })?;
    let peer = Peer {
        machine_key: accepted.machine_key,
        capver: accepted.capver,
        address: client.0,
        source: client
            .source(&control.options().trusted_proxies.get())
            .filter(|_| !connection.is_balancer(client.0)),
        is_forwarded: connection.is_forwarded,
        can_redial: connection.is_tls || can_redial(control, &parts.headers),
        permit: Arc::clone(&connection.permit),
    };
    Ok(Ready { accepted, peer })
}

/// Decides for a connection that has no TLS on this side of a proxy.
fn can_redial(control: &Control, headers: &HeaderMap) -> bool {
    let text = |name| headers.get(name).and_then(|value| value.to_str().ok());
    let lacks_certificate = control.streams().config().needs_acme
        && control.cluster().state().acme_certificate().is_none();
    let url = ServerUrl::parse(&control.options().server_url).ok().filter(|_| !lacks_certificate);
    text("x-forwarded-proto") == Some("https")
        || url.zip(text("host")).is_some_and(|(url, host)| can_redial_plain(&url, host))
}

fn upgrade_raw(control: Control, initiation: &Initiation, parts: &mut request::Parts) -> Response {
    let Some(on_upgrade) = parts.extensions.remove::<OnUpgrade>() else {
        return plain_error(StatusCode::BAD_REQUEST, "this connection cannot be upgraded");
    };
    let ready = match accept(&control, initiation, parts) {
        Ok(ready) => ready,
        Err((status, reason)) => return plain_error(status, reason),
    };
    let socket = parts.extensions.get::<Connection>().map(|connection| connection.socket.clone());
    let tasks = control.tasks().clone();
    tasks.spawn(async move {
        let upgraded = match timeout(HANDSHAKE_TIMEOUT, on_upgrade).await {
            Ok(Ok(upgraded)) => upgraded,
            Ok(Err(_)) => return control.metrics().handshake(Handshake::Broken),
            Err(_) => return control.metrics().limit_hit(Limit::HandshakeTime),
        };
        // After a failure the socket is closed, which the session notices.
        let _ = socket.unwrap_or_default().move_here();
        let challenge = Some(new_challenge());
        serve(control, TokioIo::new(upgraded), ready, challenge).await;
    });
    let head = [
        (header::UPGRADE, HeaderValue::from_static(PROTOCOL)),
        (header::CONNECTION, HeaderValue::from_static("upgrade")),
    ];
    (StatusCode::SWITCHING_PROTOCOLS, head).into_response()
}

async fn upgrade_websocket(
    control: Control,
    initiation: &Initiation,
    parts: &mut request::Parts,
) -> Response {
    let upgrade = match websocket(parts).await {
        Ok(upgrade) => upgrade,
        Err(response) => return response,
    };
    let ready = match accept(&control, initiation, parts) {
        Ok(ready) => ready,
        Err((_, reason)) => return upgrade.on_upgrade(|socket| close(socket, reason)),
    };
    upgrade.on_upgrade(move |socket| {
        let tasks = control.tasks().clone();
        // The reference implementation sends no early payload here.
        let session = serve(control, WebSocketIo::new(socket), ready, None);
        tasks.track_future(session)
    })
}

async fn close_websocket(parts: &mut request::Parts, reason: String) -> Response {
    match websocket(parts).await {
        Ok(upgrade) => upgrade.on_upgrade(|socket| close(socket, reason)),
        Err(response) => response,
    }
}

async fn websocket(parts: &mut request::Parts) -> Result<WebSocketUpgrade, Response> {
    let upgrade = WebSocketUpgrade::from_request_parts(parts, &())
        .await
        .map_err(IntoResponse::into_response)?;
    Ok(upgrade
        .protocols([PROTOCOL])
        .read_buffer_size(WEBSOCKET_BUFFER)
        .write_buffer_size(0)
        .max_write_buffer_size(4 * MESSAGE_LEN_MAX)
        .max_frame_size(MESSAGE_LEN_MAX)
        .max_message_size(MESSAGE_LEN_MAX))
}

async fn close(mut socket: WebSocket, mut reason: String) {
    reason.truncate(reason.floor_char_boundary(CLOSE_REASON_LEN_MAX));
    let frame = CloseFrame { code: close_code::POLICY, reason: reason.into() };
    let closing = socket.send(Message::Close(Some(frame)));
    // The client may have disconnected or never read: there is no other way to report the reason.
    let _ = timeout(HANDSHAKE_TIMEOUT, closing).await;
}

/// Serves the session on an upgraded connection until it ends.
async fn serve<T: AsyncRead + AsyncWrite + Unpin + Send + 'static>(
    control: Control,
    io: T,
    ready: Ready,
    challenge: Option<[u8; 32]>,
) {
    let Ready { accepted, peer } = ready;
    let leftover = BytesMut::new();
    let stream = NoiseStream::from_accepted(io, &accepted, leftover, challenge.as_ref());
    match stream.map(Box::new) {
        Ok(stream) => http2::serve(control, stream, peer).await,
        Err(error) => tracing::error!(%error, "cannot encrypt the early payload"),
    }
}

/// Returns the public half of a discarded key: no message answers the challenge yet.
fn new_challenge() -> [u8; 32] {
    noise::public_key(&rand::random())
}

fn plain_error(status: StatusCode, text: impl Into<String>) -> Response {
    (status, text.into()).into_response()
}
