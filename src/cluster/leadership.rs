//! The definition of "this replica leads", and the tasks that run only while it does.

use std::sync::Arc;
use std::time::Duration;

use hydrascale_runtime::timers::next_tick;

use super::consensus::Consensus;
use super::handle::{Cluster, ThisReplica};

/// Longest delay between a change of leadership and the start or stop of the leader's tasks.
const CHECK_INTERVAL: Duration = Duration::from_millis(250);

impl Cluster {
    /// Returns true if this replica is the Raft leader and has no outage. The role is not enough: a
    /// leader whose disk hangs does not learn that it was replaced.
    ///
    /// Use it right before an effect outside the cluster. For other work, add a
    /// [job](crate::JOBS) or use [`Self::while_leading`].
    pub fn leads(&self) -> bool {
        self.inner.replica.leading_term(&*self.inner.consensus).is_some()
    }

    /// Starts `task` each time this replica begins to lead, and drops it when the replica no longer
    /// does. On a follower it uses no timer. Returns only if the task does.
    pub async fn while_leading<F: Future<Output = ()>>(
        &self,
        name: &'static str,
        task: impl Fn() -> F,
    ) {
        let mut terms = self.inner.replica.leadership.subscribe();
        // This handle owns the sender, so the channel stays open.
        while terms.wait_for(|term| term.is_some()).await.is_ok() {
            tracing::debug!(name, tailnet.id = self.state().id().0, "leader task started");
            tokio::select! {
                biased;
                _ = terms.changed() => {}
                // Boxed, so that followers do not reserve the memory.
                () = Box::pin(task()) => return,
            }
        }
    }
}

impl ThisReplica {
    /// Publishes the changes of leadership to the handles of all tailnets. Never returns.
    pub(super) async fn watch_leadership(self: Arc<Self>, consensus: Arc<dyn Consensus>) {
        loop {
            self.leadership.set(self.leading_term(&*consensus));
            next_tick(CHECK_INTERVAL).await;
            if self.leadership.get().is_none() {
                consensus.await_leader_role().await;
            }
        }
    }

    fn leading_term(&self, consensus: &dyn Consensus) -> Option<u64> {
        consensus.term_as_leader().filter(|_| self.outage(consensus).is_none())
    }
}

#[cfg(test)]
mod tests {
    use hydrascale_types::ReplicaId;
    use tokio::sync::{mpsc, oneshot};
    use tokio::time::timeout;

    use super::*;
    use crate::testing::{Start as _, Tailnet};

    #[tokio::test(start_paused = true)]
    async fn a_task_stops_with_the_leadership_and_starts_again_with_it() {
        let (cluster, control) = Tailnet::builder().start().await;
        control.join(ReplicaId(2)).await.unwrap();
        let (started, mut starts) = mpsc::channel(1);
        let handle = cluster.clone();
        tokio::spawn(async move {
            let task = || async {
                let (_running, dropped) = oneshot::channel::<()>();
                started.send(dropped).await.unwrap();
                std::future::pending().await
            };
            handle.while_leading("test", task).await;
        });
        let dropped = starts.recv().await.unwrap();
        cluster.transfer_leadership(Some(ReplicaId(2))).await.unwrap();
        assert!(timeout(2 * CHECK_INTERVAL, dropped).await.is_ok());
        assert!(timeout(Duration::from_mins(1), starts.recv()).await.is_err());
        cluster.transfer_leadership(Some(ReplicaId(1))).await.unwrap();
        assert!(timeout(2 * CHECK_INTERVAL, starts.recv()).await.is_ok());
    }
}
