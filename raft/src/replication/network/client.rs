//! Client of the RPCs that consensus sends to another replica.

mod append;
mod commits;
mod heartbeats;
mod replies;

use std::future::Future;
use std::sync::Arc;

use futures::Stream;
use hydrascale_rpc::peer_client::PeerClient;
use openraft::RPCTypes;
use openraft::base::{BoxFuture, BoxStream};
use openraft::errors::{
    NetworkError, RPCError, ReplicationClosed, StreamingError, Timeout, Unreachable,
};
use openraft::network::{RPCOption, RaftNetworkFactory, RaftNetworkV2, stream_append_sequential};
use openraft::raft::{
    AppendEntriesRequest, AppendResult, SnapshotResponse, TransferLeaderRequest,
    TransferLeaderResponse, VoteRequest, VoteResponse,
};
use tokio::sync::Notify;
use tonic::{Request, Response, Status};

use self::heartbeats::Heartbeats;
use super::message::{
    transfer_reply_from_proto, transfer_to_proto, vote_reply_from_proto, vote_request_to_proto,
};
use super::pool::{CallError, ConnectionClass, ConnectionPool, PeerChannel};
use super::{Refusal, snapshot};
use crate::counters::Counters;
use crate::log::codec::{CodecError, Vote, vote_from_proto};
use crate::log::snapshot::SnapshotFile;
use crate::log::type_config::{Member, TypeConfig};
use crate::timing::Timing;

type C = TypeConfig;

/// Creates the network clients that openraft requests.
#[derive(Clone)]
pub(crate) struct NetworkFactory {
    pool: ConnectionPool,
    timing: Timing,
    counters: Arc<Counters>,
    snapshot_failed: Arc<Notify>,
}

impl NetworkFactory {
    /// Creates a factory of clients on `pool`. It notifies `snapshot_failed` if the transfer of a
    /// snapshot fails although the other replica was reached.
    pub(crate) fn new(
        pool: ConnectionPool,
        timing: Timing,
        counters: Arc<Counters>,
        snapshot_failed: Arc<Notify>,
    ) -> Self {
        Self { pool, timing, counters, snapshot_failed }
    }

    fn client(&self, target: u64, member: &Member, pipelined: bool) -> PeerNetwork {
        self.pool.set_address(target, &member.addr);
        PeerNetwork { factory: self.clone(), target, pipelined, heartbeats: None }
    }
}

impl RaftNetworkFactory<C> for NetworkFactory {
    type Network = PeerNetwork;

    async fn new_client(&mut self, target: u64, node: &Member) -> PeerNetwork {
        self.client(target, node, true)
    }

    async fn new_heartbeat_client(&mut self, target: u64, node: &Member) -> PeerNetwork {
        self.client(target, node, false)
    }
}

/// Network client for one replica. Each kind of message uses its own connection.
pub(crate) struct PeerNetwork {
    factory: NetworkFactory,
    target: u64,
    pipelined: bool,
    heartbeats: Option<Heartbeats>,
}

impl RaftNetworkV2<C> for PeerNetwork {
    type SnapshotData = SnapshotFile;

    /// Sends a heartbeat on the control connection.
    async fn append_entries(
        &mut self,
        rpc: AppendEntriesRequest<C>,
        _: RPCOption,
    ) -> Result<AppendResult<C>, RPCError<C>> {
        self.heartbeat(&rpc).await
    }

