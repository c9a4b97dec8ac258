//! The recording protocol of the official client.
//!
//! | Request | Version | Response |
//! |---|---|---|
//! | `HEAD /v2/record` | HTTP/2 | 200 if a session would be accepted |
//! | `POST /v2/record` | HTTP/2 | 200 at once; then `{"ack":BYTES}` again and again, or `{"error":TEXT}` last |
//! | `POST /record` | HTTP/1.1 | 100 at once; the final status after the session |

use std::convert::Infallible;
use std::net::SocketAddr;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::response::{IntoResponse as _, Response};
use futures::stream;
use hydrascale_net::http2;
use hyper::body::Incoming;
use hyper::ext::ReasonPhrase;
use hyper::server::conn;
use hyper::service::service_fn;
use hyper::{Method, Request, StatusCode, Version};
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use serde_json::json;
use socket2::{SockRef, TcpKeepalive};
use tokio::io::BufReader;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

use crate::failure::Failure;
use crate::recording::Sender;
use crate::server::Recorder;
use crate::session::{self, Progress};
use crate::spool::Origin;

/// Time for which a connection can stay open without a session.
const IDLE_TIMEOUT: Duration = Duration::from_secs(15);
/// Time for the last response of a connection.
pub(crate) const CLOSE_TIMEOUT: Duration = Duration::from_secs(2);
/// A sender counts as dead after this silence and three more periods without an answer. By then a
/// living one has given up, because it has had no acknowledgement for 30 s.
const PROBE_INTERVAL: Duration = Duration::from_secs(15);
const PROBES: u32 = 3;
/// While the disk holds a session up, its last acknowledgement is repeated at this interval, for a
/// limited time. A busy disk thus closes no session, and a dead one does after two minutes.
const REPEAT_INTERVAL: Duration = Duration::from_secs(10);
const STALL_MAX: Duration = Duration::from_secs(90);
/// Unread bytes of a connection. This allows 2.5 MB/s at a round-trip time of 100 ms.
const WINDOW_BYTES: u32 = 256 << 10;
/// Maximum size of a request head, and of the buffer of HTTP/1.1.
const HEAD_BYTES_MAX: u32 = 32 << 10;
/// Maximum number of open requests of a connection. The official client needs one.
const REQUESTS_MAX: u32 = 8;
/// Size of the buffer in which the version is detected. Larger reads bypass it.
const BUFFER_BYTES: usize = 64;
/// Senders that are not identified share the connections of this ID, which no node has.
const UNIDENTIFIED: u64 = 0;

/// Serves the connections of a listener. They stay open when this future is dropped.
pub(crate) async fn accept(recorder: Arc<Recorder>, listener: TcpListener) {
    loop {
        let (tcp, remote) = hydrascale_sidecar::accept(&listener).await;
        let Ok(turn) = Arc::clone(&recorder.lookups).acquire_owned().await else { return };
        let shared = Arc::clone(&recorder);
        recorder.connection_tasks.spawn(async move {
            let sender = identify(&shared, remote).await;
            drop(turn);
            match shared.connections.take(sender.map_or(UNIDENTIFIED, |sender| sender.node)) {
                Ok(_slot) => {
                    let sessions = watch::Sender::new(());
                    Connection { recorder: shared, remote, sender, sessions }.serve(tcp).await;
                }
                Err(reason) => shared.refused(remote.ip(), reason),
            }
        });
    }
}

async fn identify(recorder: &Recorder, remote: SocketAddr) -> Result<Sender, Failure> {
    let found = recorder.tailscaled.identify(remote).await.map_err(|_| Failure::Tailscaled)?;
    let node = found.ok_or(Failure::UnknownSender)?;
    // Without a TUN device, every connection comes from the loopback address.
    let seen = remote.ip().to_canonical();
    let address = match node.addresses.first() {
        Some(own) if !node.addresses.contains(&seen) => *own,
        Some(_) | None => seen,
    };
    let origin = Origin::of(&recorder.tailscaled).await.map_err(|_| Failure::Tailscaled)?;
    Ok(Sender { node: node.id, address, origin })
}

#[derive(Clone)]
struct Connection {
    recorder: Arc<Recorder>,
    remote: SocketAddr,
    sender: Result<Sender, Failure>,
    /// Each open session has a receiver.
    sessions: watch::Sender<()>,
}

impl Connection {
    async fn serve(self, tcp: TcpStream) {
        let probes = TcpKeepalive::new()
            .with_time(PROBE_INTERVAL)
            .with_interval(PROBE_INTERVAL)
            .with_retries(PROBES);
        // This fails only for a closed connection, which the first read finds too.
        let _ = SockRef::from(&tcp).set_tcp_keepalive(&probes);
        let mut io = BufReader::with_capacity(BUFFER_BYTES, tcp);
        let Ok(Ok(is_http2)) = timeout(IDLE_TIMEOUT, http2::detect(&mut io)).await else { return };
        let io = TokioIo::new(io);
        let service = service_fn(|request| {
            let connection = self.clone();
            async move { Ok::<_, Infallible>(connection.respond(request).await) }
        });
        if is_http2 {
            let serving = conn::http2::Builder::new(TokioExecutor::new())
                .timer(TokioTimer::new())
                .keep_alive_interval(PROBE_INTERVAL)
                .keep_alive_timeout(PROBE_INTERVAL * PROBES)
                .max_concurrent_streams(REQUESTS_MAX)
                .max_header_list_size(HEAD_BYTES_MAX)
                .initial_stream_window_size(WINDOW_BYTES)
                .initial_connection_window_size(WINDOW_BYTES)
                .serve_connection(io, service);
            self.drive(serving, |serving| serving.graceful_shutdown()).await;
        } else {
            let serving = conn::http1::Builder::new()
                .keep_alive(false)
                .header_read_timeout(None)
                .max_buf_size(HEAD_BYTES_MAX as usize)
                .serve_connection(io, service);
            self.drive(serving, |serving| serving.graceful_shutdown()).await;
        }
    }

