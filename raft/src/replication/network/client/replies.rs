//! Responses on a stream of append requests.

use futures::Stream;
use hydrascale_peer_proto::raft::v1 as pb;
use tonic::Streaming;

use super::PeerNetwork;
use crate::log::starts::Progress;
use crate::replication::network::pool::{CallError, ConnectionClass};

pub(super) struct Replies {
    messages: Streaming<pb::AppendReply>,
    /// Start of the other replica that sends them.
    start: Progress,
}

impl Replies {
    /// Opens a stream that sends `requests`.
    pub(super) async fn open(
        network: &PeerNetwork,
        class: ConnectionClass,
        requests: impl Stream<Item = pb::AppendRequest> + Send + 'static,
    ) -> Result<Self, CallError> {
        let (pool, target) = (network.pool(), network.target);
        let opened = pool.client(target, class).append(pool.request(target, requests)).await;
        let response = opened.map_err(|status| pool.classify_error(target, &status))?;
        let start = pool.start_of(target, &response)?;
        Ok(Self { messages: response.into_inner(), start })
    }

    /// Returns `None` at the end of the stream.
    ///
    /// # Cancel safety
    /// No response is lost.
    pub(super) async fn next(
        &mut self,
        network: &PeerNetwork,
    ) -> Result<Option<pb::AppendReply>, CallError> {
        let (pool, target) = (network.pool(), network.target);
        let received = self.messages.message().await;
        let reply = received.map_err(|status| pool.classify_error(target, &status))?;
        // A later start of the replica may have been seen since the stream was opened.
        self.start.synced = reply.as_ref().map_or(0, |reply| reply.synced);
        pool.observe_start(target, self.start)?;
        Ok(reply)
    }
}
