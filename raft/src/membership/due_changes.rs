//! Decides which membership changes are due, from the cluster's records and the state that the
//! leader observes.

use std::collections::BTreeSet;

use crate::log::records::ClusterRecords;

/// One change of the membership.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum MembershipChange {
    /// A learner replaces a member.
    Replace { old: u64, with: u64 },
    /// A removed replica leaves the membership.
    Remove(u64),
    /// A voter becomes a learner.
    Demote(u64),
    /// A learner becomes a voter.
    Promote(u64),
}

/// State of the cluster as observed by its leader.
#[derive(Debug, Default)]
pub(super) struct ClusterView {
    /// Id of the leader. It does not remove its own vote; the next leader does.
    pub(super) own: u64,
    pub(super) members: BTreeSet<u64>,
    pub(super) voters: BTreeSet<u64>,
    /// Replicas that responded recently.
    pub(super) responsive: BTreeSet<u64>,
    /// Learners that have caught up with the log.
    pub(super) caught_up: BTreeSet<u64>,
}

/// Returns all due changes in the order in which to try them. Replicas that do not respond come
/// first: the vote of a responding one may be needed to remove one that does not.
pub(super) fn due_changes(records: &ClusterRecords, seen: &ClusterView) -> Vec<MembershipChange> {
    let silent_first = |ids: Vec<u64>| {
        let (responsive, silent): (Vec<u64>, Vec<u64>) =
            ids.into_iter().partition(|id| seen.responsive.contains(id));
        silent.into_iter().chain(responsive)
    };
    // A replica that returns after its repair was given up waits for the running one.
    let is_late = |id: u64| records.running_repair().is_some() && records.is_abandoned(id);
    let fit = |id: &u64| seen.caught_up.contains(id) && !records.is_removed(*id) && !is_late(*id);
    let swaps = records
        .replacements()
        .filter(|(old, with)| seen.members.contains(old) && fit(with))
        .map(|(old, with)| MembershipChange::Replace { old, with });
    let others = |ids: &BTreeSet<u64>, wanted: &dyn Fn(u64) -> bool| -> Vec<u64> {
        let ids = ids.iter().copied();
        ids.filter(|id| *id != seen.own && wanted(*id)).collect()
    };
    let removed = others(&seen.members, &|id| records.is_removed(id));
    let demoted = others(&seen.voters, &|id| records.is_non_voting(id));
    let waits_for_place = |id: u64| records.replaces(id).any(|old| seen.members.contains(&old));
    let promoted = seen
        .caught_up
        .iter()
        .copied()
        .filter(|id| !records.must_not_vote(*id) && !waits_for_place(*id));
    swaps
        .chain(silent_first(removed).map(MembershipChange::Remove))
        .chain(silent_first(demoted).map(MembershipChange::Demote))
        .chain(promoted.map(MembershipChange::Promote))
        .collect()
}

#[cfg(test)]
mod tests {
    use hydrascale_peer_proto::raft::v1::{Admin, RemoveReplica, ReplaceReplica, SetVoting, admin};

    use super::*;

    fn recorded(ops: impl IntoIterator<Item = admin::Op>) -> ClusterRecords {
        let mut records = ClusterRecords::default();
        for op in ops {
            records.apply(9, 0, &Admin { op: Some(op) });
        }
        records
    }

    fn remove(replica_id: u64) -> admin::Op {
        admin::Op::RemoveReplica(RemoveReplica { replica_id })
    }

    fn replace(replica_id: u64, with: u64) -> admin::Op {
        admin::Op::ReplaceReplica(ReplaceReplica { replica_id, with })
    }

    fn demote(replica_id: u64) -> admin::Op {
        admin::Op::SetVoting(SetVoting { replica_id, voting: false, spare: false })
    }

    /// Observes a cluster led by 1, with the voters 1 to 3 and the learners 4 to 6.
    fn seen(responsive: &[u64], caught_up: &[u64]) -> ClusterView {
        ClusterView {
            own: 1,
            members: (1..=6).collect(),
            voters: (1..=3).collect(),
            responsive: responsive.iter().copied().collect(),
            caught_up: caught_up.iter().copied().collect(),
        }
    }

    #[test]
    fn the_removal_of_a_silent_voter_does_not_wait_for_that_of_one_that_answers() {
        let records = recorded([remove(2), remove(3)]);
        let both = [MembershipChange::Remove(3), MembershipChange::Remove(2)];
        assert_eq!(due_changes(&records, &seen(&[2], &[])), both);
        let records = recorded([demote(2), demote(3), demote(1)]);
        let both = [MembershipChange::Demote(3), MembershipChange::Demote(2)];
        assert_eq!(due_changes(&records, &seen(&[2], &[])), both);
    }

    #[test]
    fn one_replacement_that_must_wait_holds_up_no_other() {
        let records = recorded([replace(2, 4), replace(3, 5)]);
        let both = [
            MembershipChange::Replace { old: 2, with: 4 },
            MembershipChange::Replace { old: 3, with: 5 },
        ];
        assert_eq!(
            due_changes(&records, &seen(&[], &[4, 5, 6])),
            [both[0], both[1], MembershipChange::Promote(6)]
        );
        assert_eq!(due_changes(&records, &seen(&[], &[5])), [both[1]]);
    }

    #[test]
    fn a_removed_learner_is_neither_promoted_nor_put_into_a_place() {
        let records = recorded([replace(2, 4), remove(4), remove(5), demote(6)]);
        let leaves = [MembershipChange::Remove(4), MembershipChange::Remove(5)];
        assert_eq!(due_changes(&records, &seen(&[4, 5], &[4, 5, 6])), leaves);
    }
}
