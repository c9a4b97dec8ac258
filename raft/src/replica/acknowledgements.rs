//! Signs of life of the members, for an application that must react sooner than the status changes.

use std::collections::BTreeMap;

use openraft::async_runtime::Instant as _;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::{ServerState, TokioInstant};

use super::Replica;
use crate::ReplicaId;

/// Newest heartbeats that the members have acknowledged to the leader. They are only compared for
/// equality, so a leap of the leader's clock has no effect.
#[derive(Clone, Debug)]
pub struct Acknowledgements {
    of_majority: Option<TokioInstant>,
    /// The leader's own entry is that of the majority.
    of_members: BTreeMap<u64, Option<TokioInstant>>,
}

impl Acknowledgements {
    /// Returns for each member, including the leader, true if it has answered since `earlier`.
    /// Returns `None` if no majority has answered: the cause may then be the leader itself.
    pub fn since(&self, earlier: &Self) -> Option<BTreeMap<ReplicaId, bool>> {
        let is_new = |id, at: &Option<_>| at.is_some() && earlier.of_members.get(id) != Some(at);
        let answers = self.of_members.iter().map(|(id, at)| (ReplicaId(*id), is_new(id, at)));
        (self.of_majority != earlier.of_majority).then(|| answers.collect())
    }
}

impl Replica {
    /// Returns the current acknowledgements; `None` unless this replica leads.
    pub fn acknowledgements(&self) -> Option<Acknowledgements> {
        let core = &self.inner.core;
        let receiver = core.raft.metrics();
        let metrics = receiver.borrow_watched();
        if metrics.state != ServerState::Leader {
            return None;
        }
        let of_majority = match metrics.membership_config.voter_ids().count() {
            0 | 1 => Some(TokioInstant::now()),
            _ => metrics.last_quorum_acked.map(|at| *at),
        };
        let members = metrics.heartbeat.iter().flatten().map(|(id, at)| {
            // A distant member is not silent while its response may only await a retransmission.
            let allowance = core.timing.allowance(core.round_trip_to(*id));
            (*id, at.map(|at| *at + allowance).min(of_majority))
        });
        Some(Acknowledgements {
            of_majority,
            of_members: members.chain([(metrics.id, of_majority)]).collect(),
        })
    }

    /// Returns true if the host of a member refuses connections to its port, as it does after the
    /// end of the member's process.
    pub async fn is_refused_by(&self, member: ReplicaId) -> bool {
        self.inner.core.pool.is_refused(member.0).await
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn a_pause_of_the_leader_is_no_silence_of_a_member() {
        let start = TokioInstant::now();
        let at = |seconds: [u64; 3]| {
            let [own, second, third] =
                seconds.map(|offset| Some(start + Duration::from_secs(offset)));
            Acknowledgements {
                of_majority: own,
                of_members: [(1, own), (2, second), (3, third), (4, None)].into(),
            }
        };
        let answers = at([1, 1, 0]).since(&at([0, 0, 0])).unwrap();
        assert!(answers.into_values().eq([true, true, false, false]));
        assert_eq!(at([1, 1, 0]).since(&at([1, 1, 0])), None);
    }
}
