//! Append streams to another replica: entries in order on the log connection, many in flight at
//! once.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::{Stream, StreamExt, stream};
use hydrascale_proto::raft::v1 as pb;
use openraft::RPCTypes;
use openraft::base::BoxStream;
use openraft::errors::RPCError;
use openraft::raft::{AppendEntriesRequest, AppendResult};
use parking_lot::Mutex;
use prost::Message as _;
use tonic::Streaming;

use super::{C, PeerNetwork, malformed};
use crate::log::starts::Progress;
use crate::replication::network::message::{append_reply_from_proto, append_to_proto};
use crate::replication::network::pool::{CallError, ConnectionClass};
use crate::timing::now;

impl PeerNetwork {
    /// Opens a stream once there is a first request.
    pub(super) async fn pipeline<'s, S>(
        &'s mut self,
        mut input: S,
    ) -> Result<BoxStream<'s, Result<AppendResult<C>, RPCError<C>>>, RPCError<C>>
    where
        S: Stream<Item = AppendEntriesRequest<C>> + Send + Unpin + 'static,
    {
        // An unreachable replica is not dialled while there is nothing to send.
        let Some(first) = input.next().await else {
            return Ok(Box::pin(stream::empty()));
        };
        let timing = self.factory.timing;
        let timeout = timing.append_answer();
        let pending = Arc::new(PendingRequests::default());
        let sent = Arc::clone(&pending);
        let outbound = stream::iter([first]).chain(input).map(move |request| {
            let message = append_to_proto(&request);
            sent.sent(timing.transfer_time(message.encoded_len()));
            message
        });
        let request = self.pool().request(self.target, outbound);
        let mut client = self.pool().client(self.target, ConnectionClass::Log);
        let opened = tokio::time::timeout(timeout, client.append(request)).await;
        let response = match opened {
            Ok(Ok(response)) => response,
            Ok(Err(status)) => {
                let error = self.pool().classify_error(self.target, &status);
                return Err(self.rpc_error(&error, RPCTypes::AppendEntries));
            }
            Err(_) => {
                let error = CallError::TimedOut { timeout };
                return Err(self.rpc_error(&error, RPCTypes::AppendEntries));
            }
        };
        let start = self
            .pool()
            .start_of(self.target, &response)
            .map_err(|error| self.rpc_error(&error, RPCTypes::AppendEntries))?;
        let answers = AppendResponses {
            network: self,
            replies: response.into_inner(),
            start,
            pending,
            timeout,
            ended: false,
        };
        Ok(Box::pin(stream::unfold(answers, AppendResponses::next)))
    }
}

/// Times at which the timeouts start, for the requests of an append stream that have no response
/// yet.
#[derive(Default)]
struct PendingRequests(Mutex<VecDeque<Instant>>);

impl PendingRequests {
    /// Adds a request. It is transferred after the earlier ones.
    fn sent(&self, transfer: Duration) {
        let mut pending = self.0.lock();
        let start = pending.back().map_or_else(now, |last| now().max(*last));
        pending.push_back(start.checked_add(transfer).unwrap_or(start));
    }

    fn answered(&self) {
        self.0.lock().pop_front();
    }

    /// Returns the waiting time of the oldest request.
    fn longest(&self) -> Duration {
        self.0.lock().front().map_or(Duration::ZERO, |sent| now().saturating_duration_since(*sent))
    }
}

/// Responses of an append stream. A stream without open requests may be idle for any time; an open
/// request must get a response within `timeout`.
struct AppendResponses<'s> {
    network: &'s mut PeerNetwork,
    replies: Streaming<pb::AppendReply>,
    /// Start of the other replica that sends the responses.
    start: Progress,
    pending: Arc<PendingRequests>,
    timeout: Duration,
    ended: bool,
}

