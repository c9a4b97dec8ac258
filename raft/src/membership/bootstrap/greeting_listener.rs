//! Answers greetings before there is a cluster, on the listener that the replica uses afterwards.

use std::convert::Infallible;
use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use hydrascale_connections::{ConnectionLimiter, Limits};
use hydrascale_peer_proto::raft::v1 as pb;
use hydrascale_peer_proto::raft::v1::greeting_answer::State;
use hydrascale_rpc::join_server::{Join, JoinServer};
use hyper::body::Incoming;
use hyper::server::conn::http2;
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use parking_lot::Mutex;
use rustls::ServerConfig;
use tokio::net::{TcpListener, TcpStream};
use tokio::time::{sleep, timeout};
use tokio_rustls::TlsAcceptor;
use tonic::codegen::{Service, http};
use tonic::{Request, Response, Status};

use super::decide::ClaimState;
use super::greeting::{GreetingError, open_greeting, random, seal_answer};
use crate::SealingKeys;
use crate::replication::network::JOIN_BYTES_MAX;

/// Limits on connections: each other replica opens one at a time.
const LIMITS: Limits = Limits { connections: 64, anonymous: 64 };
/// Flow-control window of a connection, in bytes: greetings are short.
const WINDOW: u32 = 64 << 10;
/// Timeout of handshake, greeting and answer together.
const CONNECTION_LIFETIME: Duration = Duration::from_secs(5);
/// Interval between warnings about greetings that cannot be opened: any host can send them.
const WARNING_INTERVAL: Duration = Duration::from_secs(10);
/// Pause after a failed `accept`, which fails repeatedly when file descriptors run out.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// State of a replica without a cluster, from which it answers greetings.
#[derive(Clone)]
pub(super) struct GreetingService {
    pub(super) own: pb::UnjoinedReplica,
    pub(super) secret: Arc<SealingKeys>,
    pub(super) claim_state: Arc<Mutex<ClaimState>>,
    pub(super) warned_at: Arc<Mutex<Option<Instant>>>,
}

impl GreetingService {
    fn refuse(&self, error: GreetingError) -> Status {
        let mut warned_at = self.warned_at.lock();
        if warned_at.is_none_or(|at| at.elapsed() >= WARNING_INTERVAL) {
            *warned_at = Some(Instant::now());
            tracing::warn!(%error, "greeting rejected");
        }
        Status::permission_denied(error.to_string())
    }

    fn state(&self, greeting: &pb::Greeting) -> State {
        let now = Instant::now();
        let mut claim_state = self.claim_state.lock();
        let claimant = greeting.from.as_ref().filter(|_| !greeting.claim.is_empty());
        let yields = claimant.is_some_and(|claimant| {
            claim_state.accept_claim(&self.own, claimant, &greeting.claim, random(), now)
        });
        if claim_state.is_settled() {
            return State::Unavailable(format!("{} is joining a cluster", self.own.name));
        }
        State::Waiting(pb::WaitingReplica {
            who: Some(self.own.clone()),
            yields,
            challenge: claim_state.challenge(),
        })
    }
}

/// Serves until the future is dropped.
pub(super) async fn serve(
    listener: &TcpListener,
    tls: Arc<ServerConfig>,
    greetings: GreetingService,
) -> Infallible {
    let acceptor = TlsAcceptor::from(tls);
    let mut connections = FuturesUnordered::new();
    let limiter = ConnectionLimiter::new("peer", LIMITS);
    loop {
        tokio::select! {
            accepted = listener.accept() => match accepted {
                Ok((stream, remote)) => {
                    let Ok(permit) = limiter.admit(remote.ip().into()) else { continue };
                    let serving = serve_connection(acceptor.clone(), stream, greetings.clone());
                    let serving = Box::pin(timeout(CONNECTION_LIFETIME, serving));
                    connections.push(async move { permit.run(serving).await });
                }
                Err(error) => {
                    tracing::warn!(%error, "peer listener failed to accept a connection");
                    sleep(ACCEPT_PAUSE).await;
                }
            },
            Some(ended) = connections.next() => {
                if let Some(Ok(Err(error))) = ended {
                    tracing::debug!(%error, "greeting connection failed");
                }
            }
        }
    }
}

async fn serve_connection(
    acceptor: TlsAcceptor,
    stream: TcpStream,
    greetings: GreetingService,
) -> io::Result<()> {
    let stream = acceptor.accept(stream).await?;
    let join = JoinServer::new(greetings).max_decoding_message_size(JOIN_BYTES_MAX);
    let service = service_fn(move |request: http::Request<Incoming>| {
        let mut join = join.clone();
        async move { join.call(request).await }
    });
    http2::Builder::new(TokioExecutor::new())
        .timer(TokioTimer::new())
        .max_concurrent_streams(1)
        .initial_connection_window_size(WINDOW)
        .serve_connection(TokioIo::new(stream), service)
        .await
        .map_err(io::Error::other)
}

#[tonic::async_trait]
impl Join for GreetingService {
    async fn join(
        &self,
        _request: Request<pb::JoinRequest>,
    ) -> Result<Response<pb::JoinReply>, Status> {
        Err(Status::unavailable("this replica has no cluster yet"))
    }

    async fn rejoin(
        &self,
        _request: Request<pb::RejoinRequest>,
    ) -> Result<Response<pb::RejoinReply>, Status> {
        Err(Status::unavailable("this replica has no cluster yet"))
    }

    async fn rejoin_with_secret(
        &self,
        _request: Request<pb::SealedMessage>,
    ) -> Result<Response<pb::SealedMessage>, Status> {
        Err(Status::unavailable("this replica has no cluster yet"))
    }

    async fn setup(
        &self,
        _request: Request<pb::SealedSetupRequest>,
    ) -> Result<Response<pb::SealedMessage>, Status> {
        Err(Status::unavailable("this replica has no cluster yet"))
    }

    async fn introduce(
        &self,
        _request: Request<pb::IntroductionMessage>,
    ) -> Result<Response<pb::IntroductionMessage>, Status> {
        Err(Status::unavailable("this replica has no cluster yet"))
    }

    async fn greet(
        &self,
        request: Request<pb::SealedMessage>,
    ) -> Result<Response<pb::SealedMessage>, Status> {
        let greeting = open_greeting(&self.secret, &request.into_inner())
            .map_err(|error| self.refuse(error))?;
        let answer = seal_answer(&self.secret, &greeting, self.state(&greeting))
            .map_err(|error| self.refuse(error))?;
        Ok(Response::new(answer))
    }
}
