//! RPCs that this replica serves to other replicas.

use std::pin::{Pin, pin};
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::{Stream, StreamExt, stream};
use hydrascale_peer_proto::raft::v1 as pb;
use hydrascale_rpc::peer_server::Peer;
use openraft::errors::Fatal;
use openraft::raft::{AppendEntriesRequest, AppendResult, VoteRequest};
use parking_lot::Mutex;
use tokio::sync::Semaphore;
use tonic::{Request, Response, Status, Streaming};
use tracing::Instrument;

use crate::Levels;
use crate::ReplicaId;
use crate::log::codec::{CodecError, vote_to_proto};
use crate::log::machine_store::initial_level;
use crate::log::type_config::TypeConfig;
use crate::membership::members::ManageResult;
use crate::replication::core::{Appended, Core, IN_FLIGHT_MAX, ReadIndexResult, VERSION};
use crate::replication::network::message::{
    append_from_proto, append_reply_to_proto, transfer_from_proto, transfer_reply_to_proto,
    vote_reply_to_proto, vote_request_from_proto,
};
use crate::replication::network::snapshot;
use crate::replication::network::{Caller, Refusal};
use crate::timing::now;

/// Maximum number of forwarded commands in flight on this replica: the full windows of a few
/// replicas.
const FORWARDS_MAX: usize = 4 * IN_FLIGHT_MAX;

/// Timeout between two chunks of a snapshot from its sender.
const CHUNK_TIMEOUT: Duration = Duration::from_secs(30);

/// Serves the RPCs of the log and its replicas. The guard checks every request first.
pub(crate) struct PeerService {
    core: Arc<Core>,
    forwards: Semaphore,
    snapshots: Semaphore,
}

impl PeerService {
    /// Creates the service for `core`.
    pub(crate) fn new(core: Arc<Core>) -> Self {
        let forwards = Semaphore::new(FORWARDS_MAX);
        // One at a time: a second one would only compete for the disk.
        let snapshots = Semaphore::new(1);
        Self { core, forwards, snapshots }
    }

    /// Checks the sender and decodes the message.
    fn open<M, T>(
        &self,
        request: Request<M>,
        decode: impl FnOnce(M) -> Result<T, CodecError>,
    ) -> Result<T, Status> {
        self.core.guard.admit(&request)?;
        decode(request.into_inner()).map_err(|error| self.malformed(&error))
    }

    /// Like [`Self::open`]. A replica that may have lost votes gives none.
    fn open_vote(
        &self,
        request: Request<pb::VoteRequest>,
    ) -> Result<VoteRequest<TypeConfig>, Status> {
        let vote = self.open(request, vote_request_from_proto)?;
        match self.core.pool.incarnations().is_doubted() {
            true => Err(Status::unavailable("the data directory of this replica may be outdated")),
            false => Ok(vote),
        }
    }

    fn malformed(&self, error: &CodecError) -> Status {
        self.core.counters.requests_malformed.add_one();
        Status::invalid_argument(error.to_string())
    }

    fn not_leader(&self, leader: Option<u64>) -> pb::NotLeader {
        let addr = leader.and_then(|id| self.core.member(id)).map(|member| member.addr);
        pb::NotLeader { leader: leader.unwrap_or(0), leader_addr: addr.unwrap_or_default() }
    }

    async fn append_forwarded(&self, request: pb::ForwardRequest) -> Appended {
        let timeout = Duration::from_millis(request.deadline_ms.into());
        let Some(proposal) = request.proposal else {
            return Appended::Refused("the proposal is missing".to_owned());
        };
        let (true, true) = (proposal.body.is_some(), proposal.client_id.len() == CLIENT_ID_BYTES)
        else {
            return Appended::Refused("the proposal is incomplete".to_owned());
        };
        let span = tracing::debug_span!("append", traceparent = request.traceparent);
        (self.core.config.continue_trace)(&span, &request.traceparent);
        self.core.append_here(proposal, timeout).instrument(span).await
    }
}

