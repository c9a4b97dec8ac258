//! Changes of the voters: removal, promotion, demotion and replacement. Each change is recorded
//! first and made afterwards, so that a new leader can complete it.
//!
//! Callers must hold the lock [`Core::membership`].

use std::collections::BTreeSet;

use futures::future::join_all;
use hydrascale_peer_proto::raft::v1::{
    Admin, ChangeVote, IdentifyRequest, RemoveReplica, ReplaceMember, ReplaceReplica, SetVoting,
    admin,
};
use openraft::alias::StoredMembershipOf;
use openraft::errors::{ClientWriteError, RaftError};
use openraft::{ChangeMembers, Precondition};

use crate::log::records::Duty;
use crate::log::records::refusals::was_removed;
use crate::log::type_config::{Member, TypeConfig};
use crate::membership::members::ManageResult;
use crate::replication::core::Core;

type Stored = StoredMembershipOf<TypeConfig>;

impl Core {
    /// Removes a replica permanently.
    pub(super) async fn remove(&self, id: u64, expected: Option<u64>) -> Result<u64, ManageResult> {
        let stored = self.effective_membership();
        let records = self.records.load_full();
        let removed = records.is_removed(id);
        let is_member = stored.membership().get_node(&id).is_some();
        if !is_member && !removed && !records.is_assigned(id) {
            return Err(no_member(id));
        }
        if is_member && !removed {
            check_expected(&stored, expected)?;
            self.check_without(&stored, id).await?;
        }
        self.step_down_if_target(id).await?;
        if !removed {
            let op = admin::Op::RemoveReplica(RemoveReplica { replica_id: id });
            self.record(op).await?;
        }
        if is_member {
            recorded(self.drop_member(id).await)?;
        }
        Ok(self.id())
    }

    /// Makes a member a voter once it has caught up, or makes it a learner.
    pub(super) async fn change_vote(
        &self,
        change: &ChangeVote,
        expected: Option<u64>,
    ) -> Result<u64, ManageResult> {
        let (id, voting) = (change.replica_id, change.voting);
        let stored = self.effective_membership();
        let ends = !voting && stored.voter_ids().any(|voter| voter == id);
        let records = self.records.load_full();
        if records.is_removed(id) {
            return Err(ManageResult::Refused(was_removed(id).text));
        }
        if stored.membership().get_node(&id).is_none() {
            return Err(no_member(id));
        }
        let as_wanted = records.duty(id) == Duty::new(voting, change.spare);
        if !as_wanted {
            check_expected(&stored, expected)?;
            if ends {
                self.check_without(&stored, id).await?;
            }
        }
        if ends {
            self.step_down_if_target(id).await?;
        }
        if !as_wanted {
            let op =
                admin::Op::SetVoting(SetVoting { replica_id: id, voting, spare: change.spare });
            self.record(op).await?;
        }
        // A learner that is to vote is promoted once it has caught up.
        if ends {
            recorded(self.demote(id).await)?;
        }
        Ok(self.id())
    }

    /// Replaces a member with a learner once the learner has caught up.
    pub(super) async fn replace(
        &self,
        replace: &ReplaceMember,
        expected: Option<u64>,
    ) -> Result<u64, ManageResult> {
        let (old, with) = (replace.replica_id, replace.with);
        let stored = self.effective_membership();
        let voters: BTreeSet<u64> = stored.voter_ids().collect();
        let records = self.records.load_full();
        if records.replacement_of(old) == Some(with) {
            return Ok(self.id());
        }
        for id in [old, with] {
            if stored.membership().get_node(&id).is_none() {
                return Err(no_member(id));
            }
        }
        if voters.contains(&with) {
            return Err(ManageResult::Refused(format!(
                "replica {with} is already a voter and cannot replace another replica; remove \
                 replica {old} instead"
            )));
        }
        check_expected(&stored, expected)?;
        if voters.contains(&old) {
            let after = swapped(&voters, old, with);
            self.check_next(&after).await?;
        }
        let op = admin::Op::ReplaceReplica(ReplaceReplica { replica_id: old, with });
        self.record(op).await?;
        Ok(self.id())
    }

    /// Transfers leadership if `id` is this leader: it must not remove its own vote, because it
    /// would lead a cluster that it does not belong to. The next leader makes the change.
    async fn step_down_if_target(&self, id: u64) -> Result<(), ManageResult> {
        if id != self.id() {
            return Ok(());
        }
        let leader = self.move_leadership(None, &[]).await?;
        Err(ManageResult::NotLeader { leader: Some(leader) })
    }

