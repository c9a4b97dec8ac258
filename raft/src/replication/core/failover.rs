//! Fast failover when the leader's process has ended.
//!
//! An election timeout handles a leader that does not respond, which may be due to a slow disk or a
//! busy host. A host that refuses connections to the leader's port is different: the process is not
//! running. Once a majority of the voters confirms this, one of them takes over as in a leadership
//! transfer.

use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use futures::future::ready;
use futures::stream::FuturesUnordered;
use hydrascale_proto::raft::v1::IdentifyRequest;
use openraft::raft::TransferLeaderRequest;
use tokio::time::{Instant, sleep};

use super::Core;
use crate::timing::Timing;

/// Monitors the leader, until the replica stops.
pub(crate) async fn watch_leader(core: Arc<Core>) {
    let mut checks = core.activity.checks(core.timing.reconcile());
    loop {
        let changed = core.inbound.changed();
        if let Some(leader) = core.leader() {
            core.replace_if_gone(leader).await;
        }
        tokio::select! {
            biased;
            () = changed => {}
            () = checks.tick() => {}
        }
    }
}

/// Growing pause between checks of a leader that stays silent: a process that hangs, or a lost
/// majority, must not cause forty requests per second.
struct Backoff {
    next: Duration,
    longest: Duration,
    until: Instant,
}

impl Backoff {
    fn new(timing: Timing) -> Self {
        Self {
            next: timing.leader_check(),
            longest: timing.leader_check().saturating_mul(80),
            until: Instant::now(),
        }
    }

    fn is_over(&self) -> bool {
        Instant::now() >= self.until
    }

    fn begin(&mut self) {
        self.until = Instant::now() + self.next;
        self.next = self.next.saturating_mul(2).min(self.longest);
    }
}

impl Core {
    /// Checks `leader` again and again while it is absent, and takes over if its process has ended.
    async fn replace_if_gone(&self, leader: u64) {
        let mut backoff = Backoff::new(self.timing);
        while let Some(absence) = self.absence_of(leader) {
            self.activity.note();
            if absence >= self.absence_before_failover(leader) && backoff.is_over() {
                backoff.begin();
                if self.is_gone_for_a_majority(leader).await {
                    self.take_over(leader).await;
                }
            }
            sleep(self.timing.leader_check()).await;
        }
    }

    /// Returns true if this replica's leader is `suspect`, is absent, and its port refuses
    /// connections. A leader may be absent only for the requesting replica, and may have been
    /// replaced.
    pub(crate) async fn misses(&self, suspect: u64) -> bool {
        self.absence_of(suspect).is_some() && self.lanes.is_refused(suspect).await
    }

    /// Returns the time for which `leader` has had no connection to this replica, or for which its
    /// heartbeat is overdue; `None` if neither is the case, or this replica does not follow it.
    fn absence_of(&self, leader: u64) -> Option<Duration> {
        let overdue = self.contact.silence().checked_sub(self.timing.silence());
        let absence = overdue.max(self.inbound.lost_for(leader));
        absence.filter(|_| leader != self.id() && self.leader() == Some(leader))
    }

    /// Returns the absence after which this replica acts. The remaining voter with the lowest id
    /// acts first and each further one waits longer: two at once would split the votes.
    fn absence_before_failover(&self, leader: u64) -> Duration {
        let stored = self.effective_membership();
        let rivals = stored
            .voter_ids()
            .filter(|id| *id != leader && *id < self.id());
        let before_me = u32::try_from(rivals.count()).unwrap_or(u32::MAX);
        // A distant voter notices the absence later.
        let round_trip = self.probes.last(leader).map(|last| last.round_trip());
        self.timing.failover_turn().saturating_mul(before_me) + round_trip.unwrap_or_default()
    }

    async fn is_gone_for_a_majority(&self, leader: u64) -> bool {
        let stored = self.effective_membership();
        let voters: Vec<u64> = stored.voter_ids().collect();
        let records = self.records.load_full();
        let fit = voters.contains(&self.id()) && !records.must_not_vote(self.id());
        if !fit || self.disk.is_low() || !self.misses(leader).await {
            return false;
        }
        let others = voters
            .iter()
            .filter(|id| **id != leader && **id != self.id());
        let answers: FuturesUnordered<_> = others
            .map(|id| self.confirms_stopped(*id, leader))
            .collect();
        let missing = voters.len() / 2;
        // Does not wait for a replica that hangs.
        let confirming: Vec<u64> = answers.filter_map(ready).take(missing).collect().await;
        // A voter with a longer log would not vote for this replica. It acts in its own turn.
        let own = self.metrics().last_log_index.unwrap_or(0);
        confirming.len() == missing && confirming.iter().all(|last| *last <= own)
    }

    /// Returns the last log index of `voter` if it confirms that `suspect` is not running.
    async fn confirms_stopped(&self, voter: u64, suspect: u64) -> Option<u64> {
        let request = IdentifyRequest {
            suspect,
            ..IdentifyRequest::default()
        };
        let reply = self.lanes.identify(voter, self.timing.answer(), request);
        let reply = reply.await.ok()?;
        reply.suspect_is_gone.then_some(reply.last_log_index)
    }

    async fn take_over(&self, leader: u64) {
        let metrics = self.metrics();
        if metrics.current_leader != Some(leader) {
            return;
        }
        tracing::warn!(
            raft.leader = leader,
            "leader process not running, requesting leadership"
        );
        self.counters.successions.add_one();
        // Requires no log index: the voters compare the logs when they vote.
        let request = TransferLeaderRequest::new(metrics.vote, self.id(), None);
        match self.raft.handle_transfer_leader(request).await {
            Ok(Ok(())) => {}
            Ok(Err(error)) => tracing::debug!(%error, "leadership request rejected"),
            Err(fatal) => tracing::debug!(%fatal, "leadership request rejected"),
        }
    }
}
