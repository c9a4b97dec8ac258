//! Proposes commands from any replica, applied exactly once. The leader appends to the log: its own
//! commands and those that other replicas forward to it.

use std::time::{Duration, Instant};

use bytes::Bytes;
use hydrascale_peer_proto::raft::v1::proposal::Body;
use hydrascale_peer_proto::raft::v1::{
    Admin, AdminDone, AdminOutcome, ForwardReply, ForwardRequest, Proposal, admin_outcome,
    forward_reply,
};
use openraft::ServerState;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::errors::{ClientWriteError, RaftError};
use prost::Message;

use super::Core;
use crate::error::{AdminError, ProposeError};
use crate::log::records::{level_needed, refusal_text};
use crate::log::type_config::{Command, Response, TypeConfig};
use crate::replication::network::{ConnectionClass, MESSAGE_BYTES_MAX};
use crate::timing::now;

/// Maximum size of a command in bytes: with its metadata and a batch of others it fits into one
/// message.
pub const COMMAND_BYTES_MAX: usize = MESSAGE_BYTES_MAX / 2;

impl Core {
    /// Proposes until this replica has applied the command, the failure is certain, or the timeout
    /// passes. Every attempt uses the same sequence number, so that the command is applied at most
    /// once. `level` is the feature level that the body needs.
    pub(crate) async fn propose(
        &self,
        body: Body,
        level: u32,
        traceparent: &str,
    ) -> Result<Proposed, ProposeError> {
        let proposed = self.propose_until_deadline(body, level, traceparent).await;
        match &proposed {
            Ok(_) => self.counters.proposals_applied.add_one(),
            Err(error) if error.is_outcome_unknown() => self.counters.proposals_unknown.add_one(),
            Err(_) => self.counters.proposals_failed.add_one(),
        }
        proposed
    }

    /// Proposes a change of the cluster's records.
    pub(crate) async fn propose_admin(&self, admin: Admin) -> Result<AdminDone, AdminDenied> {
        let level = level_needed(&admin);
        let proposed =
            self.propose(Body::Admin(admin), level, "").await.map_err(AdminDenied::Propose)?;
        let outcome =
            AdminOutcome::decode(proposed.outcome).ok().and_then(|outcome| outcome.result);
        match outcome {
            Some(admin_outcome::Result::Done(done)) => Ok(done),
            Some(admin_outcome::Result::Refused(refusal)) => {
                Err(AdminDenied::Refused(refusal_text(&refusal)))
            }
            None => Err(AdminDenied::Refused("cannot decode the result".to_owned())),
        }
    }

    async fn propose_until_deadline(
        &self,
        body: Body,
        level: u32,
        traceparent: &str,
    ) -> Result<Proposed, ProposeError> {
        let bytes =
            check_size(&body).inspect_err(|_| self.counters.proposals_too_large.add_one())?;
        self.check_level(level)?;
        let _room = self.reserve_bytes(bytes).await?;
        let began = now();
        let opening =
            tokio::time::timeout(self.config.request_timeout, self.window.open(&self.counters));
        let ticket = opening.await.map_err(|_| ProposeError::NotProposed {
            reason: "too many commands are in flight".to_owned(),
        })?;
        let mut proposal = Proposal {
            stamped_ms: 0,
            time_epoch: 0,
            client_id: client_id(self.id(), self.incarnation),
            seq: ticket.seq(),
            lowest_unacked: 0,
            body: Some(body),
            level,
        };
        let mut attempts = Attempts::default();
        loop {
            if self.has_expired(began) {
                return Err(attempts.give_up());
            }
            if self.stopping.is_cancelled() {
                return Err(attempts.stopped());
            }
            if let Some(reason) = self.refusal()
                && attempts.doubt.is_none()
            {
                return Err(ProposeError::NotProposed { reason });
            }
            proposal.lowest_unacked = ticket.lowest_unacked();
            let target = attempts.hint.take().or_else(|| self.leader());
            let attempt =
                self.attempt(target, proposal.clone(), traceparent, self.time_left(began));
            let appended = tokio::select! {
                biased;
                appended = attempt => appended,
                () = self.expired(began) => Appended::Unknown("not committed in time".to_owned()),
            };
            if let Some(proposed) = attempts.record(target, appended)? {
                return self.applied_here(proposed, began).await;
            }
            self.counters.proposal_retries.add_one();
            if attempts.hint.is_none() {
                self.await_other_leader(target, self.time_left(began)).await;
            }
        }
    }

