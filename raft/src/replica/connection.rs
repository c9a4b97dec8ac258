//! Serves calls on connections of other replicas and of joining replicas over HTTP/2, and routes
//! each call to the peer service or the join service. The transport and the identity of the peer
//! are established before.

use std::convert::Infallible;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use http_body_util::BodyExt as _;
use hydrascale_connections::Intercepted;
use hydrascale_rpc::join_server::JoinServer;
use hydrascale_rpc::peer_server::PeerServer;
use hyper::body::Incoming;
use hyper::rt::Executor;
use hyper::server::conn::http2;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tonic::body::Body;
use tonic::codegen::Service;
use tonic::codegen::http::{HeaderValue, Request, Response};

use super::service::PeerService;
use super::silence::Silence;
use crate::membership::invite::JoinService;
use crate::replication::core::{Core, IN_FLIGHT_MAX};
use crate::replication::network::envelope::{PROGRESS, SEEN};
use crate::replication::network::{
    ENTRY_PATHS, JOIN_BYTES_MAX, MESSAGE_BYTES_MAX, PeerInfo, Refusal,
};
use crate::timing::{Timing, now};

/// Concurrent calls of one connection: the full window of a replica and some control traffic.
const STREAMS_MAX: u32 = IN_FLIGHT_MAX as u32 + 128;

/// Concurrent calls of a connection without a certificate: a joining replica makes one.
const UNCERTIFIED_STREAMS_MAX: u32 = 4;

/// Calls after which such a connection is closed, so that the rate of connections limits them.
const UNCERTIFIED_CALLS_MAX: u32 = 16;

/// Window of a connection without a certificate, whose messages are short.
const UNCERTIFIED_WINDOW: u32 = 64 << 10;

/// Window for a log batch or a snapshot chunk in flight; votes and heartbeats have their own
/// connection.
const STREAM_WINDOW: u32 = 1 << 20;
const CONNECTION_WINDOW: u32 = 4 << 20;

/// Tokens that close connections.
#[derive(Clone, Debug)]
pub(crate) struct ConnectionTokens {
    /// Accepts nothing new; calls in progress may finish.
    pub(crate) drain: CancellationToken,
    /// Closes all connections.
    pub(crate) close: CancellationToken,
}

/// Serves accepted connections as tasks of the replica, which end with it.
#[derive(Clone)]
pub(crate) struct Connections {
    services: Services,
    timing: Timing,
    tasks: Tasks,
    drain: CancellationToken,
}

impl Connections {
    /// Creates a server of connections to `services` that runs in `tasks` until `ends` drains or
    /// closes it.
    pub(crate) fn new(
        services: Services,
        timing: Timing,
        tasks: &TaskTracker,
        ends: &ConnectionTokens,
    ) -> Self {
        Self {
            services,
            timing,
            tasks: Tasks { tasks: tasks.clone(), close: ends.close.clone() },
            drain: ends.drain.clone(),
        }
    }

    /// Runs `accepting`, which accepts connections, until no new ones are allowed.
    pub(crate) fn accept_with(&self, accepting: impl Future<Output = ()> + Send + 'static) {
        let drain = self.drain.clone();
        self.tasks.tasks.spawn(async move {
            drain.run_until_cancelled_owned(accepting).await;
        });
    }

    /// Runs a task of one connection until connections are closed.
    pub(crate) fn spawn(&self, task: impl Future<Output: Send> + Send + 'static) {
        self.tasks.execute(task);
    }

    /// Serves one connection of the peer `info` until it ends.
    pub(crate) async fn serve<S>(&self, stream: S, info: PeerInfo)
    where
        S: AsyncRead + AsyncWrite + Unpin,
    {
        let caller = info.name().map(|name| name.replica_id);
        caller.inspect(|id| self.services.core.inbound.opened(*id));
        self.serve_calls(stream, info, caller).await;
        caller.inspect(|id| self.services.core.inbound.closed(*id));
    }

