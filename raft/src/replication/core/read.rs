//! Linearizable reads on any replica. One request to the leader serves all waiting reads, and
//! requests overlap if the leader or its quorum is far away.

mod quorum;
mod rounds;

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use hydrascale_peer_proto::raft::v1::{ReadIndexRequest, read_index_reply};
use openraft::ReadPolicy;
use openraft::errors::{LinearizableReadError, RaftError};
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, timeout_at};

use super::Core;
use crate::ReadError;
use crate::replication::network::ConnectionClass;

/// Time for which a read waits for an earlier round before it starts its own. It is longer than a
/// round in one data centre, and short against one between regions.
const OVERLAP_AFTER: Duration = Duration::from_millis(5);

/// Maximum number of reads queued for the next request.
pub(crate) const QUEUE: usize = 4096;

/// A read that waits for an index.
#[derive(Debug)]
pub(crate) struct ReadRequest {
    answer: oneshot::Sender<Result<u64, ReadError>>,
    deadline: Instant,
}

/// Result of a read index request on the leader.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum ReadIndexResult {
    /// A quorum confirmed the leadership; reads must wait until this index is applied.
    Index(u64),
    /// Another replica leads, or none.
    NotLeader {
        /// Leader, if known.
        leader: Option<u64>,
    },
    /// The leadership cannot be confirmed.
    Unavailable(String),
}

impl Core {
    /// Returns an index that covers everything acknowledged before this call, once this replica has
    /// applied it.
    pub(crate) async fn read_index(&self) -> Result<u64, ReadError> {
        self.counters.reads.add_one();
        let read = self.confirmed_and_applied().await;
        if read.is_err() {
            self.counters.reads_failed.add_one();
        }
        read
    }

    async fn confirmed_and_applied(&self) -> Result<u64, ReadError> {
        if let Some(reason) = self.refusal() {
            return Err(ReadError::Unavailable { reason });
        }
        let deadline = Instant::now() + self.config.request_timeout;
        let (answer, answered) = oneshot::channel();
        let queued = self.reads.try_send(ReadRequest { answer, deadline });
        queued.map_err(|error| match error {
            mpsc::error::TrySendError::Full(_) => {
                ReadError::Unavailable { reason: "too many reads are waiting".to_owned() }
            }
            mpsc::error::TrySendError::Closed(_) => ReadError::Stopped,
        })?;
        let index = match timeout_at(deadline, answered).await {
            Ok(Ok(index)) => index?,
            Ok(Err(_)) => return Err(ReadError::Stopped),
            Err(_) => {
                return Err(ReadError::Unavailable { reason: "no response in time".to_owned() });
            }
        };
        self.wait_applied(index, deadline.saturating_duration_since(Instant::now())).await?;
        Ok(index)
    }

    /// Confirms this replica's leadership with a quorum.
    pub(crate) async fn read_index_here(&self, timeout: Duration) -> ReadIndexResult {
        // The confirmation would be a heartbeat.
        if self.is_quiet.load(Ordering::Relaxed) {
            return ReadIndexResult::Unavailable("the leader cannot reach a majority".to_owned());
        }
        let confirming = async {
            tokio::select! {
                biased;
                confirmed = self.raft.get_read_linearizer(ReadPolicy::ReadIndex) => {
                    confirmed.map(|linearizer| linearizer.read_log_id().index())
                }
                Some(index) = self.ask_voters(timeout) => Ok(index),
            }
        };
        match tokio::time::timeout(timeout, confirming).await {
            Ok(Ok(index)) => ReadIndexResult::Index(index),
            Ok(Err(RaftError::APIError(LinearizableReadError::ForwardToLeader(forward)))) => {
                ReadIndexResult::NotLeader {
                    leader: forward.leader_id.filter(|id| *id != self.id()),
                }
            }
            Ok(Err(RaftError::APIError(LinearizableReadError::QuorumNotEnough(missing)))) => {
                ReadIndexResult::Unavailable(missing.to_string())
            }
            Ok(Err(RaftError::Fatal(fatal))) => ReadIndexResult::Unavailable(fatal.to_string()),
            Err(_) => ReadIndexResult::Unavailable(format!("no quorum within {timeout:?}")),
        }
    }

    async fn confirm(&self) -> ReadIndexResult {
        self.counters.read_rounds.add_one();
        let timeout = self.timing.election().saturating_mul(2);
        match self.leader() {
            None => ReadIndexResult::Unavailable("no leader is known".to_owned()),
            Some(leader) if leader == self.id() => self.read_index_here(timeout).await,
            Some(leader) => tokio::select! {
                biased;
                answered = self.ask_leader(leader, timeout) => answered,
                () = self.leader_replaced(leader) => ReadIndexResult::NotLeader { leader: None },
            },
        }
    }

    async fn ask_leader(&self, leader: u64, timeout: Duration) -> ReadIndexResult {
        let deadline_ms = u32::try_from(timeout.as_millis()).unwrap_or(u32::MAX);
        let message = ReadIndexRequest { deadline_ms };
        let reply = self
            .pool
            .call(
                leader,
                ConnectionClass::Control,
                timeout,
                message,
                |mut client, request| async move { client.read_index(request).await },
            )
            .await;
        match reply.map(|reply| reply.result) {
            Ok(Some(read_index_reply::Result::Index(index))) => ReadIndexResult::Index(index),
            Ok(Some(read_index_reply::Result::NotLeader(other))) => {
                self.pool.set_address(other.leader, &other.leader_addr);
                ReadIndexResult::NotLeader { leader: Some(other.leader).filter(|id| *id != 0) }
            }
            Ok(Some(read_index_reply::Result::Unavailable(reason))) => {
                ReadIndexResult::Unavailable(reason)
            }
            Ok(None) => ReadIndexResult::Unavailable("cannot decode the response".to_owned()),
            Err(error) => ReadIndexResult::Unavailable(error.to_string()),
        }
    }
}

/// Serves reads until the replica stops. A request to the leader covers all reads that arrived
/// before it was sent.
pub(crate) async fn serve_reads(core: Arc<Core>, requests: mpsc::Receiver<ReadRequest>) {
    rounds::run(requests, |batch| serve_batch(&core, batch)).await;
}

/// Runs one round, and returns the reads that need another one.
async fn serve_batch(core: &Core, batch: Vec<ReadRequest>) -> Vec<ReadRequest> {
    let leader = core.leader();
    let reason = match core.confirm().await {
        ReadIndexResult::Index(index) => {
            for request in batch {
                // Fails if the caller no longer waits.
                let _ = request.answer.send(Ok(index));
            }
            return Vec::new();
        }
        ReadIndexResult::NotLeader { .. } => "the contacted replica is not the leader".to_owned(),
        ReadIndexResult::Unavailable(reason) => reason,
    };
    let now = Instant::now();
    let (waiting, expired): (Vec<_>, Vec<_>) = batch
        .into_iter()
        .partition(|request| request.deadline > now && !request.answer.is_closed());
    for request in expired {
        let _ = request.answer.send(Err(ReadError::Unavailable { reason: reason.clone() }));
    }
    core.await_other_leader(leader, core.timing.retry()).await;
    waiting
}
