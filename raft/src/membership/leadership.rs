//! Hands leadership to a replica that commits when this one does not, or that does so much better.

use std::sync::Arc;
use std::time::Duration;

use openraft::raft::{TransferLeaderRequest, VoteRequest};
use tokio::time::{sleep, timeout};

use crate::health::{Evidence, Shortfall};
use crate::log::codec::{LogId, Vote};
use crate::replication::core::Core;
use crate::replication::network::ConnectionClass;
use crate::replication::network::message::transfer_to_proto;
use crate::timing::now;

/// Compares this leader with the other voters, until the replica stops.
pub(crate) async fn keep_best_leader(core: Arc<Core>) {
    let mut ticks = core.activity.checks(core.timing.reconcile());
    let mut worse = Evidence::default();
    let mut ignored = Evidence::default();
    let mut compared_at = now();
    loop {
        ticks.tick().await;
        let pause = now().saturating_duration_since(std::mem::replace(&mut compared_at, now()));
        if core.leader() != Some(core.id()) {
            (worse, ignored) = Default::default();
            continue;
        }
        let view = core.view();
        let interval = core.timing.reconcile();
        let successor = view.successor(core.id(), core.timing.slow());
        // A process that waits for the processor finds everything slow, and so would the next leader.
        let is_starved = pause > interval.saturating_add(core.timing.slow());
        let counts = |(_, shortfall)| shortfall == Shortfall::Fails || !is_starved;
        // Bulk data explains slow links, but not a slow disk.
        let is_load = |(other, shortfall)| {
            shortfall == Shortfall::Slow
                && core.is_transferring()
                && !view.has_slower_disk(core.id(), other, core.timing.slow())
        };
        worse.note(
            successor.is_some_and(counts) && !successor.is_some_and(is_load),
            interval,
            now(),
        );
        // Only an unfinished transfer keeps a connected leader from its followers.
        let is_ignored = core.lacks_leader().is_some() && view.can_lead(core.id());
        ignored.note(is_ignored, interval, now());
        if let Some((successor, shortfall)) = successor {
            core.activity.note();
            let since = worse.since_if(core.settling_time(shortfall));
            if since.is_some_and(|since| view.has_checked(successor, since)) {
                core.hand_over(successor, shortfall).await;
                worse = Evidence::default();
            }
        } else if ignored.since_if(core.timing.leaderless_after()).is_some() {
            core.step_down().await;
        }
    }
}

impl Core {
    /// Returns the time for which another replica must be the better leader before it takes over.
    fn settling_time(&self, shortfall: Shortfall) -> Duration {
        match shortfall {
            Shortfall::Fails => self.timing.probe(),
            Shortfall::Slow => self.timing.leaderless_after(),
            // Links recover one after another, each once its dead connection is noticed.
            Shortfall::FewerVoters => self.timing.check().saturating_mul(4),
        }
    }

    async fn hand_over(&self, successor: u64, shortfall: Shortfall) {
        let reason = match shortfall {
            Shortfall::Fails if self.disk.prevents_leading() => {
                "its disk is nearly full".to_owned()
            }
            Shortfall::Fails => self.outage().map(|outage| outage.reason).unwrap_or_default(),
            Shortfall::Slow => "its disk or its links are much slower".to_owned(),
            Shortfall::FewerVoters => "it can reach fewer voters".to_owned(),
        };
        let cooldown_s = self.health.lock().cooldown.begin(now()).as_secs();
        tracing::warn!(replica.id = successor, reason, cooldown_s, "stepping down as leader");
        self.counters.health_handovers.add_one();
        self.force_transfer(successor).await;
    }

    /// Transfers leadership, and steps down if the successor does not take over.
    pub(super) async fn force_transfer(&self, successor: u64) {
        let urging = async {
            sleep(self.timing.probe()).await;
            self.urge(successor).await;
            std::future::pending().await
        };
        let transferred = tokio::select! {
            biased;
            transferred = self.transfer_to(successor) => transferred,
            never = urging => never,
        };
        if let Err(managed) = transferred {
            tracing::debug!(reason = %managed, "leadership not transferred");
            self.step_down().await;
        }
    }

    /// Tells the successor to request votes without waiting for entries that cannot reach it. An
    /// ordinary election takes seconds, because openraft delays replicas that have seen a longer log.
    async fn urge(&self, successor: u64) {
        let metrics = self.metrics();
        if metrics.current_leader != Some(self.id()) {
            return;
        }
        let request = TransferLeaderRequest::new(metrics.vote, successor, None);
        let sending = self.pool.call(
            successor,
            ConnectionClass::Control,
            self.timing.answer(),
            transfer_to_proto(&request),
            |mut client, request| async move { client.transfer_leader(request).await },
        );
        // After a failure this replica steps down.
        let _ = sending.await;
    }

    /// Ends this replica's term. openraft has no call for that, so the replica votes for the id 0,
    /// which no replica has, in the next term. Every real candidate of that term ranks higher.
    async fn step_down(&self) {
        let metrics = self.metrics();
        if metrics.current_leader != Some(self.id()) {
            return;
        }
        let vote = Vote::new(metrics.current_term.saturating_add(1), 0);
        let request = VoteRequest {
            vote,
            last_log_id: Some(LogId::new(vote.leader_id, 0)),
            leadership_transfer_from: Some(metrics.vote),
        };
        // A disk that hangs does not store the vote.
        let _ = timeout(self.timing.transfer(), self.raft.vote(request)).await;
    }
}