    /// Rejects commands above the cluster's feature level before they are sent: an older leader
    /// could not detect the level.
    fn check_level(&self, needed: u32) -> Result<(), ProposeError> {
        let active = self.records.load().level();
        if needed <= active {
            return Ok(());
        }
        let supports = |id: u64| match id == self.id() {
            true => self.config.levels.max >= needed,
            false => self.probes.last(id).is_some_and(|answer| answer.levels.max >= needed),
        };
        let stored = self.effective_membership();
        let members = stored.membership().nodes().filter(|(id, _)| !supports(**id));
        let outdated = members.map(|(_, member)| member.name.clone()).collect();
        Err(ProposeError::Level { needed, active, outdated })
    }

    async fn attempt(
        &self,
        target: Option<u64>,
        proposal: Proposal,
        traceparent: &str,
        timeout: Duration,
    ) -> Appended {
        match target {
            None => Appended::NotTaken("no leader is known".to_owned()),
            Some(target) if target == self.id() => self.append_here(proposal, timeout).await,
            Some(target) => tokio::select! {
                biased;
                appended = self.forward(target, proposal, traceparent, timeout) => appended,
                () = self.leader_replaced(target) => {
                    Appended::Unknown("the leader changed during the request".to_owned())
                }
            },
        }
    }

    /// Appends a command if this replica leads, and waits until this replica has applied it. The
    /// leader stamps the command with the cluster time.
    pub(crate) async fn append_here(&self, mut proposal: Proposal, timeout: Duration) -> Appended {
        let known = match &proposal.body {
            Some(Body::Command(_)) => true,
            // An operation of a newer version decodes to `None`, and every replica would halt on
            // it.
            Some(Body::Admin(admin)) => admin.op.is_some(),
            None => false,
        };
        if !known {
            return Appended::Refused(
                "the leader does not support this kind of change; upgrade all replicas first"
                    .to_owned(),
            );
        }
        if let Err(error) = self.check_level(proposal.level) {
            return Appended::Refused(error.to_string());
        }
        self.await_first_lease().await;
        let Some(stamp) = self.stamp() else {
            let reason = "the leader has not compared its clock with a majority yet";
            return Appended::NotTaken(reason.to_owned());
        };
        (proposal.stamped_ms, proposal.time_epoch) = (stamp.ms, stamp.epoch);
        let _registration = self.proposer_spans.register(&proposal);
        let writing = self.raft.client_write(Command(proposal));
        let Ok(written) = tokio::time::timeout(timeout, writing).await else {
            return Appended::Unknown(format!("not committed within {timeout:?}"));
        };
        match written {
            Ok(written) => match written.data {
                Response::Outcome(outcome) => {
                    Appended::Applied { index: written.log_id.index(), outcome }
                }
                Response::Stale => Appended::Stale,
                Response::Empty => Appended::Unknown("the entry returned no result".to_owned()),
            },
            Err(RaftError::APIError(ClientWriteError::ForwardToLeader(forward))) => {
                Appended::NotLeader { leader: forward.leader_id.filter(|id| *id != self.id()) }
            }
            Err(RaftError::APIError(ClientWriteError::LogEntryDiscarded(_))) => {
                Appended::Unknown("the leader changed before the command was committed".to_owned())
            }
            Err(RaftError::APIError(
                error @ (ClientWriteError::ChangeMembershipError(_)
                | ClientWriteError::PreconditionFailed(_)),
            )) => Appended::NotTaken(error.to_string()),
            Err(RaftError::Fatal(fatal)) => Appended::Unknown(fatal.to_string()),
        }
    }

    /// Waits briefly if this replica has just been elected. openraft rejects commands until a quorum
    /// has answered a heartbeat, and a distant proposer would lose a round trip by trying again.
    async fn await_first_lease(&self) {
        let mut receiver = self.raft.metrics();
        let is_new = |metrics: &openraft::RaftMetrics<TypeConfig>| {
            metrics.state == ServerState::Leader
                && metrics.last_quorum_acked.is_none()
                && metrics.membership_config.voter_ids().count() > 1
        };
        let waiting = async {
            while is_new(&receiver.borrow_and_update()) && receiver.changed().await.is_ok() {}
        };
        // Without a lease, the append reports the failure.
        let _ = tokio::time::timeout(self.timing.probe(), waiting).await;
    }