    async fn record(&self, op: admin::Op) -> Result<(), ManageResult> {
        let recorded = self.propose_admin(Admin { op: Some(op) }).await;
        recorded.map(drop).map_err(ManageResult::from)
    }

    /// Checks that the cluster can still commit without the voter `id`.
    async fn check_without(&self, stored: &Stored, id: u64) -> Result<(), ManageResult> {
        let mut next: BTreeSet<u64> = stored.voter_ids().collect();
        if !next.remove(&id) {
            return Ok(());
        }
        self.check_next(&next).await
    }

    /// Checks that the cluster can commit with the voters `next`, and also after all recorded
    /// changes: voters that are about to leave count until then, but the cluster must not depend on
    /// them. Probes all of them now, since an earlier response does not prove that they still run.
    async fn check_next(&self, next: &BTreeSet<u64>) -> Result<(), ManageResult> {
        let others = next.iter().copied().filter(|id| *id != self.id());
        let asked = others.map(|id| async move { (id, self.answers(id).await) });
        let silent = join_all(asked).await.into_iter();
        // A voter that responds but stores nothing is of no more use than a silent one.
        let view = self.view();
        let silent: BTreeSet<u64> = silent
            .filter(|(id, answers)| !answers || view.store_time(self.id(), *id).is_none())
            .map(|(id, _)| id)
            .collect();
        let records = self.records.load();
        let stays = |id: &u64| !records.must_not_vote(*id);
        let last: BTreeSet<u64> = next.iter().copied().filter(stays).collect();
        let checked = survives(next, &silent).and_then(|()| survives(&last, &silent));
        checked.map_err(|error| ManageResult::Refused(error.to_string()))
    }

    /// Returns true if a replica responds to this one now.
    pub(super) async fn answers(&self, id: u64) -> bool {
        let asked = IdentifyRequest::default();
        let identified = self.pool.identify(id, self.timing.probe(), asked).await;
        identified.is_ok()
    }

    /// Removes a removed replica from the membership.
    pub(super) async fn drop_member(&self, id: u64) -> Result<(), ManageResult> {
        let stored = self.effective_membership();
        let voter = stored.voter_ids().any(|voter| voter == id);
        self.check_without(&stored, id).await?;
        let ids = BTreeSet::from([id]);
        let change =
            if voter { ChangeMembers::RemoveVoters(ids) } else { ChangeMembers::RemoveNodes(ids) };
        self.change_membership(&stored, change, false).await?;
        tracing::info!(replica.id = id, "replica removed from the membership");
        Ok(())
    }

    /// Makes a voter a learner.
    pub(super) async fn demote(&self, id: u64) -> Result<(), ManageResult> {
        let stored = self.effective_membership();
        self.check_without(&stored, id).await?;
        let change = ChangeMembers::RemoveVoters(BTreeSet::from([id]));
        self.change_membership(&stored, change, true).await?;
        tracing::info!(replica.id = id, "replica demoted to non-voting");
        Ok(())
    }

    /// Makes a learner a voter.
    pub(super) async fn promote(&self, seen: &Stored, id: u64) -> Result<(), ManageResult> {
        let change = ChangeMembers::AddVoterIds(BTreeSet::from([id]));
        self.change_membership(seen, change, true).await?;
        tracing::info!(replica.id = id, "replica promoted to voter");
        Ok(())
    }

    /// Replaces a voter with a learner in one change, so that there is never an additional voter
    /// while the old one does not respond.
    pub(super) async fn swap(&self, old: u64, with: u64) -> Result<(), ManageResult> {
        let stored = self.effective_membership();
        let voters: BTreeSet<u64> = stored.voter_ids().collect();
        let after = swapped(&voters, old, with);
        self.check_next(&after).await?;
        self.step_down_if_target(old).await?;
        let op = admin::Op::RemoveReplica(RemoveReplica { replica_id: old });
        self.record(op).await?;
        if !voters.contains(&old) {
            return self.drop_member(old).await;
        }
        let change = ChangeMembers::ReplaceAllVoters(after);
        self.change_membership(&stored, change, false).await?;
        tracing::info!(replica.id = with, replaced = old, "replica replaced another one");
        Ok(())
    }

    /// Completes a joint membership change that an earlier leader started.
    pub(super) async fn finish_joint(&self, seen: &Stored) -> Result<(), ManageResult> {
        let change = ChangeMembers::AddVoterIds(BTreeSet::new());
        self.change_membership(seen, change, true).await
    }

