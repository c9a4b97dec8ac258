//! Intended roles of members: non-voting replicas, replacements and removed replicas.

use hydrascale_machine::Reason;
use hydrascale_peer_proto::raft::v1::{
    NonVotingRow, RemoveReplica, RemovedReplicaRow, ReplaceReplica, ReplacementRow, SetVoting,
};

use super::refusals::{self, already_replaced, was_removed};
use super::{
    Applied, ClusterRecords, NON_VOTING_PREFIX, REMOVED_PREFIX, REPLACEMENT_PREFIX, numbered, put,
};
use crate::RowWrite;

/// Intended role of a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Duty {
    Voter,
    NonVoting,
    /// Non-voting until it takes the vote of a dead voter.
    Spare,
}

impl Duty {
    /// Converts the two flags of a message.
    pub(crate) fn new(voting: bool, spare: bool) -> Self {
        match (voting, spare) {
            (true, _) => Self::Voter,
            (false, false) => Self::NonVoting,
            (false, true) => Self::Spare,
        }
    }
}

impl ClusterRecords {
    /// Returns the intended role of a member.
    pub(crate) fn duty(&self, replica_id: u64) -> Duty {
        let duty = self.non_voting.get(&replica_id);
        duty.copied().unwrap_or(Duty::Voter)
    }

    /// Returns true if the replica was permanently removed.
    pub(crate) fn is_removed(&self, replica_id: u64) -> bool {
        self.removed.contains(&replica_id)
    }

    /// Returns the permanently removed replicas.
    pub(crate) fn removed(&self) -> impl Iterator<Item = u64> + '_ {
        self.removed.iter().copied()
    }

    /// Returns true if the member must remain a learner even after it has caught up.
    pub(crate) fn is_non_voting(&self, replica_id: u64) -> bool {
        self.non_voting.contains_key(&replica_id)
    }

    /// Returns true if the replica must not vote: it was removed, or it is non-voting.
    pub(crate) fn must_not_vote(&self, replica_id: u64) -> bool {
        self.is_removed(replica_id) || self.is_non_voting(replica_id)
    }

    /// Returns pairs of (replaced replica, its replacement).
    pub(crate) fn replacements(&self) -> impl Iterator<Item = (u64, u64)> + '_ {
        self.replacements.iter().map(|(old, with)| (*old, *with))
    }

    /// Returns the replacement of a replica.
    pub(crate) fn replacement_of(&self, replica_id: u64) -> Option<u64> {
        self.replacements.get(&replica_id).copied()
    }

    /// Returns the replicas that `replica_id` replaces or has replaced.
    pub(crate) fn replaces(&self, replica_id: u64) -> impl Iterator<Item = u64> + '_ {
        let all = self.replacements();
        all.filter(move |(_, with)| *with == replica_id).map(|(old, _)| old)
    }

    /// Returns true if the records show that the id was assigned to a replica, which need not be a
    /// member.
    pub(crate) fn is_assigned(&self, replica_id: u64) -> bool {
        self.joined().any(|joined| joined == replica_id)
            || self.replaces(replica_id).next().is_some()
            || self.is_non_voting(replica_id)
    }

    pub(super) fn set_voting(&mut self, op: &SetVoting) -> Applied {
        if self.is_removed(op.replica_id) {
            return Err(was_removed(op.replica_id));
        }
        let duty = Duty::new(op.voting, op.spare);
        Ok((self.note_duty(op.replica_id, duty), op.replica_id))
    }

    pub(super) fn replace_replica(&mut self, op: &ReplaceReplica) -> Applied {
        let writes = self.note_replacement(op.replica_id, op.with)?;
        Ok((writes, op.with))
    }

    /// Records a replacement. Returns an error if it is not possible, for a joining replica as well
    /// as for a member.
    pub(super) fn note_replacement(
        &mut self,
        old: u64,
        with: u64,
    ) -> Result<Vec<RowWrite>, Reason> {
        if let Some(other) = self.replacement_of(old) {
            if other == with {
                return Ok(Vec::new());
            }
            return Err(already_replaced(old, other));
        }
        if old == with {
            return Err(refusals::replaces_itself(old));
        }
        for id in [old, with] {
            if self.is_removed(id) {
                return Err(was_removed(id));
            }
        }
        if let Some(another) = self.replaces(with).find(|id| !self.is_removed(*id)) {
            return Err(refusals::replaces_another(with, another));
        }
        self.replacements.insert(old, with);
        let row = ReplacementRow { replica_id: old, with };
        let mut writes = vec![put(numbered(REPLACEMENT_PREFIX, old), &row)];
        writes.extend(self.note_duty(with, self.duty(old)));
        Ok(writes)
    }

    pub(super) fn note_duty(&mut self, replica_id: u64, duty: Duty) -> Vec<RowWrite> {
        if self.duty(replica_id) == duty {
            return Vec::new();
        }
        let key = numbered(NON_VOTING_PREFIX, replica_id);
        if duty == Duty::Voter {
            self.non_voting.remove(&replica_id);
            return vec![RowWrite::Delete(key)];
        }
        self.non_voting.insert(replica_id, duty);
        let spare = duty == Duty::Spare;
        vec![put(key, &NonVotingRow { replica_id, spare })]
    }

    pub(super) fn remove_replica(
        &mut self,
        now_ms: i64,
        op: &RemoveReplica,
    ) -> (Vec<RowWrite>, u64) {
        let replica_id = op.replica_id;
        if !self.removed.insert(replica_id) {
            return (Vec::new(), replica_id);
        }
        let row = RemovedReplicaRow { replica_id, removed_at_ms: now_ms };
        let mut writes = vec![put(numbered(REMOVED_PREFIX, replica_id), &row)];
        writes.extend(self.note_duty(replica_id, Duty::Voter));
        writes.extend(self.forget_repair_settings(replica_id));
        // The removed replica can no longer replace others, so they can get a new replacement.
        let places: Vec<u64> = self.replaces(replica_id).collect();
        for old in places {
            self.replacements.remove(&old);
            writes.push(RowWrite::Delete(numbered(REPLACEMENT_PREFIX, old)));
        }
        (writes, replica_id)
    }
}