impl AppendResponses<'_> {
    async fn next(mut self) -> Option<(Result<AppendResult<C>, RPCError<C>>, Self)> {
        if self.ended {
            return None;
        }
        let answer = match self.receive().await {
            Ok(Some(reply)) => append_reply_from_proto(reply).map_err(|error| malformed(&error)),
            Ok(None) => return None,
            Err(error) => Err(self.network.rpc_error(&error, RPCTypes::AppendEntries)),
        };
        self.pending.answered();
        self.ended = !matches!(answer, Ok(Ok(_)));
        Some((answer, self))
    }

    async fn receive(&mut self) -> Result<Option<pb::AppendReply>, CallError> {
        loop {
            let rest = self.timeout.saturating_sub(self.pending.longest());
            let pool = self.network.pool();
            match tokio::time::timeout(rest, self.replies.message()).await {
                // A later start of the replica may have been seen since the stream was opened.
                Ok(Ok(reply)) => {
                    self.start.synced = reply.as_ref().map_or(0, |reply| reply.synced);
                    pool.observe_start(self.network.target, self.start)?;
                    return Ok(reply);
                }
                Ok(Err(status)) => return Err(pool.classify_error(self.network.target, &status)),
                Err(_) if self.pending.longest() >= self.timeout => {
                    return Err(CallError::TimedOut { timeout: self.timeout });
                }
                Err(_) => {}
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::future::ready;
    use std::sync::atomic::{AtomicUsize, Ordering};

    use futures::FutureExt as _;
    use futures::future::BoxFuture;
    use tonic::body::Body;
    use tonic::codegen::http;
    use tower::service_fn;
    use tower::util::BoxCloneSyncService;

    use super::*;
    use crate::fatal_slot::FatalSlot;
    use crate::log::type_config::Member;
    use crate::replication::network::client::NetworkFactory;
    use crate::replication::network::pool::{ConnectionPool, PeerChannel};
    use crate::replication::network::{AddressBook, ChannelError, Incarnations, Transport};
    use crate::testing::append_request;
    use crate::timing::Timing;
    use crate::trust::tls::PeerName;

    /// A replica that refuses connections.
    #[derive(Clone, Default)]
    struct Other {
        calls: Arc<AtomicUsize>,
    }

    impl Other {
        fn network(&self) -> PeerNetwork {
            let pool = ConnectionPool::new(
                PeerName::new("cluster", 1),
                "one:7443".to_owned(),
                Arc::new(self.clone()),
                AddressBook::default(),
                Incarnations::new(1, Arc::default(), FatalSlot::new()),
                FatalSlot::new(),
                Arc::default(),
            );
            let factory = NetworkFactory::new(pool, Timing::new(1), Arc::default(), Arc::default());
            factory.client(2, &Member::default(), true)
        }
    }

    impl Transport for Other {
        fn open(&self, _: u64, _: ConnectionClass) -> PeerChannel {
            let other = self.clone();
            BoxCloneSyncService::new(service_fn(move |_: http::Request<Body>| {
                other.calls.fetch_add(1, Ordering::Relaxed);
                ready(Err(ChannelError("connection refused".into())))
            }))
        }

        fn is_refused(&self, _: u64) -> BoxFuture<'_, bool> {
            ready(true).boxed()
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_replica_that_refuses_connections_is_dialled_once_per_request() {
        let other = Other::default();
        let mut network = other.network();
        assert!(network.pipeline(stream::pending()).now_or_never().is_none());
        assert_eq!(other.calls.load(Ordering::Relaxed), 0);
        for attempt in 1..4 {
            let input = stream::iter([append_request(5, 9, 2)]).chain(stream::pending());
            assert!(network.pipeline(input).await.is_err());
            assert_eq!(other.calls.load(Ordering::Relaxed), attempt);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_large_request_and_those_behind_it_get_time_for_the_transfer() {
        let timing = Timing::new(1);
        let timeout = timing.append_answer();
        let pending = PendingRequests::default();
        for bytes in [100, 4 << 20, 100] {
            pending.sent(timing.transfer_time(bytes));
        }
        tokio::time::advance(5 * timeout).await;
        for waited in [5 * timeout, timeout, timeout] {
            assert_eq!(pending.longest(), waited);
            pending.answered();
        }
    }
}