    /// Changes the membership if it is still `seen`.
    pub(super) async fn change_membership(
        &self,
        seen: &Stored,
        change: ChangeMembers<u64, Member>,
        retain: bool,
    ) -> Result<(), ManageResult> {
        let last_membership_log_id = *seen.log_id();
        let unchanged = Precondition::LastMembershipLogId { last_membership_log_id };
        match self.raft.change_membership_if(change, retain, [unchanged]).await {
            Ok(_) => Ok(()),
            Err(RaftError::APIError(
                ClientWriteError::ForwardToLeader(forward)
                | ClientWriteError::LogEntryDiscarded(forward),
            )) => Err(ManageResult::NotLeader { leader: forward.leader_id }),
            Err(RaftError::APIError(
                error @ (ClientWriteError::ChangeMembershipError(_)
                | ClientWriteError::PreconditionFailed(_)),
            )) => Err(ManageResult::Unavailable(error.to_string())),
            Err(RaftError::Fatal(fatal)) => Err(ManageResult::Unknown(fatal.to_string())),
        }
    }
}

/// Converts the result of a change that is recorded, so that the current or a later leader makes
/// it: a rejection means success, and every other error an unknown outcome.
fn recorded(done: Result<(), ManageResult>) -> Result<(), ManageResult> {
    match done {
        Err(ManageResult::Refused(reason)) => {
            tracing::warn!(reason, "membership change recorded, waiting until it is safe");
            Ok(())
        }
        Err(ManageResult::Unavailable(reason)) => Err(ManageResult::Unknown(reason)),
        Err(ManageResult::NotLeader { .. }) => Err(ManageResult::Unknown(
            "the leader changed after the change was recorded".to_owned(),
        )),
        done => done,
    }
}

fn no_member(id: u64) -> ManageResult {
    ManageResult::Refused(format!(
        "replica {id} is not a member of the cluster; `cluster status` lists the members"
    ))
}

/// Compares the membership with the expected one, so that a decision based on another membership
/// has no effect.
fn check_expected(stored: &Stored, expected: Option<u64>) -> Result<(), ManageResult> {
    let now = stored.log_id().map_or(0, |log| log.index());
    match expected {
        Some(expected) if expected != now => Err(ManageResult::Refused(format!(
            "the membership has changed (it is {now}, not {expected}); check `cluster status` and \
             try again"
        ))),
        Some(_) | None => Ok(()),
    }
}

fn swapped(voters: &BTreeSet<u64>, old: u64, with: u64) -> BTreeSet<u64> {
    let mut after = voters.clone();
    after.remove(&old);
    after.insert(with);
    after
}

/// Checks that these voters can commit although those in `silent` do not respond.
///
/// # Errors
/// The reason, and the remedy.
fn survives(after: &BTreeSet<u64>, silent: &BTreeSet<u64>) -> Result<(), QuorumError> {
    if after.is_empty() {
        return Err(QuorumError::LastVoter);
    }
    let silent: Vec<String> = after.intersection(silent).map(u64::to_string).collect();
    let needed = after.len() / 2 + 1;
    let answering = after.len() - silent.len();
    if answering >= needed {
        return Ok(());
    }
    Err(QuorumError::TooFew { voters: after.len(), answering, needed, silent })
}

/// Reason why a set of voters could not commit.
#[derive(Debug, thiserror::Error)]
enum QuorumError {
    #[error("this is the last voter; add or promote another replica first")]
    LastVoter,
    #[error(
        "this would leave {voters} voters, of which {answering} respond and {needed} are needed to \
         commit changes; make replica {} reachable, or remove it first",
        .silent.join(" and ")
    )]
    TooFew { voters: usize, answering: usize, needed: usize, silent: Vec<String> },
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(after: &[u64], silent: &[u64]) -> Result<(), String> {
        let set = |ids: &[u64]| ids.iter().copied().collect();
        survives(&set(after), &set(silent)).map_err(|error| error.to_string())
    }

    #[test]
    fn the_remaining_voters_must_have_a_quorum_without_the_silent_ones() {
        assert_eq!(check(&[1, 2], &[]), Ok(()));
        assert_eq!(check(&[1, 2, 3], &[3]), Ok(()));
        assert_eq!(check(&[1], &[]), Ok(()));
        let refused = check(&[1, 3], &[3]).unwrap_err();
        assert!(refused.contains("2 voters, of which 1 respond and 2 are needed"), "{refused}");
        assert!(refused.contains("make replica 3 reachable"), "{refused}");
        let refused = check(&[1, 2, 3, 4], &[3, 4]).unwrap_err();
        assert!(refused.contains("replica 3 and 4 reachable"), "{refused}");
        assert!(check(&[], &[]).unwrap_err().contains("last voter"));
        // Replicas that do not vote do not count.
        assert_eq!(check(&[1, 2], &[3]), Ok(()));
    }
}
