//! Append streams to another replica: entries in order on the log connection, many in flight at
//! once.

use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::{Stream, StreamExt, stream};
use hydrascale_peer_proto::raft::v1 as pb;
use openraft::RPCTypes;
use openraft::base::BoxStream;
use openraft::errors::RPCError;
use openraft::raft::{AppendEntriesRequest, AppendResult};
use parking_lot::Mutex;

use super::replies::Replies;
use super::{C, PeerNetwork, commits, malformed};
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
        let timeout = self.factory.timing.stall();
        let pending = Arc::new(Mutex::new(PendingRequests::default()));
        let sent = Arc::clone(&pending);
        let rest = commits::merged(input, self.pool().awaited_by(self.target));
        let outbound = stream::iter([first]).chain(rest).map(move |request| {
            sent.lock().sent();
            append_to_proto(&request)
        });
        let opening = Replies::open(self, ConnectionClass::Log, outbound);
        let replies = tokio::time::timeout(timeout, opening)
            .await
            .unwrap_or(Err(CallError::TimedOut { timeout }))
            .map_err(|error| self.rpc_error(&error, RPCTypes::AppendEntries))?;
        let answers = AppendResponses { network: self, replies, pending, timeout, ended: false };
        Ok(Box::pin(stream::unfold(answers, AppendResponses::next)))
    }
}

/// Requests of an append stream that have no response yet.
#[derive(Default)]
struct PendingRequests {
    count: usize,
    /// Start of the wait for the next response.
    since: Option<Instant>,
}

impl PendingRequests {
    fn sent(&mut self) {
        self.count += 1;
        self.since.get_or_insert_with(now);
    }

    fn answered(&mut self) {
        self.count = self.count.saturating_sub(1);
        self.since = (self.count > 0).then(now);
    }

    /// Returns the time for which requests have waited without a response or other progress.
    fn stalled_for(&self, advanced_at: Option<Instant>) -> Duration {
        let since = self.since.map(|since| advanced_at.map_or(since, |at| at.max(since)));
        since.map_or(Duration::ZERO, |at| now().saturating_duration_since(at))
    }
}

/// Responses of an append stream. A stream without open requests may be idle for any time; one with
/// open requests must advance within `timeout`.
struct AppendResponses<'s> {
    network: &'s mut PeerNetwork,
    replies: Replies,
    pending: Arc<Mutex<PendingRequests>>,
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
        self.pending.lock().answered();
        self.ended = !matches!(answer, Ok(Ok(_)));
        Some((answer, self))
    }

    fn stalled_for(&self) -> Duration {
        let window = self.network.pool().log_window(self.network.target);
        self.pending.lock().stalled_for(window.advanced_at)
    }

    async fn receive(&mut self) -> Result<Option<pb::AppendReply>, CallError> {
        loop {
            let rest = self.timeout.saturating_sub(self.stalled_for());
            match tokio::time::timeout(rest, self.replies.next(self.network)).await {
                Ok(reply) => return reply,
                Err(_) if self.stalled_for() >= self.timeout => {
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
    use crate::replication::network::pool::PeerChannel;
    use crate::replication::network::{ChannelError, Transport};
    use crate::testing::append_request;

    /// A replica that refuses connections.
    #[derive(Clone, Default)]
    struct Other {
        calls: Arc<AtomicUsize>,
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
        let mut network = PeerNetwork::over(other.clone());
        assert!(network.pipeline(stream::pending()).now_or_never().is_none());
        assert_eq!(other.calls.load(Ordering::Relaxed), 0);
        for attempt in 1..4 {
            let input = stream::iter([append_request(5, 9, 2)]).chain(stream::pending());
            assert!(network.pipeline(input).await.is_err());
            assert_eq!(other.calls.load(Ordering::Relaxed), attempt);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn requests_stall_only_while_neither_responses_nor_receipts_arrive() {
        let minute = Duration::from_secs(60);
        let mut pending = PendingRequests::default();
        pending.sent();
        tokio::time::advance(minute).await;
        pending.sent();
        assert_eq!(pending.stalled_for(None), minute);
        let receipt = Some(now());
        assert_eq!(pending.stalled_for(receipt), Duration::ZERO);
        for expected in [minute, Duration::ZERO] {
            pending.answered();
            tokio::time::advance(minute).await;
            assert_eq!(pending.stalled_for(receipt), expected);
        }
    }
}
