//! Presence task of the leader: declares unresponsive replicas dead, and proposes a `Tick` when a
//! deadline of the replicated state has passed.

use std::collections::BTreeMap;
use std::time::Duration;

use hydrascale_proto::state::v1 as pb;
use hydrascale_proto::state::v1::command::Op;
use hydrascale_raft::{Role, Status};
use hydrascale_runtime::timers::ticks;
use hydrascale_types::ReplicaId;
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::error::ProposeError;
use super::handle::Cluster;

/// Interval of the leader's checks.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// Time without an answer after which a replica is declared dead, times the timing multiplier. Its
/// nodes remain online for the rest of the grace period.
const DOWN_AFTER: Duration = Duration::from_secs(10);
/// Upper limit for any timing multiplier: below the grace period of a replica's nodes (25 s), so
/// that they never stay online beyond it.
const DOWN_AFTER_MAX: Duration = Duration::from_secs(20);

/// Starts the presence task; it acts only while this replica leads. On every replica, its ticks also
/// record the history.
pub fn spawn_presence(cluster: Cluster, timing_multiplier: u32, tasks: &mut JoinSet<()>) {
    tasks.spawn(async move {
        let mut timers = ContactTimers::new(down_after(timing_multiplier));
        let mut ticks = ticks(CHECK_INTERVAL);
        loop {
            ticks.tick().await;
            let status = cluster.status();
            cluster.record_history(&status, timing_multiplier);
            let unresponsive = timers.unresponsive(&status, Instant::now());
            if status.role != Role::Leader {
                continue;
            }
            for (id, silence) in unresponsive {
                declare_down(&cluster, id, silence).await;
            }
            if cluster
                .state()
                .next_deadline()
                .is_some_and(|deadline| deadline <= cluster.now())
            {
                log_failure(
                    "tick",
                    cluster.propose(Op::Tick(pb::Tick {})).await.map(drop),
                );
            }
        }
    });
}

fn down_after(timing_multiplier: u32) -> Duration {
    (DOWN_AFTER * timing_multiplier).min(DOWN_AFTER_MAX)
}

async fn declare_down(cluster: &Cluster, id: ReplicaId, silence: Duration) {
    let state = cluster.state();
    let Some(replica) = state
        .replica(id)
        .filter(|replica| replica.down_since.is_none())
    else {
        return;
    };
    tracing::info!(replica.id = id.0, "unresponsive replica declared dead");
    let down = pb::ReplicaDown {
        replica_id: id.0,
        incarnation: replica.incarnation,
        last_heard_ms: None,
        silence_ms: Some(u64::try_from(silence.as_millis()).unwrap_or(u64::MAX)),
    };
    log_failure(
        "replica down",
        cluster.propose(Op::ReplicaDown(down)).await.map(drop),
    );
}

fn log_failure(step: &'static str, result: Result<(), ProposeError>) {
    if let Err(error) = result {
        tracing::debug!(%error, step, "presence task failed; retrying");
    }
}

/// Last contact with each replica since this replica became leader.
struct ContactTimers {
    down_after: Duration,
    leading_since: Option<Instant>,
    last_contact: BTreeMap<ReplicaId, Instant>,
}

impl ContactTimers {
    const fn new(down_after: Duration) -> Self {
        Self {
            down_after,
            leading_since: None,
            last_contact: BTreeMap::new(),
        }
    }

    /// Returns the members that have not answered for too long, with the time since their last
    /// answer. A new leader restarts all timers.
    fn unresponsive(&mut self, status: &Status, now: Instant) -> Vec<(ReplicaId, Duration)> {
        if status.role != Role::Leader {
            self.leading_since = None;
            self.last_contact.clear();
            return Vec::new();
        }
        let since = *self.leading_since.get_or_insert(now);
        let mut unresponsive = Vec::new();
        for member in status
            .members
            .iter()
            .filter(|member| member.id != status.replica_id)
        {
            let last_contact = self.last_contact.entry(member.id).or_insert(since);
            if let Some(ms) = member.last_contact_ms
                && let Some(at) = now.checked_sub(Duration::from_millis(ms))
            {
                *last_contact = (*last_contact).max(at);
            }
            let silence = now.duration_since(*last_contact);
            if silence > self.down_after {
                unresponsive.push((member.id, silence));
            }
        }
        unresponsive
    }
}

#[cfg(test)]
mod tests {
    use hydrascale_raft::MemberStatus;

    use super::*;

    #[test]
    fn a_replica_on_slow_machines_counts_as_dead_before_its_nodes_grace_is_over() {
        assert_eq!(down_after(1), Duration::from_secs(10));
        assert_eq!(down_after(10), Duration::from_secs(20));
    }

    fn leader_of(last_contact_ms: Option<u64>) -> Status {
        let other = MemberStatus {
            id: ReplicaId(2),
            last_contact_ms,
            voter: true,
            ..Default::default()
        };
        let me = MemberStatus {
            id: ReplicaId(1),
            voter: true,
            ..Default::default()
        };
        Status {
            replica_id: ReplicaId(1),
            role: Role::Leader,
            members: vec![me, other],
            ..Default::default()
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_new_leader_waits_a_whole_interval_before_it_declares_a_replica_dead() {
        let mut timers = ContactTimers::new(Duration::from_secs(10));
        let start = Instant::now();
        assert!(timers.unresponsive(&leader_of(None), start).is_empty());
        assert!(
            timers
                .unresponsive(&leader_of(None), start + Duration::from_secs(9))
                .is_empty()
        );
        let late = timers.unresponsive(&leader_of(None), start + Duration::from_secs(11));
        assert_eq!(late, vec![(ReplicaId(2), Duration::from_secs(11))]);
    }

    #[tokio::test(start_paused = true)]
    async fn an_answer_resets_the_timer_and_losing_the_lead_forgets_all() {
        let mut timers = ContactTimers::new(Duration::from_secs(10));
        let start = Instant::now();
        timers.unresponsive(&leader_of(Some(0)), start);
        let later = start + Duration::from_secs(30);
        assert!(timers.unresponsive(&leader_of(Some(100)), later).is_empty());
        let follower = Status {
            role: Role::Follower,
            ..leader_of(None)
        };
        assert!(
            timers
                .unresponsive(&follower, later + Duration::from_secs(60))
                .is_empty()
        );
        assert!(
            timers
                .unresponsive(&leader_of(None), later + Duration::from_secs(61))
                .is_empty()
        );
    }
}
