//! Confirmation of the leadership by heartbeats of a read's own. openraft has one heartbeat in
//! flight for each follower, so its confirmation can take two round trips.

use std::collections::BTreeSet;
use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use hydrascale_peer_proto::raft::v1::{AppendRequest, append_reply};
use openraft::ReadPolicy;

use super::{Core, OVERLAP_AFTER};
use crate::log::codec::{Vote, vote_to_proto};
use crate::replication::network::ConnectionClass;

impl Core {
    /// Returns the read index once a quorum has accepted a heartbeat that was sent after this call.
    pub(super) async fn ask_voters(&self, timeout: Duration) -> Option<u64> {
        tokio::time::sleep(OVERLAP_AFTER).await;
        // The lease only provides the index without waiting. The heartbeats below confirm it.
        let linearizer = self.raft.get_read_linearizer(ReadPolicy::LeaseRead).await.ok()?;
        let read = linearizer.read_log_id();
        let vote = Vote::new_committed(read.committed_leader_id().term, self.id());
        let reading = self.raft.with_raft_state(move |state| {
            let membership = state.membership_state.effective().membership();
            (*state.vote_ref() == vote).then(|| membership.get_joint_config().clone())
        });
        let configs = reading.await.ok()??;
        let mut accepted = BTreeSet::from([self.id()]);
        let voters = BTreeSet::from_iter(configs.iter().flatten().copied());
        let mut answers: FuturesUnordered<_> = voters
            .difference(&accepted)
            .map(|voter| self.ask_voter(*voter, vote, timeout))
            .collect();
        while !is_quorum(&configs, &accepted) {
            accepted.extend(answers.next().await?);
        }
        Some(read.index())
    }

    /// Returns the voter if it accepts an empty heartbeat, and thus knows no later leader.
    async fn ask_voter(&self, voter: u64, vote: Vote, timeout: Duration) -> Option<u64> {
        let message = AppendRequest { vote: Some(vote_to_proto(&vote)), ..Default::default() };
        let call = self.pool.call(
            voter,
            ConnectionClass::Control,
            timeout,
            message,
            |mut client, request| async move { client.heartbeat(request).await },
        );
        matches!(call.await.ok()?.result?, append_reply::Result::Matched(_)).then_some(voter)
    }
}

fn is_quorum(configs: &[BTreeSet<u64>], accepted: &BTreeSet<u64>) -> bool {
    configs.iter().all(|voters| voters.intersection(accepted).count() > voters.len() / 2)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_membership_change_needs_a_majority_of_the_old_and_of_the_new_voters() {
        let configs = [BTreeSet::from([1, 2, 3]), BTreeSet::from([2, 3, 4, 5])];
        assert!(!is_quorum(&configs, &[1, 2, 3].into()));
        assert!(!is_quorum(&configs, &[3, 4, 5].into()));
        assert!(is_quorum(&configs, &[2, 3, 4].into()));
    }
}