type AppendReplies = Pin<Box<dyn Stream<Item = Result<pb::AppendReply, Status>> + Send>>;

#[tonic::async_trait]
impl Peer for PeerService {
    type AppendStream = AppendReplies;

    async fn append(
        &self,
        request: Request<Streaming<pb::AppendRequest>>,
    ) -> Result<Response<AppendReplies>, Status> {
        self.core.guard.admit(&request)?;
        let broken = Arc::new(Mutex::new(None));
        let requests = decoded(request.into_inner(), Arc::clone(&broken), Arc::clone(&self.core));
        let core = Arc::clone(&self.core);
        let answers = self.core.raft.stream_append(requests).map(move |answer| {
            let answer = answer.map_err(|fatal| unavailable(&fatal))?;
            let incarnations = core.pool.incarnations();
            if incarnations.went_back() {
                return Err(Refusal::WentBack.into_status());
            }
            note_contact(&core, &answer);
            Ok(pb::AppendReply {
                synced: incarnations.own().synced,
                ..append_reply_to_proto(&answer)
            })
        });
        // The error that ended the requests follows the responses to the requests before it.
        let rest = stream::once(async move { broken.lock().take() })
            .filter_map(|end| async { end.map(Err) });
        Ok(Response::new(Box::pin(answers.chain(rest))))
    }

    async fn heartbeat(
        &self,
        request: Request<pb::AppendRequest>,
    ) -> Result<Response<pb::AppendReply>, Status> {
        let append = self.open(request, append_from_proto)?;
        let answer = self
            .core
            .raft
            .append_entries(append)
            .await
            .map_err(|error| Status::unavailable(error.to_string()))?;
        note_contact(&self.core, &answer);
        Ok(Response::new(append_reply_to_proto(&answer)))
    }

    async fn vote(
        &self,
        request: Request<pb::VoteRequest>,
    ) -> Result<Response<pb::VoteReply>, Status> {
        let vote = self.open_vote(request)?;
        let answer = self
            .core
            .raft
            .vote(vote)
            .await
            .map_err(|error| Status::unavailable(error.to_string()))?;
        #[cfg(any(test, feature = "testing"))]
        if let Some(world) = crate::world::current().filter(|_| answer.vote_granted) {
            world.promised(self.core.id(), crate::world::Vote(answer.vote));
        }
        Ok(Response::new(vote_reply_to_proto(&answer)))
    }

    async fn pre_vote(
        &self,
        request: Request<pb::VoteRequest>,
    ) -> Result<Response<pb::VoteReply>, Status> {
        let vote = self.open_vote(request)?;
        let answer = self
            .core
            .raft
            .pre_vote(vote)
            .await
            .map_err(|error| Status::unavailable(error.to_string()))?;
        Ok(Response::new(vote_reply_to_proto(&answer)))
    }

    async fn transfer_leader(
        &self,
        request: Request<pb::TransferLeaderRequest>,
    ) -> Result<Response<pb::TransferLeaderReply>, Status> {
        let transfer = self.open(request, transfer_from_proto)?;
        let answer = self
            .core
            .raft
            .handle_transfer_leader(transfer)
            .await
            .map_err(|fatal| unavailable(&fatal))?;
        Ok(Response::new(transfer_reply_to_proto(&answer)))
    }

