//! Serves the join requests of new replicas.

mod rejoin;
mod setup;

use std::sync::Arc;

use hydrascale_peer_proto::raft::v1 as pb;
use hydrascale_peer_proto::raft::v1::{Admin, UseJoinToken, admin, admin_outcome};
use hydrascale_rpc::join_server::Join;
use tokio::sync::{Semaphore, SemaphorePermit};
use tonic::{Request, Response, Status};

use super::bootstrap_responder::BootstrapResponder;
use crate::log::records::{ClusterRecords, is_replaced, refusal_text, refusals};
use crate::membership::directory::{NAME_CHARS_MAX, is_valid_name};
use crate::membership::reseal::AuthorityError;
use crate::replication::core::{AdminDenied, Core};
use crate::trust::tls::{Authority, PeerName, sha256};
use crate::{JoinToken, KeyId, Levels, ReplicaId};

/// Maximum number of concurrent joins: they are rare, and each costs a log entry and a signature.
const JOINS_MAX: usize = 2;

/// Serves the only RPCs that need no client certificate.
pub(crate) struct JoinService {
    core: Arc<Core>,
    joins: Semaphore,
}

impl JoinService {
    /// Creates the service for `core`.
    pub(crate) fn new(core: Arc<Core>) -> Self {
        Self { core, joins: Semaphore::new(JOINS_MAX) }
    }

    async fn answer(&self, request: pb::JoinRequest) -> Result<pb::JoinGranted, Denied> {
        let (join, authority) = self.check_join(&request).await?;
        let op = Some(admin::Op::UseJoinToken(join));
        let admin = Admin { op };
        let done = self.core.propose_admin(admin).await.map_err(denied)?;
        let granted = self.grant(&authority, done.replica_id, &request.public_key)?;
        tracing::info!(replica.id = done.replica_id, "join token used");
        Ok(granted)
    }

    /// Checks a request without using its token. Returns the command that uses the token, and the
    /// authority that signs for the sender.
    async fn check_join(
        &self,
        request: &pb::JoinRequest,
    ) -> Result<(UseJoinToken, Authority), Denied> {
        let ours = &self.core.identity.cluster_id;
        if request.cluster_id != *ours {
            return Err(Denied::Refused(format!(
                "this is cluster {ours}, but the token is for cluster {}",
                request.cluster_id
            )));
        }
        let authority = self.check_request(request)?;
        let join = UseJoinToken {
            id: request.token_id.clone(),
            secret_hash: JoinToken::secret_hash(&request.secret),
            name: request.name.clone(),
            public_key: request.public_key.clone(),
            non_voting: request.non_voting,
            spare: request.spare,
            ca_sha256: sha256(authority.certificate()).to_vec().into(),
        };
        self.check_locally(&join, &request.addr).await?;
        Ok((join, authority))
    }

    /// Checks that the sender can run in this cluster. Returns the authority that signs for it.
    fn check_request(&self, request: &pb::JoinRequest) -> Result<Authority, Denied> {
        check_name(&request.name)?;
        let cluster = self.core.records.load().cluster().cloned().ok_or_else(|| {
            Denied::Unavailable("the certificate authority is not recorded yet".to_owned())
        })?;
        if is_replaced(&cluster) {
            return Err(Denied::Unavailable(refusals::join_during_rotation().text));
        }
        check_level(request, self.core.records.load().level())?;
        self.check_sealing(request)?;
        let authority = self.core.authority(&cluster).map_err(internal)?;
        let probe = PeerName::new(cluster.cluster_id, 0);
        // An invalid public key must not use up the token.
        authority
            .sign(&probe, &request.public_key, self.core.signing_time())
            .map_err(|error| Denied::Refused(format!("invalid public key: {error}")))?;
        Ok(authority)
    }

    /// Signs the certificate for an id that the log has assigned.
    fn grant(
        &self,
        authority: &Authority,
        replica_id: u64,
        public_key: &[u8],
    ) -> Result<pb::JoinGranted, Denied> {
        self.check_pending(replica_id)?;
        let name = PeerName::new(self.core.identity.cluster_id.clone(), replica_id);
        let certificate = authority
            .sign(&name, public_key, self.core.signing_time())
            .map_err(|error| internal(error.into()))?;
        Ok(pb::JoinGranted {
            replica_id,
            certificate: certificate.to_vec().into(),
            ca_certificate: authority.certificate().to_vec().into(),
            peers: self.peers(),
        })
    }