    async fn forward(
        &self,
        target: u64,
        proposal: Proposal,
        traceparent: &str,
        timeout: Duration,
    ) -> Appended {
        self.counters.forwards_sent.add_one();
        let message = ForwardRequest {
            proposal: Some(proposal),
            deadline_ms: u32::try_from(timeout.as_millis()).unwrap_or(u32::MAX),
            traceparent: traceparent.to_owned(),
        };
        let reply = self
            .pool
            .call(
                target,
                ConnectionClass::Log,
                timeout,
                message,
                |mut client, request| async move { client.forward(request).await },
            )
            .await;
        match reply {
            Ok(reply) => self.read_reply(reply),
            Err(error) if error.is_unprocessed() => Appended::NotTaken(error.to_string()),
            Err(error) => Appended::Unknown(error.to_string()),
        }
    }

    fn read_reply(&self, reply: ForwardReply) -> Appended {
        match reply.result {
            Some(forward_reply::Result::Applied(applied)) => {
                Appended::Applied { index: applied.index, outcome: applied.outcome }
            }
            Some(forward_reply::Result::NotLeader(other)) => {
                self.pool.set_address(other.leader, &other.leader_addr);
                Appended::NotLeader { leader: Some(other.leader).filter(|id| *id != 0) }
            }
            Some(forward_reply::Result::Stale(_)) => Appended::Stale,
            Some(forward_reply::Result::Unknown(reason)) => Appended::Unknown(reason),
            Some(forward_reply::Result::Refused(reason)) => Appended::Refused(reason),
            None => Appended::Unknown("cannot decode the leader's response".to_owned()),
        }
    }

    /// Waits until this replica has applied the command, so that the caller reads its own writes.
    async fn applied_here(
        &self,
        proposed: Proposed,
        began: Instant,
    ) -> Result<Proposed, ProposeError> {
        let applied = tokio::select! {
            biased;
            applied = self.wait_applied(proposed.index, self.time_left(began)) => applied,
            () = self.expired(began) => self.wait_applied(proposed.index, Duration::ZERO).await,
        };
        match applied {
            Ok(()) => Ok(proposed),
            Err(behind) => Err(ProposeError::Unknown {
                reason: format!("it is committed at index {}, but {behind}", proposed.index),
            }),
        }
    }
}

/// Result of an attempt to append a command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Appended {
    /// Committed and applied on the leader.
    Applied {
        /// Log index of the command.
        index: u64,
        /// Result that the state machine returned.
        outcome: Bytes,
    },
    /// Not appended: another replica leads, or none.
    NotLeader {
        /// Leader, if known.
        leader: Option<u64>,
    },
    /// Not applied again, and the result of the first execution is no longer stored.
    Stale,
    /// Not appended.
    NotTaken(String),
    /// Not appended, and a retry fails as well.
    Refused(String),
    /// Possibly in the log.
    Unknown(String),
}

/// A committed and locally applied command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Proposed {
    /// Log index up to which this replica has applied the log; it includes the command.
    pub index: u64,
    /// Result that the state machine returned.
    pub outcome: Bytes,
}

/// Error of a change of the cluster's records.
#[derive(Clone, Debug)]
pub(crate) enum AdminDenied {
    /// The cluster rejected the change.
    Refused(String),
    /// The proposal failed or its outcome is unknown.
    Propose(ProposeError),
}

impl From<AdminDenied> for AdminError {
    fn from(denied: AdminDenied) -> Self {
        match denied {
            AdminDenied::Refused(reason) => Self::Refused { reason },
            AdminDenied::Propose(error) => {
                let reason = error.to_string();
                match error {
                    ProposeError::Unknown { .. } => Self::Unknown { reason },
                    ProposeError::TooLarge { .. } | ProposeError::Level { .. } => {
                        Self::Refused { reason }
                    }
                    ProposeError::NotProposed { .. } => Self::Unavailable { reason },
                    ProposeError::Stopped => Self::Stopped,
                }
            }
        }
    }
}

/// Knowledge from the previous attempts.
#[derive(Debug, Default)]
pub(crate) struct Attempts {
    /// Replica to contact next, reported as the leader by the last one.
    pub(crate) hint: Option<u64>,
    /// Reason for which an earlier attempt may have succeeded.
    pub(crate) doubt: Option<String>,
    /// Reason for which the last attempt failed.
    pub(crate) last: String,
    /// Leader that the last contacted replica reported.
    reported: Option<u64>,
}