    async fn install_snapshot(
        &self,
        request: Request<Streaming<pb::SnapshotChunk>>,
    ) -> Result<Response<pb::SnapshotReply>, Status> {
        let Caller { replica_id } = self.core.guard.admit(&request)?;
        let Ok(_turn) = self.snapshots.try_acquire() else {
            self.core.counters.snapshots_refused.add_one();
            return Err(Status::resource_exhausted("another snapshot is being received"));
        };
        let store = self
            .core
            .snapshots
            .load_full()
            .ok_or_else(|| Status::unavailable("the replica is stopping"))?;
        let began = Instant::now();
        let received = snapshot::receive(&store, request.into_inner(), CHUNK_TIMEOUT);
        let (vote, file) = received.await.inspect_err(|status| {
            self.core.counters.snapshots_refused.add_one();
            tracing::warn!(replica.id = replica_id, error = status.message(), "snapshot rejected");
        })?;
        file.note("received", began);
        // Readers see the installed state before the call below returns.
        self.core.counters.snapshots_received.add_one();
        self.core.contact.renew();
        let installed = self
            .core
            .raft
            .install_full_snapshot(vote, file.into_raft())
            .await
            .map_err(|fatal| unavailable(&fatal))?;
        Ok(Response::new(pb::SnapshotReply { vote: Some(vote_to_proto(&installed.vote)) }))
    }

    async fn forward(
        &self,
        request: Request<pb::ForwardRequest>,
    ) -> Result<Response<pb::ForwardReply>, Status> {
        let Caller { replica_id } = self.core.guard.admit(&request)?;
        self.core.counters.forwards_received.add_one();
        let Ok(_slot) = self.forwards.try_acquire() else {
            self.core.counters.forwards_refused.add_one();
            return Err(Status::resource_exhausted("too many forwarded commands are in flight"));
        };
        let appended = self.append_forwarded(request.into_inner()).await;
        let result = match appended {
            Appended::Applied { index, outcome } => {
                self.core.pool.note_awaited(replica_id, index);
                pb::forward_reply::Result::Applied(pb::Applied { index, outcome })
            }
            Appended::NotLeader { leader } => {
                pb::forward_reply::Result::NotLeader(self.not_leader(leader))
            }
            Appended::Stale => pb::forward_reply::Result::Stale(pb::Stale {}),
            Appended::NotTaken(reason) => return Err(Status::resource_exhausted(reason)),
            Appended::Refused(reason) => pb::forward_reply::Result::Refused(reason),
            Appended::Unknown(reason) => pb::forward_reply::Result::Unknown(reason),
        };
        Ok(Response::new(pb::ForwardReply { result: Some(result) }))
    }

    async fn read_index(
        &self,
        request: Request<pb::ReadIndexRequest>,
    ) -> Result<Response<pb::ReadIndexReply>, Status> {
        let Caller { replica_id } = self.core.guard.admit(&request)?;
        let timeout = Duration::from_millis(request.get_ref().deadline_ms.into());
        let result = match self.core.read_index_here(timeout).await {
            ReadIndexResult::Index(index) => {
                self.core.pool.note_awaited(replica_id, index);
                pb::read_index_reply::Result::Index(index)
            }
            ReadIndexResult::NotLeader { leader } => {
                pb::read_index_reply::Result::NotLeader(self.not_leader(leader))
            }
            ReadIndexResult::Unavailable(reason) => {
                pb::read_index_reply::Result::Unavailable(reason)
            }
        };
        Ok(Response::new(pb::ReadIndexReply { result: Some(result) }))
    }

    async fn manage(
        &self,
        request: Request<pb::ManageRequest>,
    ) -> Result<Response<pb::ManageReply>, Status> {
        let caller = self.core.guard.admit(&request)?;
        let request = request.into_inner();
        let timeout = Duration::from_millis(request.deadline_ms.into());
        let managed = match request.op {
            Some(op) => {
                let asker = caller.replica_id;
                let expected = request.expected_membership;
                self.core.manage_for(asker, op, expected, timeout).await
            }
            None => ManageResult::Refused("this version does not support the request".to_owned()),
        };
        let result = match managed {
            ManageResult::Done { leader } => {
                pb::manage_reply::Result::Done(pb::ManageDone { leader })
            }
            ManageResult::NotLeader { leader } => {
                pb::manage_reply::Result::NotLeader(self.not_leader(leader))
            }
            ManageResult::Refused(reason) => pb::manage_reply::Result::Refused(reason),
            ManageResult::Unavailable(reason) => pb::manage_reply::Result::Unavailable(reason),
            // Callers treat an error of the call as an unknown outcome.
            ManageResult::Unknown(reason) => return Err(Status::unknown(reason)),
        };
        Ok(Response::new(pb::ManageReply { result: Some(result) }))
    }

