//! HTTP/2 on the listeners that serve gRPC beside HTTP/1.1.

use std::io;
use std::pin::pin;
use std::time::Duration;

use axum::Router;
use axum::body::{Body, HttpBody as _};
use axum::extract::Request;
use bytes::Bytes;
use futures::{StreamExt, TryFutureExt, TryStreamExt, stream};
use http_body_util::{BodyStream, StreamBody};
use hyper::body::{Frame, Incoming};
use hyper::server::conn::http2::Builder;
use hyper_util::rt::{TokioExecutor, TokioIo};
use tokio::io::{AsyncBufReadExt, AsyncRead, AsyncWrite, BufReader};
use tokio::sync::Notify;
use tokio::time::timeout;

use crate::dispatch::dispatch;
use crate::write_progress::{WriteProgress, while_progressing};

/// Maximum number of open requests of a connection; clients queue further ones.
const REQUESTS_MAX: u32 = 8;
/// Maximum size of a request head, as for HTTP/1.1.
const HEAD_BYTES_MAX: u32 = 16 * 1024;
/// Unread bytes per request. The connection has room for the unread bytes of all requests, so that
/// a waiting request does not stop the others.
const WINDOW_BYTES: u32 = 64 * 1024;
/// Size of the frames of a response. A client must accept one within the stall timeout.
const FRAME_BYTES_MAX: usize = 16 * 1024;
/// Time without a new request after which a connection gets a GOAWAY. gRPC clients reconnect for
/// their next call.
const IDLE_TIMEOUT: Duration = Duration::from_secs(30);

/// Waits for the first bytes, and returns true if they start the preface of HTTP/2.
pub async fn detect<T: AsyncRead + Unpin>(io: &mut BufReader<T>) -> io::Result<bool> {
    Ok(io.fill_buf().await?.starts_with(b"PRI"))
}

/// Serves a connection until it ends, is idle, or `stop` resolves; open requests are completed.
/// `extend` adds the extensions of a request.
pub async fn serve<T>(
    io: T,
    router: Router,
    extend: impl Fn(&mut Request),
    stop: impl Future<Output = ()>,
) where
    T: AsyncRead + AsyncWrite + Unpin + Send + 'static,
{
    let requested = Notify::new();
    // Only bodies count: a client can make the connection answer pings forever.
    let progress = WriteProgress::default();
    let service = hyper::service::service_fn(|request: Request<Incoming>| {
        requested.notify_one();
        let mut request = request.map(Body::new);
        extend(&mut request);
        let progress = progress.clone();
        let response = dispatch(router.clone(), request);
        response.map_ok(|response| response.map(|body| counted(body, progress)))
    });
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

/// Returns a body that counts its bytes. hyper takes a frame at once, so large ones are split.
fn counted(body: Body, progress: WriteProgress) -> Body {
    // gRPC requires that a refusal ends with its headers.
    if body.is_end_stream() {
        return body;
    }
    let frames = BodyStream::new(body)
        .map_ok(|frame| stream::iter(split(frame)).map(Ok::<_, axum::Error>))
        .try_flatten()
        .inspect_ok(move |frame: &Frame<Bytes>| {
            progress.add(frame.data_ref().map_or(0, Bytes::len));
        });
    Body::new(StreamBody::new(frames))
}

fn split(frame: Frame<Bytes>) -> Vec<Frame<Bytes>> {
    match frame.into_data() {
        Ok(data) => {
            data.chunks(FRAME_BYTES_MAX).map(|chunk| Frame::data(data.slice_ref(chunk))).collect()
        }
        Err(trailers) => vec![trailers],
    }
}

#[cfg(test)]
mod tests {
    use std::future::pending;

    use tokio::io::{AsyncWriteExt, duplex};

    use super::*;
    use crate::write_progress::STALL_TIMEOUT;

    #[tokio::test(start_paused = true)]
    async fn a_slow_reader_gets_the_whole_response() {
        const SIZE: usize = 1024 * 1024;
        let router = Router::new().fallback(async || vec![0_u8; SIZE]);
        let (client, io) = duplex(1024);
        let _server = tokio::spawn(serve(io, router, |_| (), pending()));
        let (mut sender, connection) = h2::client::handshake(client).await.unwrap();
        let _client = tokio::spawn(connection);
        let request = axum::http::Request::get("http://test/").body(()).unwrap();
        let (response, _) = sender.send_request(request, true).unwrap();
        let mut body = response.await.unwrap().into_body();
        let mut read = 0;
        while let Some(data) = body.data().await {
            let len = data.unwrap().len();
            tokio::time::sleep(Duration::from_millis(len as u64)).await;
            body.flow_control().release_capacity(len).unwrap();
            read += len;
        }
        assert_eq!(read, SIZE);
    }

    #[tokio::test(start_paused = true)]
    async fn pings_do_not_keep_a_connection_open() {
        const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0";
        const PING: &[u8] = b"\0\0\x08\x06\0\0\0\0\0abcdefgh";
        let (mut client, io) = duplex(64 * 1024);
        client.write_all(PREFACE).await.unwrap();
        let pinging = async {
            while client.write_all(PING).await.is_ok() {
                tokio::time::sleep(IDLE_TIMEOUT / 2).await;
            }
        };
        let serving = serve(io, Router::new(), |_| (), pending());
        let both = async { tokio::join!(serving, pinging) };
        timeout(IDLE_TIMEOUT + 3 * STALL_TIMEOUT, both).await.unwrap();
    }

    #[tokio::test(start_paused = true)]
    async fn a_silent_client_is_disconnected() {
        for sent in ["PRI", "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"] {
            let (mut client, io) = duplex(1024);
            client.write_all(sent.as_bytes()).await.unwrap();
            let serving = serve(io, Router::new(), |_| (), pending());
            timeout(IDLE_TIMEOUT + 3 * STALL_TIMEOUT, serving).await.unwrap();
        }
    }
}
