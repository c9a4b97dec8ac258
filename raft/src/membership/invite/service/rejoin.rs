//! Serves the requests of damaged and wiped replicas for a new id.

use std::time::Duration;

use hydrascale_peer_proto::raft::v1 as pb;
use hydrascale_peer_proto::raft::v1::{Admin, BeginRejoin, admin, admin_outcome};
use hydrascale_runtime::chain;
use tonic::{Request, Status};

use super::{Denied, JoinService};
use crate::log::records::{ClusterRecords, refusal_text, refusals};
use crate::membership::join::has_key;
use crate::membership::rejoin::{REQUEST, open, reply_purpose, seal};
use crate::replication::core::AdminDenied;
use crate::replication::network::{PeerInfo, connect};
use crate::trust::tls::{sha256, uncertified_client};
use crate::{SealingKeys, blocking, sealed_under};

/// Time for which a member must be down before it may rejoin from another address; a restart takes
/// less.
const MOVED_REJOIN_AFTER: Duration = Duration::from_secs(60);

impl JoinService {
    /// Answers a replica that has presented the certificate of its old id.
    pub(super) async fn answer_certified(
        &self,
        request: Request<pb::RejoinRequest>,
    ) -> Result<pb::RejoinReply, Status> {
        let name = request
            .extensions()
            .get()
            .and_then(PeerInfo::name)
            .filter(|name| name.cluster_id == self.core.identity.cluster_id)
            .ok_or_else(|| Status::unauthenticated("no certificate of this cluster"))?;
        Ok(self.answer_rejoin(request.get_ref(), Some(name.replica_id)).await)
    }

    /// Answers a replica that has sealed its request with the rejoin secret.
    pub(super) async fn answer_sealed(
        &self,
        message: &pb::SealedMessage,
    ) -> Result<pb::SealedMessage, Status> {
        let no_secret = || Status::failed_precondition("this replica has no rejoin secret");
        let file = self.core.config.repair.secret_file.clone().ok_or_else(no_secret)?;
        let read = blocking::run(move || SealingKeys::read(&file)).await;
        let secret = read.map_err(|_| no_secret())?.map_err(|error| {
            // Any host can cause this. `doctor` checks the file.
            tracing::debug!(error = chain(&error), "cannot read the rejoin secret");
            no_secret()
        })?;
        let denied = |error| Status::permission_denied(chain(&error));
        let request: pb::RejoinRequest = open(&secret, REQUEST, message).map_err(denied)?;
        let reply = self.answer_rejoin(&request, None).await;
        let key = sealed_under(&message.sealed);
        seal(&secret, key, &reply_purpose(&request), &reply).map_err(denied)
    }

    async fn answer_rejoin(
        &self,
        request: &pb::RejoinRequest,
        certified: Option<u64>,
    ) -> pb::RejoinReply {
        let answer = self.begin_rejoin(request, certified).await.map_err(|mut denied| {
            let (Denied::Refused(reason) | Denied::Unavailable(reason)) = &mut denied;
            *reason = self.core.names().apply(reason);
            denied
        });
        let leader = self.core.leader().and_then(|id| self.core.member(id));
        pb::RejoinReply {
            reply: Some(self.reply(answer)),
            cluster_id: self.core.identity.cluster_id.clone(),
            leader_addr: leader.map(|member| member.addr).unwrap_or_default(),
        }
    }

    async fn begin_rejoin(
        &self,
        request: &pb::RejoinRequest,
        certified: Option<u64>,
    ) -> Result<pb::JoinGranted, Denied> {
        let join = request.join.clone().unwrap_or_default();
        let read = self.core.read_index().await;
        read.map_err(|error| {
            Denied::Unavailable(format!("the other replicas have no quorum: {error}"))
        })?;
        let authority = self.check_request(&join)?;
        let replica_id = match certified {
            // The sender has a copy of the directory of a replica that runs.
            Some(id) if self.contradicts(id, request).await => {
                let reason =
                    if request.running { "does not report any damage" } else { "still responds" };
                return Err(Denied::Unavailable(format!("replica {id} {reason}")));
            }
            Some(id) if self.may_be_clone(id, &join.addr) => {
                return Err(Denied::Unavailable(format!(
                    "replica {id} has run at another address within the last minute"
                )));
            }
            Some(replica_id) => replica_id,
            None => self.wiped_member(&join).await?,
        };
        let op = admin::Op::BeginRejoin(BeginRejoin {
            replica_id,
            name: join.name,
            public_key: join.public_key.clone(),
            ca_sha256: sha256(authority.certificate()).to_vec().into(),
            with_secret: certified.is_none(),
        });
        let admin = Admin { op: Some(op) };
        self.check_records(&admin)?;
        self.check_place(replica_id).await?;
        self.check_rate(&join.public_key)?;
        // The records have changed meanwhile. The next request gets the final reason.
        let done = self.core.propose_admin(admin).await.map_err(|denied| match denied {
            AdminDenied::Refused(reason) => Denied::Unavailable(reason),
            AdminDenied::Propose(error) => Denied::Unavailable(error.to_string()),
        })?;
        tracing::warn!(
            replica.id = done.replica_id,
            replaced = replica_id,
            "replica rejoins under a new id"
        );
        self.grant(&authority, done.replica_id, &join.public_key)
    }