    async fn check_link(
        &self,
        request: Request<pb::CheckLinkRequest>,
    ) -> Result<Response<pb::CheckLinkReply>, Status> {
        self.core.guard.admit(&request)?;
        Ok(Response::new(pb::CheckLinkReply {}))
    }

    async fn preflight(
        &self,
        request: Request<pb::PreflightRequest>,
    ) -> Result<Response<pb::PreflightReply>, Status> {
        self.core.guard.admit(&request)?;
        self.core.preflight_here().await.map(Response::new)
    }

    async fn carry(
        &self,
        request: Request<Streaming<pb::ApplicationMessage>>,
    ) -> Result<Response<pb::CarryReply>, Status> {
        let Caller { replica_id } = self.core.guard.admit(&request)?;
        receive_messages(&self.core, replica_id, request.into_inner()).await?;
        Ok(Response::new(pb::CarryReply {}))
    }

    async fn ask(
        &self,
        request: Request<pb::ApplicationMessage>,
    ) -> Result<Response<pb::ApplicationMessage>, Status> {
        self.core.guard.admit(&request)?;
        let handler = self.core.message_handler.get();
        let answer = handler.and_then(|handler| handler.answer(request.into_inner().body));
        let answer =
            answer.ok_or_else(|| Status::unavailable("this replica takes no questions yet"))?;
        Ok(Response::new(pb::ApplicationMessage { body: answer.await }))
    }

    async fn identify(
        &self,
        request: Request<pb::IdentifyRequest>,
    ) -> Result<Response<pb::IdentifyReply>, Status> {
        let Caller { replica_id } = self.core.guard.admit(&request)?;
        let request = request.into_inner();
        if let Some(report) = request.health {
            self.core.note_report(replica_id, report, now());
        }
        if request.has_met_copy {
            self.core.pool.incarnations().disputes().note_reported_copy();
        }
        let suspect_is_gone = request.suspect != 0 && self.core.misses(request.suspect).await;
        Ok(Response::new(pb::IdentifyReply {
            suspect_is_gone,
            health: self.core.own_report(),
            digest: self.core.digests.at(request.digest_index),
            ..self.core.identify()
        }))
    }
}

/// Passes application messages to their receiver until the stream ends, its sender is removed, or
/// this replica stops.
async fn receive_messages(
    core: &Core,
    from: u64,
    mut messages: Streaming<pb::ApplicationMessage>,
) -> Result<(), Status> {
    let handler = core.message_handler.get().ok_or_else(|| {
        Status::unavailable("this replica does not accept application messages yet")
    })?;
    let mut sink = handler.open(ReplicaId(from));
    let mut status = core.status.subscribe();
    let removed =
        async { drop(status.wait_for(|now| now.removed.contains(&ReplicaId(from))).await) };
    let mut removed = pin!(removed);
    loop {
        let next = tokio::select! {
            biased;
            () = core.stopping.cancelled() => {
                return Err(Status::unavailable("the replica is stopping"));
            }
            () = &mut removed => return Err(Refusal::Removed { replica: from }.into_status()),
            next = messages.message() => next?,
        };
        match next {
            Some(message) => sink.receive(message.body),
            None => return Ok(()),
        }
    }
}