    /// Serves until the sender closes the connection, it is idle, or the recorder exits.
    async fn drive<F: Future>(&self, serving: F, shut_down: impl FnOnce(Pin<&mut F>)) {
        let mut serving = pin!(serving);
        let idle = async {
            loop {
                self.sessions.closed().await;
                sleep(IDLE_TIMEOUT).await;
                if self.sessions.is_closed() {
                    break;
                }
            }
        };
        tokio::select! {
            _ = &mut serving => return,
            () = idle => {}
            () = self.recorder.interrupt.cancelled() => {}
        }
        shut_down(serving.as_mut());
        let _ = timeout(CLOSE_TIMEOUT, serving).await;
    }

    async fn respond(self, request: Request<Incoming>) -> Response {
        let is_http2 = request.version() == Version::HTTP_2;
        let response = match (request.method(), request.uri().path()) {
            // After a refusal the client tries HTTP/1.1, whose status line has room for the reason.
            (&Method::HEAD, "/v2/record") if is_http2 => self.probe(),
            (&Method::POST, "/v2/record") if is_http2 => self.record_with_acks(request).await,
            (&Method::POST, "/record") => self.record(request).await,
            _ => Ok(StatusCode::NOT_FOUND.into_response()),
        };
        response.unwrap_or_else(refusal)
    }

    fn probe(&self) -> Result<Response, Failure> {
        let node = self.sender?.node;
        drop(self.recorder.sessions.take(node)?);
        self.recorder.spool.space.lock().admit(node)?;
        Ok(StatusCode::OK.into_response())
    }

    async fn record(self, request: Request<Incoming>) -> Result<Response, Failure> {
        let mut progress = self.start(request)?;
        let has_ended = |now: &Progress| matches!(now, Progress::Complete(_) | Progress::Failed(_));
        wait_for(&mut progress, has_ended).await?;
        Ok(StatusCode::OK.into_response())
    }

    async fn record_with_acks(self, request: Request<Incoming>) -> Result<Response, Failure> {
        let mut progress = self.start(request)?;
        wait_for(&mut progress, |now| *now != Progress::Starting).await?;
        progress.mark_changed();
        let frames = stream::unfold(Frames { progress, changed_at: Instant::now() }, Frames::next);
        Ok(Body::from_stream(frames).into_response())
    }

    fn start(self, request: Request<Incoming>) -> Result<watch::Receiver<Progress>, Failure> {
        let sender =
            self.sender.inspect_err(|reason| self.recorder.refused(self.remote.ip(), *reason))?;
        let (progress, receiver) = watch::channel(Progress::Starting);
        let open = self.sessions.subscribe();
        let body = Body::new(request.into_body());
        let recorder = Arc::clone(&self.recorder);
        self.recorder.session_tasks.spawn(async move {
            let ended = session::record(&recorder, sender, body, &progress).await;
            progress.send_replace(ended.map_or_else(Progress::Failed, Progress::Complete));
            drop(open);
        });
        Ok(receiver)
    }
}

/// Body of a response of version 2. A sender that reads slowly misses acknowledgements, but never
/// the last frame.
struct Frames {
    progress: watch::Receiver<Progress>,
    changed_at: Instant,
}

impl Frames {
    async fn next(mut self) -> Option<(Result<String, Infallible>, Self)> {
        let may_repeat = self.changed_at.elapsed() < STALL_MAX;
        tokio::select! {
            changed = self.progress.changed() => {
                changed.ok()?;
                self.changed_at = Instant::now();
            }
            () = sleep(REPEAT_INTERVAL), if may_repeat => {}
        }
        let progress = *self.progress.borrow_and_update();
        let frame = match progress {
            Progress::Starting => json!({"ack": 0}),
            Progress::Stored(bytes) | Progress::Complete(bytes) => json!({"ack": bytes}),
            Progress::Failed(reason) => json!({"error": reason.to_string()}),
        };
        Some((Ok(format!("{frame}\n")), self))
    }
}

async fn wait_for(
    progress: &mut watch::Receiver<Progress>,
    condition: impl FnMut(&Progress) -> bool,
) -> Result<(), Failure> {
    match *progress.wait_for(condition).await.map_err(|_| Failure::Stopping)? {
        Progress::Failed(reason) => Err(reason),
        Progress::Starting | Progress::Stored(_) | Progress::Complete(_) => Ok(()),
    }
}

/// The official client reports only the status line, so that has the reason too.
fn refusal(reason: Failure) -> Response {
    let mut response = (reason.status(), format!("{reason}\n")).into_response();
    if let Ok(phrase) = ReasonPhrase::try_from(reason.to_string()) {
        response.extensions_mut().insert(phrase);
    }
    response
}
