//! HTTP server of the listeners for metrics and for the local socket. Both have few clients, so a
//! low connection limit is enough; the time limits stop idle or stuck clients from occupying all
//! connections. A response may take as long as the client keeps reading it: a backup of a large
//! cluster is downloaded here.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::extract::{ConnectInfo, Request};
use axum::serve::Listener;
use hydrascale_control::limits::{HEAD_BYTES_MAX, HEAD_TIMEOUT};
use hydrascale_net::dispatch::dispatch;
use hydrascale_net::http2;
use hydrascale_net::write_progress::{counting, while_progressing};
use hyper::server::conn::http1;
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::io::{AsyncRead, AsyncWrite, BufReader};
use tokio::sync::Semaphore;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use super::socket_authority;

/// Maximum number of open connections, enough for some scrapers or a script of commands. Further
/// ones wait to be accepted.
const CONNECTIONS_MAX: usize = 64;
/// Age at which a connection is closed, between two requests; the client can reconnect.
const CONNECTION_LIFETIME: Duration = Duration::from_secs(300);

/// Serves `router` on the connections of `listener`. Never returns; dropping the future closes the
/// connections.
pub(crate) async fn serve<L>(mut listener: L, router: Router)
where
    L: Listener,
    L::Addr: Clone + Sync + 'static,
{
    let slots = Arc::new(Semaphore::new(CONNECTIONS_MAX));
    let mut connections = JoinSet::new();
    loop {
        let Ok(slot) = Arc::clone(&slots).acquire_owned().await else {
            return;
        };
        // The listener retries after an error.
        let (io, remote) = listener.accept().await;
        while connections.try_join_next().is_some() {}
        let router = router.clone();
        connections.spawn(async move {
            let extend = |request: &mut Request| {
                request.extensions_mut().insert(ConnectInfo(remote.clone()));
            };
            serve_connection(io, router, extend).await;
            drop(slot);
        });
    }
}

async fn serve_connection<T>(io: T, router: Router, extend: impl Fn(&mut Request))
where
    T: AsyncRead + AsyncWrite + Unpin + Send + 'static,
{
    let mut io = BufReader::new(io);
    let Ok(Ok(is_http2)) = timeout(HEAD_TIMEOUT, http2::detect(&mut io)).await else {
        return;
    };
    if !is_http2 {
        serve_http1(io, router, extend).await;
    } else if let Ok(Ok(io)) = timeout(HEAD_TIMEOUT, socket_authority::replace(io)).await {
        http2::serve(io, router, extend, sleep(CONNECTION_LIFETIME)).await;
    }
}

async fn serve_http1<T>(io: T, router: Router, extend: impl Fn(&mut Request))
where
    T: AsyncRead + AsyncWrite + Unpin + Send + 'static,
{
    let service = hyper::service::service_fn(move |request: hyper::Request<_>| {
        let mut request: Request = request.map(axum::body::Body::new);
        extend(&mut request);
        dispatch(router.clone(), request)
    });
    let (io, progress) = counting(io);
    let serving = http1::Builder::new()
        .timer(TokioTimer::new())
        .header_read_timeout(HEAD_TIMEOUT)
        .max_header_size(HEAD_BYTES_MAX)
        .serve_connection(TokioIo::new(io), service)
        .with_upgrades();
    let mut serving = pin!(serving);
    let served = tokio::select! {
        served = serving.as_mut() => served,
        () = sleep(CONNECTION_LIFETIME) => {
            serving.as_mut().graceful_shutdown();
            let Some(served) = while_progressing(serving, &progress).await else {
                tracing::debug!("local connection timed out");
                return;
            };
            served
        }
    };
    if let Err(error) = served {
        tracing::debug!(%error, "local connection failed");
    }
}

#[cfg(test)]
mod tests {
    use std::io;