    /// Returns true if the member `id` does not behave like the sender of `request`.
    async fn contradicts(&self, id: u64, request: &pb::RejoinRequest) -> bool {
        let core = &self.core;
        if id == core.id() {
            return !request.running || core.damage.get().is_none();
        }
        let asked = pb::IdentifyRequest::default();
        let reply = core.pool.identify(id, core.timing.patience(), asked).await;
        reply.map_or(request.running, |member| !request.running || member.is_intact)
    }

    /// Returns true if the member `id` runs or restarts at another address than `addr`.
    fn may_be_clone(&self, id: u64, addr: &str) -> bool {
        self.core.member(id).is_some_and(|member| member.addr != addr)
            && self.core.down_for(id).is_none_or(|down| down < MOVED_REJOIN_AFTER)
    }

    /// Rejects a request that the log would reject, without writing an entry.
    fn check_records(&self, admin: &Admin) -> Result<(), Denied> {
        if !self.core.config.repair.enabled {
            return Err(Denied::Refused(refusals::repair_off(self.core.id()).text));
        }
        let mut records = ClusterRecords::clone(&self.core.records.load());
        let (_, outcome) = records.apply(u64::MAX, self.core.time.now_ms(), admin);
        match outcome.result {
            Some(admin_outcome::Result::Refused(refusal))
                if refusal.reason == refusals::repair_running(0).name =>
            {
                Err(Denied::Unavailable(refusal_text(&refusal)))
            }
            Some(admin_outcome::Result::Refused(refusal)) => {
                Err(Denied::Refused(refusal_text(&refusal)))
            }
            Some(admin_outcome::Result::Done(_)) | None => Ok(()),
        }
    }

    /// Applies the rate limit, except to a request whose response was lost.
    fn check_rate(&self, public_key: &[u8]) -> Result<(), Denied> {
        let records = self.core.records.load();
        let is_repeated =
            records.running_repair().is_some_and(|repair| repair.public_key == public_key);
        if is_repeated || !self.core.delays_repair() {
            return Ok(());
        }
        let reason = "the cluster has made too many automatic repairs, so this one waits for up to \
                      10 minutes; check the disks and volumes, or run `cluster replace`";
        Err(Denied::Unavailable(reason.to_owned()))
    }

    /// Checks that the sender has the place of a member, and that the cluster commits without it.
    async fn check_place(&self, replica_id: u64) -> Result<(), Denied> {
        let records = self.core.records.load_full();
        let place = records.place_of(replica_id);
        if self.core.member(place).is_none() {
            return Err(Denied::Refused(format!("replica {place} is not a member of the cluster")));
        }
        if let Some(with) = records.replacement_of(place).filter(|with| *with != replica_id)
            && self.core.answers(with).await
        {
            return Err(Denied::Unavailable(refusals::already_replaced(place, with).text));
        }
        match self.core.has_quorum_without(place).await {
            true => Ok(()),
            false => Err(Denied::Unavailable(format!(
                "the other replicas have no quorum without replica {place}"
            ))),
        }
    }

    /// Returns the silent member whose name and address the sender has.
    async fn wiped_member(&self, join: &pb::JoinRequest) -> Result<u64, Denied> {
        let core = &self.core;
        let addr = join.addr.as_str();
        // A member that only this replica cannot reach is not silent.
        if core.leader() != Some(core.id()) {
            return Err(Denied::Unavailable("this replica is not the leader".to_owned()));
        }
        let stored = core.effective_membership();
        let records = core.records.load_full();
        let members = stored.membership().nodes();
        let same = members.filter(|(id, member)| {
            member.name == join.name && member.addr == addr && !records.is_removed(**id)
        });
        // A member and its pending replacement may both match; the latter has the greater id.
        let Some(id) = same.map(|(id, _)| *id).max() else {
            return Err(Denied::Refused(format!(
                "no member has the name {} and the address {addr:.260}, and the rejoin secret \
                 cannot add new members; join with a token from `cluster replace` or `cluster \
                 join-token create`",
                join.name
            )));
        };
        if id == core.id() || core.responsive().contains(&id) || core.answers(id).await {
            return Err(Denied::Unavailable(format!("replica {id} still responds")));
        }
        self.check_listens(addr, &join.public_key).await?;
        Ok(id)
    }

    /// Checks that the owner of `public_key` listens at `addr`. So neither the secret alone nor a
    /// recorded request is enough to get a certificate.
    async fn check_listens(&self, addr: &str, public_key: &[u8]) -> Result<(), Denied> {
        let unreachable = |reason: String| {
            Denied::Unavailable(format!("the leader cannot reach this replica at {addr}: {reason}"))
        };
        let settings = uncertified_client().map_err(|error| unreachable(chain(&error)))?;
        let dialled = self.core.config.dial_overrides.resolve(addr);
        let stream = connect(&dialled, "replica", settings, self.core.timing.connect())
            .await
            .map_err(|error| unreachable(chain(&error)))?;
        let (_, session) = stream.inner().get_ref();
        match session.peer_certificates().and_then(<[_]>::first) {
            Some(certificate) if has_key(certificate, public_key) => Ok(()),
            Some(_) | None => Err(unreachable("another process listens there".to_owned())),
        }
    }
}