    /// Takes one of the [`JOINS_MAX`] places, or rejects the request.
    fn slot(&self) -> Result<SemaphorePermit<'_>, Status> {
        self.joins.try_acquire().map_err(|_| {
            self.core.counters.joins_busy.add_one();
            Status::resource_exhausted("too many joins are in progress")
        })
    }

    /// Counts the result of a request, and encodes it.
    fn reply(&self, answer: Result<pb::JoinGranted, Denied>) -> pb::JoinReply {
        let result = match answer {
            Ok(granted) => {
                self.core.counters.joins_granted.add_one();
                pb::join_reply::Result::Granted(granted)
            }
            Err(Denied::Refused(reason)) => {
                self.core.counters.joins_refused.add_one();
                // Any host can cause this. The joining replica logs the reason.
                tracing::debug!(reason = format!("{reason:.256}"), "join rejected");
                pb::join_reply::Result::Refused(reason)
            }
            Err(Denied::Unavailable(reason)) => pb::join_reply::Result::Unavailable(reason),
        };
        pb::JoinReply { result: Some(result) }
    }

    /// Checks that a replica that repeats its join is not a member yet. A member has a store; the
    /// caller has none, and would contradict what the member has acknowledged.
    fn check_pending(&self, replica_id: u64) -> Result<(), Denied> {
        if self.core.member(replica_id).is_none() {
            return Ok(());
        }
        let name = self.core.names().get(ReplicaId(replica_id));
        Err(Denied::Refused(format!(
            "replica {name} joined with the same key and is already a member; if its data \
             is lost, move the data directory aside and join with a token from `cluster replace`"
        )))
    }

    /// Checks that the joining replica has the cluster's sealing key: without it the replica would
    /// stop as soon as it received the cluster's secrets.
    fn check_sealing(&self, request: &pb::JoinRequest) -> Result<(), Denied> {
        let Some(key) = self.core.sealing_key() else {
            return Ok(());
        };
        let key_ids = request.sealing_key_ids.iter();
        if key_ids.filter_map(|id| KeyId::from_bytes(id)).any(|id| id == key) {
            return Ok(());
        }
        Err(Denied::Refused(format!(
            "the cluster's secrets are sealed with key {key}; copy the file named in \
             cluster.sealing_key_file from another replica, set cluster.sealing_key_file on this \
             one, and join again with the same token"
        )))
    }

    /// Rejects a request that the log would reject, without writing an entry: a client without a
    /// token must not be able to fill the log. Only the log checks the expiry.
    async fn check_locally(&self, join: &UseJoinToken, addr: &str) -> Result<(), Denied> {
        if self.refusal(join, addr).is_none() {
            return Ok(());
        }
        // The token may be newer than the entries that this replica has applied.
        let read = self.core.read_index().await;
        read.map_err(|error| Denied::Unavailable(error.to_string()))?;
        self.refusal(join, addr).map(Denied::Refused).map_or(Ok(()), Err)
    }

    /// Returns the reason for which the join would fail, according to the local records.
    fn refusal(&self, join: &UseJoinToken, addr: &str) -> Option<String> {
        let mut records = ClusterRecords::clone(&self.core.records.load());
        if let Some(clash) = self.clash(&records, join, addr) {
            return Some(clash);
        }
        let op = Some(admin::Op::UseJoinToken(join.clone()));
        match records.apply(0, 0, &Admin { op }).1.result? {
            // An unknown token ID is repeated in the text, where it must not become a name.
            admin_outcome::Result::Refused(refusal) if records.token(&join.id).is_some() => {
                Some(self.core.names().apply(&refusal_text(&refusal)))
            }
            admin_outcome::Result::Refused(refusal) => Some(refusal_text(&refusal)),
            admin_outcome::Result::Done(_) => None,
        }
    }

    /// Describes the member whose name or address would keep the joining replica from being
    /// admitted. Only the holder of a token learns of it.
    fn clash(&self, records: &ClusterRecords, join: &UseJoinToken, addr: &str) -> Option<String> {
        let token = records
            .tokens()
            .find(|token| token.id == join.id)
            .filter(|token| token.secret_hash == join.secret_hash)?;
        let stored = self.core.effective_membership();
        let stays = |id: u64| id != token.replaces && !records.is_removed(id);
        let members = || stored.membership().nodes().filter(|(id, _)| stays(**id));
        let name = members()
            .find(|(_, member)| member.name == join.name)
            .map(|(id, member)| (id, "name", &member.name, "replica_name"));
        let addr = members()
            .find(|(_, member)| member.addr.eq_ignore_ascii_case(addr))
            .map(|(id, member)| (id, "address", &member.addr, "peer_advertise_addr"));
        let (id, what, value, key) = name.or(addr)?;
        let other = self.core.names().get(ReplicaId(*id));
        Some(format!(
            "replica {other} has the {what} {value} and is still a member; if it lost its data, run \
             `cluster replace {other}` on another replica and join with the token that the command \
             prints; otherwise choose another cluster.{key} (with `setup`, use `setup token \
             --replace {other}`, or else --name or --peer-address)"
        ))
    }

    /// Returns the members with the leader last, which is the one that a new replica asks first.
    fn peers(&self) -> Vec<pb::Member> {
        let members = self.core.directory().members.into_iter().map(|(replica_id, member)| {
            pb::Member { replica_id, name: member.name, addr: member.addr }
        });
        let mut peers: Vec<pb::Member> = members.collect();
        let leader = self.core.leader();
        peers.sort_by_key(|peer| Some(peer.replica_id) == leader);
        peers
    }
}

