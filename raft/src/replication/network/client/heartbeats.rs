//! Heartbeats to another replica. They share an append stream on the control connection, because
//! the headers and tasks of a call cost more than the heartbeat.

use std::time::{Duration, Instant};

use futures::stream;
use hydrascale_peer_proto::raft::v1 as pb;
use openraft::RPCTypes;
use openraft::errors::RPCError;
use openraft::raft::{AppendEntriesRequest, AppendResult};
use tokio::sync::mpsc;

use super::replies::Replies;
use super::{C, PeerNetwork, malformed};
use crate::replication::network::message::{append_reply_from_proto, append_to_proto};
use crate::replication::network::pool::{CallError, ConnectionClass};
use crate::timing::{is_within, now};

/// Age at which a stream is replaced. The receiver's guard checks only its start, and it would keep
/// a connection with an old certificate open.
const LIFETIME: Duration = Duration::from_secs(4);

/// Stream on which every heartbeat has been accepted.
pub(super) struct Heartbeats {
    requests: mpsc::Sender<pb::AppendRequest>,
    replies: Replies,
    opened_at: Instant,
}

impl PeerNetwork {
    /// Sends a heartbeat. It outlasts openraft's timeout, as [`Self::ask`] does.
    pub(super) async fn heartbeat(
        &mut self,
        request: &AppendEntriesRequest<C>,
    ) -> Result<AppendResult<C>, RPCError<C>> {
        let timeout = self.factory.timing.patience();
        // Taken out, so that a late response is never mistaken for that of the next heartbeat.
        let open = self.heartbeats.take().filter(|open| is_within(Some(open.opened_at), LIFETIME));
        let exchange = Box::pin(self.exchange(open, append_to_proto(request)));
        let (open, reply) = tokio::time::timeout(timeout, exchange)
            .await
            .unwrap_or(Err(CallError::TimedOut { timeout }))
            .map_err(|error| self.rpc_error(&error, RPCTypes::AppendEntries))?;
        let result = append_reply_from_proto(reply).map_err(|error| malformed(&error))?;
        // The receiver ends the stream at a heartbeat that it rejects.
        self.heartbeats = result.is_ok().then_some(open);
        Ok(result)
    }

    async fn exchange(
        &self,
        open: Option<Heartbeats>,
        request: pb::AppendRequest,
    ) -> Result<(Heartbeats, pb::AppendReply), CallError> {
        let mut open = match open.filter(|open| open.requests.try_send(request.clone()).is_ok()) {
            Some(open) => open,
            None => self.open_heartbeats(request).await?,
        };
        let ended = || CallError::Failed { reason: "the stream of heartbeats ended".to_owned() };
        let reply = open.replies.next(self).await?.ok_or_else(ended)?;
        Ok((open, reply))
    }

    async fn open_heartbeats(&self, first: pb::AppendRequest) -> Result<Heartbeats, CallError> {
        let (requests, mut queued) = mpsc::channel(1);
        let mut first = Some(first);
        let outbound = stream::poll_fn(move |context| match first.take() {
            Some(first) => Some(first).into(),
            None => queued.poll_recv(context),
        });
        let replies = Replies::open(self, ConnectionClass::Control, outbound).await?;
        Ok(Heartbeats { requests, replies, opened_at: now() })
    }
}

#[cfg(test)]
mod tests {
    use std::future::ready;
    use std::sync::Arc;
    use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

    use bytes::Bytes;
    use futures::future::BoxFuture;
    use futures::{FutureExt as _, TryStreamExt as _};
    use http_body_util::{BodyExt as _, StreamBody};
    use hyper::body::Frame;
    use prost::Message as _;
    use tonic::body::Body;
    use tonic::codegen::http::{Request, Response};
    use tower::service_fn;

    use super::*;
    use crate::replication::network::Transport;
    use crate::replication::network::envelope::PROGRESS;
    use crate::replication::network::message::append_reply_to_proto;
    use crate::replication::network::pool::PeerChannel;
    use crate::testing::append_request;

    /// A replica that accepts every heartbeat unless it is silent.
    #[derive(Clone, Default)]
    struct Follower {
        streams: Arc<AtomicUsize>,
        is_silent: Arc<AtomicBool>,
    }

    impl Follower {
        fn serve(&self, request: Request<Body>) -> Response<Body> {
            self.streams.fetch_add(1, Ordering::Relaxed);
            let reply = append_reply_to_proto(&Ok(None)).encode_to_vec();
            let length = u32::try_from(reply.len()).unwrap().to_be_bytes();
            let message = Bytes::from([&[0][..], &length, &reply].concat());
            let is_silent = Arc::clone(&self.is_silent);
            let heartbeats = request.into_body().into_data_stream();
            let replies = heartbeats
                .try_filter(move |_| ready(!is_silent.load(Ordering::Relaxed)))
                .map_ok(move |_| Frame::data(message.clone()));
            let response = Response::builder().header(PROGRESS, "1.1.0");
            response.body(Body::new(StreamBody::new(replies))).unwrap()
        }
    }

    impl Transport for Follower {
        fn open(&self, _: u64, _: ConnectionClass) -> PeerChannel {
            let follower = self.clone();
            PeerChannel::new(service_fn(move |request| ready(Ok(follower.serve(request)))))
        }

        fn is_refused(&self, _: u64) -> BoxFuture<'_, bool> {
            ready(false).boxed()
        }
    }

    #[tokio::test(start_paused = true)]
    async fn heartbeats_share_a_stream_until_it_is_old_or_one_gets_no_response() {
        let follower = Follower::default();
        let mut network = PeerNetwork::over(follower.clone());
        let mut send = async || {
            let is_accepted = network.heartbeat(&append_request(5, 9, 0)).await.is_ok();
            (is_accepted, follower.streams.load(Ordering::Relaxed))
        };
        assert_eq!([send().await, send().await], [(true, 1); 2]);
        tokio::time::advance(LIFETIME * 2).await;
        assert_eq!([send().await, send().await], [(true, 2); 2]);
        follower.is_silent.store(true, Ordering::Relaxed);
        assert_eq!(send().await, (false, 2));
        follower.is_silent.store(false, Ordering::Relaxed);
        assert_eq!(send().await, (true, 3));
    }
}