    use axum::routing::get;
    use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream, duplex};
    use tokio::sync::mpsc;
    use tokio::time::Instant;

    use super::*;
    use hydrascale_net::write_progress::STALL_TIMEOUT;

    const REQUEST: &[u8] = b"GET / HTTP/1.1\r\nhost: x\r\n\r\n";
    const PIPE_BYTES: usize = 1024;
    /// Length of the response, more than the pipe buffers.
    const ANSWER_BYTES: usize = 16 * PIPE_BYTES;

    /// Listener that returns the connections of the test.
    struct Dialled(mpsc::Receiver<DuplexStream>);

    impl Listener for Dialled {
        type Io = DuplexStream;
        type Addr = ();

        async fn accept(&mut self) -> (DuplexStream, ()) {
            match self.0.recv().await {
                Some(io) => (io, ()),
                None => std::future::pending().await,
            }
        }

        fn local_addr(&self) -> io::Result<()> {
            Ok(())
        }
    }

    struct Server {
        dial: mpsc::Sender<DuplexStream>,
        _tasks: JoinSet<()>,
    }

    impl Server {
        fn start() -> Self {
            let (dial, dialled) = mpsc::channel(2 * CONNECTIONS_MAX);
            let answer = "x".repeat(ANSWER_BYTES);
            let router = Router::new().route("/", get(async move || answer.clone()));
            let mut tasks = JoinSet::new();
            tasks.spawn(serve(Dialled(dialled), router));
            Self { dial, _tasks: tasks }
        }

        async fn connect(&self) -> DuplexStream {
            let (mine, theirs) = duplex(PIPE_BYTES);
            self.dial.send(theirs).await.unwrap();
            mine
        }
    }

    /// Reads until the server closes the connection. Returns the number of bytes and the elapsed
    /// time.
    async fn read_all(mut io: DuplexStream) -> (usize, Duration) {
        let start = Instant::now();
        let mut read = Vec::new();
        // A reset also closes the connection.
        let _ = io.read_to_end(&mut read).await;
        (read.len(), start.elapsed())
    }

    #[tokio::test(start_paused = true)]
    async fn an_idle_connection_is_closed_in_time() {
        let server = Server::start();
        let (_, silent) = read_all(server.connect().await).await;
        assert_eq!(silent, HEAD_TIMEOUT);
        let mut idle = server.connect().await;
        idle.write_all(REQUEST).await.unwrap();
        let (bytes, elapsed) = read_all(idle).await;
        assert!(bytes > ANSWER_BYTES);
        assert_eq!(elapsed, HEAD_TIMEOUT);
    }

    #[tokio::test(start_paused = true)]
    async fn a_long_backup_download_is_not_truncated() {
        let server = Server::start();
        let mut slow = server.connect().await;
        slow.write_all(REQUEST).await.unwrap();
        let start = Instant::now();
        let mut bytes = 0;
        loop {
            let read = slow.read(&mut [0; PIPE_BYTES / 2]).await.unwrap();
            if read == 0 {
                break;
            }
            bytes += read;
            sleep(STALL_TIMEOUT / 2).await;
        }
        assert!(start.elapsed() > CONNECTION_LIFETIME + STALL_TIMEOUT);
        assert!(bytes > ANSWER_BYTES, "{bytes}");
    }

    #[tokio::test(start_paused = true)]
    async fn a_peer_that_takes_no_answer_is_cut_off() {
        let server = Server::start();
        let mut stuck = server.connect().await;
        stuck.write_all(REQUEST).await.unwrap();
        sleep(CONNECTION_LIFETIME + STALL_TIMEOUT).await;
        tokio::task::yield_now().await;
        let (bytes, _) = read_all(stuck).await;
        assert!(bytes <= PIPE_BYTES, "{bytes}");
    }

    #[tokio::test(start_paused = true)]
    async fn connections_beyond_the_limit_wait_until_another_ends() {
        let server = Server::start();
        let mut held = Vec::new();
        for _ in 0..CONNECTIONS_MAX {
            held.push(server.connect().await);
        }
        let mut late = server.connect().await;
        late.write_all(REQUEST).await.unwrap();
        let waits = timeout(HEAD_TIMEOUT / 2, late.read_u8()).await;
        assert!(waits.is_err());
        held.pop();
        let answered = timeout(HEAD_TIMEOUT / 4, late.read_u8()).await;
        assert_eq!(answered.unwrap().unwrap(), b'H');
    }
}