#[tonic::async_trait]
impl Join for JoinService {
    async fn join(
        &self,
        request: Request<pb::JoinRequest>,
    ) -> Result<Response<pb::JoinReply>, Status> {
        let _slot = self.slot()?;
        Ok(Response::new(self.reply(self.answer(request.into_inner()).await)))
    }

    async fn rejoin(
        &self,
        request: Request<pb::RejoinRequest>,
    ) -> Result<Response<pb::RejoinReply>, Status> {
        let _slot = self.slot()?;
        self.answer_certified(request).await.map(Response::new)
    }

    async fn rejoin_with_secret(
        &self,
        request: Request<pb::SealedMessage>,
    ) -> Result<Response<pb::SealedMessage>, Status> {
        let _slot = self.slot()?;
        self.answer_sealed(request.get_ref()).await.map(Response::new)
    }

    async fn setup(
        &self,
        request: Request<pb::SealedSetupRequest>,
    ) -> Result<Response<pb::SealedMessage>, Status> {
        let _slot = self.slot()?;
        self.answer_setup(request.into_inner()).await.map(Response::new)
    }

    async fn introduce(
        &self,
        request: Request<pb::IntroductionMessage>,
    ) -> Result<Response<pb::IntroductionMessage>, Status> {
        let introducer = self.core.introducer.get();
        let body = introducer
            .and_then(|answer| answer(&request.get_ref().body))
            .ok_or_else(|| Status::unavailable("no introduction"))?;
        Ok(Response::new(pb::IntroductionMessage { body: body.into() }))
    }

    async fn greet(
        &self,
        request: Request<pb::SealedMessage>,
    ) -> Result<Response<pb::SealedMessage>, Status> {
        let _slot = self.slot()?;
        let responder = BootstrapResponder::of(&self.core)
            .ok_or_else(|| Status::failed_precondition("this replica has no bootstrap secret"))?;
        let answer = responder
            .answer(&request.into_inner())
            .await
            .map_err(|error| Status::permission_denied(error.to_string()))?;
        Ok(Response::new(answer))
    }
}

enum Denied {
    Refused(String),
    Unavailable(String),
}

fn denied(denied: AdminDenied) -> Denied {
    match denied {
        AdminDenied::Refused(reason) => Denied::Refused(reason),
        AdminDenied::Propose(error) => Denied::Unavailable(error.to_string()),
    }
}

fn internal(error: AuthorityError) -> Denied {
    tracing::error!(error = hydrascale_runtime::chain(&error), "cannot sign a certificate");
    Denied::Unavailable("this replica cannot sign a certificate".to_owned())
}

fn check_level(request: &pb::JoinRequest, active: u32) -> Result<(), Denied> {
    let (min, max) = (request.proto_level, request.level_max);
    let checked = Levels { min, max }.check(active);
    checked.map_err(|error| Denied::Refused(error.to_string()))
}

fn check_name(name: &str) -> Result<(), Denied> {
    if is_valid_name(name) {
        return Ok(());
    }
    Err(Denied::Refused(format!(
        "the name of a replica must have 1 to {NAME_CHARS_MAX} printable characters"
    )))
}
