//! HTTP/2 on the listeners that serve gRPC beside HTTP/1.1.

use std::io;
use std::pin::pin;
use std::time::Duration;

use axum::Router;
use axum::body::Body;
use axum::extract::Request;
use hyper::body::Incoming;
use hyper::server::conn::http2::Builder;
use hyper_util::rt::{TokioExecutor, TokioIo};
use tokio::io::{AsyncBufReadExt, AsyncRead, AsyncWrite, BufReader};
use tokio::sync::Notify;
use tokio::time::timeout;
use tower::ServiceExt;

use crate::write_progress::{CountingIo, while_progressing};

/// Maximum number of open requests of a connection; clients queue further ones.
const REQUESTS_MAX: u32 = 8;
/// Maximum size of a request head, as for HTTP/1.1.
const HEAD_BYTES_MAX: u32 = 16 * 1024;
/// Unread bytes per request. The connection has room for those of all requests, so that one that
/// waits does not stop the others.
const WINDOW_BYTES: u32 = 64 * 1024;
/// Time without a new request after which a connection gets a GOAWAY. gRPC clients reconnect for
/// their next call.
const IDLE_TIMEOUT: Duration = Duration::from_secs(30);

/// Waits for the first bytes, and returns true if they start the preface of HTTP/2.
pub(crate) async fn detect<T: AsyncRead + Unpin>(io: &mut BufReader<T>) -> io::Result<bool> {
    Ok(io.fill_buf().await?.starts_with(b"PRI"))
}

/// Serves a connection until it ends, is idle, or `stop` resolves; open requests are completed.
/// `extend` adds the extensions of a request.
pub(crate) async fn serve<T>(
    io: T,
    router: Router,
    extend: impl Fn(&mut Request),
    stop: impl Future<Output = ()>,
) where
    T: AsyncRead + AsyncWrite + Unpin + Send + 'static,
{
    let requested = Notify::new();
    let service = hyper::service::service_fn(|request: Request<Incoming>| {
        requested.notify_one();
        let mut request = request.map(Body::new);
        extend(&mut request);
        router.clone().oneshot(request)
    });
    let (io, progress) = CountingIo::new(io);
    let serving = Builder::new(TokioExecutor::new())
        .max_concurrent_streams(REQUESTS_MAX)
        .max_header_list_size(HEAD_BYTES_MAX)
        .initial_stream_window_size(WINDOW_BYTES)
        .initial_connection_window_size(WINDOW_BYTES * REQUESTS_MAX)
        .serve_connection(TokioIo::new(io), service);
    let mut serving = pin!(serving);
    let idle = async { while timeout(IDLE_TIMEOUT, requested.notified()).await.is_ok() {} };
    let mut served = tokio::select! {
        served = serving.as_mut() => Some(served),
        () = idle => None,
        () = stop => None,
    };
    if served.is_none() {
        serving.as_mut().graceful_shutdown();
        served = while_progressing(serving, &progress).await;
    }
    if let Some(Err(error)) = served {
        tracing::debug!(%error, "http2 connection failed");
    }
}

#[cfg(test)]
mod tests {
    use std::future::pending;

    use tokio::io::{AsyncWriteExt, duplex};

    use super::*;
    use crate::write_progress::STALL_TIMEOUT;

    #[tokio::test(start_paused = true)]
    async fn a_silent_client_is_disconnected() {
        for sent in ["PRI", "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"] {
            let (mut client, io) = duplex(1024);
            client.write_all(sent.as_bytes()).await.unwrap();
            let serving = serve(io, Router::new(), |_| (), pending());
            timeout(IDLE_TIMEOUT + 3 * STALL_TIMEOUT, serving)
                .await
                .unwrap();
        }
    }
}