    async fn serve_calls<S>(&self, stream: S, info: PeerInfo, caller: Option<u64>)
    where
        S: AsyncRead + AsyncWrite + Unpin,
    {
        let services = self.services.clone();
        let certified = caller.is_some();
        let calls = AtomicU32::new(0);
        let exhausted = Notify::new();
        let service = service_fn(|mut request: Request<Incoming>| {
            if !certified && calls.fetch_add(1, Ordering::Relaxed) >= UNCERTIFIED_CALLS_MAX {
                exhausted.notify_one();
            }
            request.extensions_mut().insert(info.clone());
            services.clone().call(request, caller)
        });
        let silence = Silence::default();
        let ping_interval = self.timing.reachable_within();
        let (streams, stream_window, connection_window) = if certified {
            (STREAMS_MAX, STREAM_WINDOW, CONNECTION_WINDOW)
        } else {
            (UNCERTIFIED_STREAMS_MAX, UNCERTIFIED_WINDOW, UNCERTIFIED_WINDOW)
        };
        let connection = http2::Builder::new(self.tasks.clone())
            .timer(TokioTimer::new())
            .initial_stream_window_size(stream_window)
            .initial_connection_window_size(connection_window)
            .max_concurrent_streams(streams)
            .keep_alive_interval((!certified).then_some(ping_interval))
            .keep_alive_timeout(ping_interval)
            .serve_connection(TokioIo::new(Intercepted::new(stream, &silence)), service);
        let mut connection = pin!(connection);
        let ended = tokio::select! {
            biased;
            () = exhausted.notified() => return self.services.core.counters.requests_refused.add_one(),
            ended = connection.as_mut() => ended,
            () = silence.wait(self.timing.idle_check()), if certified => {
                return tracing::debug!("silent peer connection closed");
            }
            () = self.drain.cancelled() => {
                connection.as_mut().graceful_shutdown();
                connection.await
            }
        };
        if let Err(error) = ended {
            tracing::debug!(%error, "peer connection failed");
        }
    }
}

/// Runs connections and their calls as tasks of the replica, which end with it.
#[derive(Clone)]
struct Tasks {
    tasks: TaskTracker,
    close: CancellationToken,
}

impl<F> Executor<F> for Tasks
where
    F: Future<Output: Send> + Send + 'static,
{
    fn execute(&self, task: F) {
        let close = self.close.clone();
        self.tasks.spawn(async move {
            close.run_until_cancelled_owned(task).await;
        });
    }
}

/// The two services of the peer listener.
#[derive(Clone)]
pub(crate) struct Services {
    peer: PeerServer<PeerService>,
    join: JoinServer<JoinService>,
    core: Arc<Core>,
}

impl Services {
    /// Creates the services.
    pub(crate) fn new(core: &Arc<Core>) -> Self {
        let peer = PeerService::new(Arc::clone(core));
        let join = JoinService::new(Arc::clone(core));
        Self {
            peer: PeerServer::new(peer)
                .max_decoding_message_size(MESSAGE_BYTES_MAX)
                .max_encoding_message_size(MESSAGE_BYTES_MAX),
            join: JoinServer::new(join).max_decoding_message_size(JOIN_BYTES_MAX),
            core: Arc::clone(core),
        }
    }

    /// Routes a call. A peer without a certificate reaches only the join service, whose messages
    /// are short: the peer service decodes messages of megabytes before it can check the sender.
    async fn call(
        mut self,
        request: Request<Incoming>,
        caller: Option<u64>,
    ) -> Result<Response<Body>, Infallible> {
        // The peer service answers unknown methods with UNIMPLEMENTED.
        if request.uri().path().starts_with(JOIN_PATH) {
            return self.join.call(request).await;
        }
        let Some(caller) = caller else {
            self.core.counters.requests_refused.add_one();
            return Ok(Refusal::NoCertificate.into_status().into_http());
        };
        if self.core.is_outsider(caller) {
            self.core.counters.requests_refused.add_one();
            return Ok(Refusal::UnknownSender.into_status().into_http());
        }
        let request = self.observed(request, caller);
        let mut response = self.peer.call(request).await?;
        let own = self.core.pool.incarnations().own();
        let seen = self.core.pool.incarnations().seen(caller);
        for (name, progress) in [(PROGRESS, Some(own)), (SEEN, seen)] {
            let value =
                progress.and_then(|progress| HeaderValue::try_from(progress.to_string()).ok());
            if let Some(value) = value {
                response.headers_mut().insert(name, value);
            }
        }
        Ok(response)
    }

    /// Reports the progress of a request with entries, which the service sees only when complete.
    fn observed(&self, request: Request<Incoming>, caller: u64) -> Request<Body> {
        if !ENTRY_PATHS.contains(&request.uri().path()) {
            return request.map(Body::new);
        }
        let core = Arc::clone(&self.core);
        let opened_at = now();
        request.map(|body| {
            Body::new(body.map_frame(move |frame| {
                if let Some(data) = frame.data_ref() {
                    core.note_arrival(caller, data.len(), opened_at);
                }
                frame
            }))
        })
    }
}

const JOIN_PATH: &str = "/hydrascale.raft.v1.Join/";