impl Attempts {
    /// Records the result of an attempt on `target`. Returns the command if it was applied.
    ///
    /// # Errors
    /// Another attempt cannot succeed.
    fn record(
        &mut self,
        target: Option<u64>,
        appended: Appended,
    ) -> Result<Option<Proposed>, ProposeError> {
        match appended {
            Appended::Applied { index, outcome } => return Ok(Some(Proposed { index, outcome })),
            Appended::NotLeader { leader } => self.redirected(target, leader),
            Appended::NotTaken(reason) => self.failed(reason),
            Appended::Unknown(reason) => self.doubt = Some(reason),
            Appended::Refused(reason) => {
                self.failed(reason);
                return Err(std::mem::take(self).give_up());
            }
            Appended::Stale => {
                return Err(ProposeError::Unknown {
                    reason: "already applied, but the result is no longer stored".to_owned(),
                });
            }
        }
        Ok(None)
    }

    /// Follows a hint once; two replicas that name each other must not be contacted in a tight
    /// loop.
    pub(crate) fn redirected(&mut self, target: Option<u64>, leader: Option<u64>) {
        let named = leader.map_or_else(|| "no leader".to_owned(), |id| format!("replica {id}"));
        self.last = format!("the contacted replica is not the leader and reports {named}");
        let repeated = std::mem::replace(&mut self.reported, leader) == leader;
        self.hint = leader.filter(|leader| !repeated && Some(*leader) != target);
    }

    /// Records an attempt that failed for another reason than a change of the leader.
    pub(crate) fn failed(&mut self, reason: String) {
        self.last = reason;
        self.reported = None;
    }

    fn give_up(self) -> ProposeError {
        match self.doubt {
            Some(reason) => ProposeError::Unknown { reason },
            None => ProposeError::NotProposed { reason: self.last },
        }
    }

    fn stopped(self) -> ProposeError {
        match self.doubt {
            Some(reason) => ProposeError::Unknown { reason },
            None => ProposeError::Stopped,
        }
    }
}

fn check_size(body: &Body) -> Result<usize, ProposeError> {
    let bytes = match body {
        Body::Command(command) => command.len(),
        Body::Admin(admin) => admin.encoded_len(),
    };
    if bytes > COMMAND_BYTES_MAX {
        return Err(ProposeError::TooLarge { bytes, max: COMMAND_BYTES_MAX });
    }
    Ok(bytes)
}

/// Returns the id of the proposer, a different one for each start of a replica: sequence numbers
/// restart each time, and commands left in flight by an earlier start must not be mistaken for new
/// ones.
fn client_id(replica_id: u64, incarnation: u64) -> Bytes {
    let id: u128 = (u128::from(replica_id) << 64) | u128::from(incarnation);
    Bytes::copy_from_slice(&id.to_be_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_hint_is_followed_once_and_never_back_to_the_same_replica() {
        let mut attempts = Attempts::default();
        attempts.redirected(Some(1), Some(2));
        assert_eq!(attempts.hint.take(), Some(2));
        attempts.redirected(Some(2), Some(2));
        assert_eq!(attempts.hint, None);
        attempts.redirected(Some(2), Some(1));
        assert_eq!(attempts.hint.take(), Some(1));
        attempts.redirected(Some(2), Some(1));
        assert_eq!(attempts.hint, None);
    }

    #[test]
    fn a_hint_is_followed_although_the_last_error_ends_with_the_name_of_that_replica() {
        let mut attempts = Attempts::default();
        attempts.failed("cannot reach replica 2".to_owned());
        attempts.redirected(Some(1), Some(2));
        assert_eq!(attempts.hint, Some(2));
    }

    #[test]
    fn one_doubtful_attempt_makes_the_end_doubtful() {
        assert!(!Attempts::default().give_up().is_outcome_unknown());
        let doubt = Some("broken".to_owned());
        let attempts = Attempts { doubt, ..Attempts::default() };
        assert!(attempts.give_up().is_outcome_unknown());
    }

    #[test]
    fn every_start_of_every_replica_is_another_proposer() {
        assert_ne!(client_id(1, 2), client_id(2, 1));
        assert_ne!(client_id(1, 1), client_id(1, 2));
        assert_eq!(client_id(1, 1).len(), 16);
    }
}
