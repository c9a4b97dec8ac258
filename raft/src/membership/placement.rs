//! Moves a healthy leader to the preferred zone, or to the voter that makes writes fastest.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use hydrascale_runtime::timers::last_tick;
use tokio::time::{Instant, sleep};

use crate::MemberStatus;
use crate::health::{Comparison, Placement};
use crate::replication::core::Core;
use crate::replication::core::clock::CLOCK_OFF_MS;
use crate::timing::now;

/// Preferences of the application for the place of the leader.
#[derive(Debug, Default)]
pub(crate) struct LeaderPreferences {
    /// Zone in this replica's configuration.
    pub(crate) zone: Option<String>,
    /// Replicas that should not lead.
    pub(crate) avoided: BTreeSet<u64>,
}

/// Compares the place of this leader with the other voters, until the replica stops.
pub(crate) async fn place_leader(core: Arc<Core>) {
    let interval = core.timing.idle_check();
    let mut ticks = core.activity.checks(interval);
    let mut placement = Placement::default();
    loop {
        ticks.tick().await;
        let Some(leader) = core.leader() else { continue };
        placement.note_leader(leader, now());
        if leader != core.id() {
            continue;
        }
        let comparison = core.comparison(last_tick(Instant::now(), interval).elapsed());
        if let Some(successor) = placement.decide(&comparison, interval, now())
            && core.keeps_up(successor).await
        {
            let reason = match comparison.preferred.contains(&successor) {
                true => "it is in the preferred zone",
                false => "writes are faster there",
            };
            tracing::info!(replica.id = successor, reason, "moving leadership to another replica");
            core.counters.placement_handovers.add_one();
            core.force_transfer(successor).await;
            if core.leader() != Some(successor) {
                placement.note_loss(successor, now());
            }
        }
    }
}

impl Core {
    fn comparison(&self, scheduling_delay: Duration) -> Comparison {
        let view = self.view();
        let is_transferring = self.is_transferring();
        let mut excluded = self.leader_preferences.lock().avoided.clone();
        let status = self.status.borrow();
        let has_wrong_clock = |member: &&MemberStatus| {
            member.clock_offset_ms.is_some_and(|ms| ms.saturating_abs() > CLOCK_OFF_MS)
        };
        excluded.extend(status.members.iter().filter(has_wrong_clock).map(|member| member.id.0));
        let preferred = status.preferred_members().map(|member| member.id.0).collect();
        Comparison {
            view,
            preferred,
            excluded,
            slow: self.timing.slow(),
            scheduling_delay,
            is_transferring,
        }
    }

    /// Returns true if a voter promptly stores the current log. A transfer blocks writes until the
    /// successor has all entries, so it must not begin behind a backlog.
    async fn keeps_up(&self, voter: u64) -> bool {
        let last_index = self.metrics().last_log_index;
        sleep(self.timing.probe()).await;
        let replication = self.metrics().replication.unwrap_or_default();
        replication
            .get(&voter)
            .copied()
            .flatten()
            .is_some_and(|log| Some(log.index()) >= last_index)
    }
}