/// Returns the requests of an append stream until it ends or a request is invalid; the error goes
/// to `broken`.
fn decoded(
    requests: Streaming<pb::AppendRequest>,
    broken: Arc<Mutex<Option<Status>>>,
    core: Arc<Core>,
) -> impl Stream<Item = AppendEntriesRequest<TypeConfig>> {
    stream::unfold((requests, broken, core), |(mut requests, broken, core)| async move {
        let request = requests.message().await.and_then(|request| {
            let Some(request) = request else {
                return Ok(None);
            };
            let request = append_from_proto(request).map_err(|error| {
                core.counters.requests_malformed.add_one();
                Status::invalid_argument(error.to_string())
            })?;
            check_initial_level(&request, core.config.levels).map(|()| Some(request))
        });
        match request {
            Ok(request) => request.map(|request| (request, (requests, broken, core))),
            Err(status) => {
                *broken.lock() = Some(status);
                None
            }
        }
    })
}

/// Refuses the start of a log that this replica could store but never apply. The replica then waits
/// for a leader that has replaced that log by a snapshot, as every replica of this version does.
fn check_initial_level(
    request: &AppendEntriesRequest<TypeConfig>,
    levels: Levels,
) -> Result<(), Status> {
    match request.entries.iter().find_map(initial_level) {
        Some(level) if level < levels.min => {
            static LOGGED: std::sync::Once = std::sync::Once::new();
            LOGGED.call_once(|| {
                tracing::warn!(level, "log is too old; waiting for an upgraded leader")
            });
            Err(Status::unavailable(format!(
                "the log begins at feature level {level}, and this replica supports {levels}; \
                 upgrade the leader"
            )))
        }
        Some(_) | None => Ok(()),
    }
}

/// Records contact with the leader: a leader whose vote is accepted is alive, even if the logs do
/// not match yet.
fn note_contact(core: &Core, answer: &AppendResult<TypeConfig>) {
    match answer {
        Ok(_) | Err(openraft::raft::AppendError::Conflict { .. }) => {
            core.contact.renew();
            core.pool.incarnations().establish();
        }
        Err(openraft::raft::AppendError::HigherVote(_)) => {}
    }
}

fn unavailable(fatal: &Fatal<TypeConfig>) -> Status {
    Status::unavailable(fatal.to_string())
}

/// Length that the log's records of answered commands expect.
const CLIENT_ID_BYTES: usize = 16;

impl Core {
    /// Returns the identity and the status of this replica, as the response to a probe.
    pub(super) fn identify(&self) -> pb::IdentifyReply {
        let metrics = self.metrics();
        let time = self.time.stamp();
        let certificate = self.certificate_state();
        pb::IdentifyReply {
            is_intact: self.damage.get().is_none(),
            cluster_id: self.identity.cluster_id.clone(),
            replica_id: self.id(),
            incarnation: self.incarnation,
            name: self.config.name.clone(),
            addr: self.config.advertise_addr.clone(),
            level_min: self.config.levels.min,
            level_max: self.config.levels.max,
            clock_ms: self.config.clock.now_ms(),
            term: metrics.current_term,
            leader: metrics.current_leader.unwrap_or(0),
            last_log_index: metrics.last_log_index.unwrap_or(0),
            committed_index: metrics.local_committed.map_or(0, |log| log.index()),
            applied_index: *self.applied.borrow(),
            certificate: Some(pb::CertificateState {
                expires_ms: certificate.expires_ms,
                issuer_sha256: certificate.issuer_sha256.into(),
                trusted_sha256: certificate.trusted_sha256.into_iter().map(Into::into).collect(),
                renewed_at: certificate.renewed_at,
            }),
            sealing_key_ids: self.config.keyring.keys().wire_ids(),
            level: self.level().unwrap_or(0),
            manual_upgrade: !self.config.auto_upgrade,
            time_ms: time.map(|time| time.ms),
            time_epoch: time.map_or(0, |time| time.epoch),
            version: VERSION.to_owned(),
            halted: self.divergence.halted().is_some(),
            disk: self.disk.space().map(|space| pb::DiskSpace {
                free_bytes: space.available,
                size_bytes: space.total,
            }),
            application_counter: self.message_handler.get().map_or(0, |handler| handler.counter()),
            suspect_is_gone: false,
            digest: None,
            health: None,
        }
    }
}