    fn stream_append<'s, S>(
        &'s mut self,
        input: S,
        option: RPCOption,
    ) -> BoxFuture<'s, Result<BoxStream<'s, Result<AppendResult<C>, RPCError<C>>>, RPCError<C>>>
    where
        S: Stream<Item = AppendEntriesRequest<C>> + Send + Unpin + 'static,
    {
        if self.pipelined {
            Box::pin(self.pipeline(input))
        } else {
            stream_append_sequential(self, input, option)
        }
    }

    async fn vote(
        &mut self,
        rpc: VoteRequest<C>,
        _: RPCOption,
    ) -> Result<VoteResponse<C>, RPCError<C>> {
        let message = vote_request_to_proto(&rpc);
        let reply = self
            .ask(RPCTypes::Vote, message, |mut client, request| async move {
                client.vote(request).await
            })
            .await?;
        vote_reply_from_proto(reply).map_err(|error| malformed(&error))
    }

    async fn pre_vote(
        &mut self,
        rpc: VoteRequest<C>,
        _: RPCOption,
    ) -> Result<VoteResponse<C>, RPCError<C>> {
        let message = vote_request_to_proto(&rpc);
        let reply = self
            .ask(RPCTypes::Vote, message, |mut client, request| async move {
                client.pre_vote(request).await
            })
            .await?;
        vote_reply_from_proto(reply).map_err(|error| malformed(&error))
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: openraft::alias::SnapshotOf<C, SnapshotFile>,
        cancel: impl Future<Output = ReplicationClosed> + Send + 'static,
        option: RPCOption,
    ) -> Result<SnapshotResponse<C>, StreamingError<C>> {
        let file = &snapshot.snapshot;
        let timeout = option.soft_ttl();
        let sending = snapshot::send(self.pool(), self.target, vote, file, timeout);
        let sent = tokio::select! {
            biased;
            closed = cancel => return Err(closed.into()),
            sent = sending => sent,
        };
        if matches!(sent, Err(CallError::Failed { .. } | CallError::Refused { .. })) {
            self.factory.snapshot_failed.notify_one();
        }
        let reply = sent.map_err(|error| self.rpc_error(&error, RPCTypes::InstallSnapshot))?;
        let vote = reply
            .vote
            .ok_or(CodecError::Missing("snapshot_reply.vote"))
            .map_err(|error| StreamingError::from(malformed(&error)))?;
        self.factory.counters.snapshots_sent.add_one();
        Ok(SnapshotResponse::new(vote_from_proto(vote)))
    }

    async fn transfer_leader(
        &mut self,
        req: TransferLeaderRequest<C>,
        _: RPCOption,
    ) -> Result<TransferLeaderResponse<C>, RPCError<C>> {
        let message = transfer_to_proto(&req);
        let reply = self
            .ask(RPCTypes::TransferLeader, message, |mut client, request| async move {
                client.transfer_leader(request).await
            })
            .await?;
        transfer_reply_from_proto(reply).map_err(|error| malformed(&error))
    }
}

impl PeerNetwork {
    fn pool(&self) -> &ConnectionPool {
        &self.factory.pool
    }

    /// Makes a call on the control connection. It outlasts openraft's timeout, because a late
    /// response still counts, and a new request would wait behind the same lost segment.
    async fn ask<Q, R, F>(
        &self,
        kind: RPCTypes,
        message: Q,
        method: impl FnOnce(PeerClient<PeerChannel>, Request<Q>) -> F,
    ) -> Result<R, RPCError<C>>
    where
        F: Future<Output = Result<Response<R>, Status>>,
    {
        if matches!(kind, RPCTypes::Vote) && self.pool().incarnations().is_doubted() {
            let error = CallError::Refused { reason: Refusal::Disputed.to_string() };
            return Err(self.rpc_error(&error, kind));
        }
        let timeout = self.factory.timing.patience();
        self.pool()
            .call(self.target, ConnectionClass::Control, timeout, message, method)
            .await
            .map_err(|error| self.rpc_error(&error, kind))
    }

    /// Converts an error for openraft, which pauses for a while if a replica is unreachable, but
    /// not if it is only slow.
    fn rpc_error(&self, error: &CallError, action: RPCTypes) -> RPCError<C> {
        match error {
            CallError::TimedOut { timeout } => RPCError::Timeout(Timeout {
                action,
                id: self.pool().own_id(),
                target: self.target,
                timeout: *timeout,
            }),
            CallError::Busy { .. } => RPCError::Network(NetworkError::new(error)),
            CallError::NotConnected { .. }
            | CallError::Refused { .. }
            | CallError::Failed { .. } => RPCError::Unreachable(Unreachable::new(error)),
        }
    }
}

#[cfg(test)]
impl PeerNetwork {
    /// Returns a client of replica 1 for replica 2.
    fn over(transport: impl super::Transport + 'static) -> Self {
        use crate::fatal_slot::FatalSlot;

        let pool = ConnectionPool::new(
            crate::trust::tls::PeerName::new("cluster", 1),
            "one:7443".to_owned(),
            Arc::new(transport),
            super::AddressBook::default(),
            super::Incarnations::new(1, Arc::default(), FatalSlot::new()),
            FatalSlot::new(),
            Arc::default(),
        );
        let factory = NetworkFactory::new(pool, Timing::new(1), Arc::default(), Arc::default());
        factory.client(2, &Member::default(), true)
    }
}

fn malformed(error: &CodecError) -> RPCError<C> {
    RPCError::Network(NetworkError::new(error))
}
