//! Presence task of the leader: declares replicas dead that do not commit, and proposes a `Tick`
//! when a deadline of the replicated state has passed.

use std::collections::BTreeMap;
use std::time::Duration;

use hydrascale_proto::state::v1 as pb;
use hydrascale_proto::state::v1::command::Op;
use hydrascale_raft::Status;
use hydrascale_runtime::timers::ticks;
use hydrascale_types::ReplicaId;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use crate::error::ProposeError;
use crate::handle::Cluster;

/// Interval of the leader's checks.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// Shortest pause between two rounds of ticks.
const ROUND_PAUSE_MIN: Duration = Duration::from_millis(10);
/// Time of an outage after which a replica is declared dead, times the timing multiplier. Its
/// nodes remain online for the rest of the grace period.
const DOWN_AFTER: Duration = Duration::from_secs(10);
/// Upper limit for any timing multiplier: below the grace period of a replica's nodes (25 s), so
/// that they never stay online beyond it.
const DOWN_AFTER_MAX: Duration = Duration::from_secs(20);
/// Time for which a replica that has announced its return is not declared dead again. Its
/// announcement can arrive before the report that it commits.
const RETURN_GRACE: Duration = Duration::from_secs(5);

/// Starts the presence task of the leader, and the recording of the history on every replica.
pub fn spawn_presence(cluster: Cluster, timing_multiplier: u32, tasks: &mut JoinSet<()>) {
    tasks.spawn(record_history(cluster.clone(), timing_multiplier));
    tasks.spawn(async move {
        let lead = || async {
            tokio::join!(run(&cluster, down_after(timing_multiplier)), run_ticks(&cluster));
        };
        cluster.while_leading("presence", lead).await;
    });
}

async fn record_history(cluster: Cluster, timing_multiplier: u32) {
    let mut ticks = ticks(CHECK_INTERVAL);
    loop {
        ticks.tick().await;
        cluster.record_history(&cluster.status(), timing_multiplier);
    }
}

async fn run(cluster: &Cluster, down_after: Duration) {
    let mut ticks = ticks(CHECK_INTERVAL);
    let mut seen_down = BTreeMap::<ReplicaId, Instant>::new();
    loop {
        ticks.tick().await;
        seen_down.retain(|_, at| at.elapsed() < RETURN_GRACE);
        for (id, silence) in failed(&cluster.status(), down_after) {
            if cluster.state().replica(id).is_some_and(|replica| replica.down_since.is_some()) {
                seen_down.insert(id, Instant::now());
            } else if !seen_down.contains_key(&id) {
                declare_down(cluster, id, silence).await;
            }
        }
    }
}

/// Proposes ticks in rounds, one for each tailnet that has work due. Rounds follow each other quickly
/// while they leave work behind.
async fn run_ticks(cluster: &Cluster) {
    let mut ticks = ticks(CHECK_INTERVAL);
    loop {
        ticks.tick().await;
        let mut started = Instant::now();
        while tick_round(cluster).await {
            // Leaves the log to other commands for as long as the round has used it.
            sleep(started.elapsed().clamp(ROUND_PAUSE_MIN, CHECK_INTERVAL)).await;
            started = Instant::now();
        }
    }
}

/// Returns true if the ticks have committed, and have not finished the work that was due.
async fn tick_round(cluster: &Cluster) -> bool {
    let now = cluster.now();
    let is_first_due = || cluster.state().next_deadline().is_some_and(|deadline| deadline <= now);
    let mut has_committed = true;
    if is_first_due() {
        let result = cluster.propose(Op::Tick(pb::Tick {})).await.map(drop);
        has_committed = result.is_ok();
        log_failure("tick", result);
    }
    has_committed &= cluster.tick_additional().await;
    has_committed && (is_first_due() || cluster.tailnets().due(now).next().is_some())
}

fn down_after(timing_multiplier: u32) -> Duration {
    (DOWN_AFTER * timing_multiplier).min(DOWN_AFTER_MAX)
}

async fn declare_down(cluster: &Cluster, id: ReplicaId, silence: Duration) {
    let state = cluster.state();
    let Some(replica) = state.replica(id).filter(|replica| replica.down_since.is_none()) else {
        return;
    };
    tracing::info!(replica.id = id.0, "replica cannot commit and was declared dead");
    let down = pb::ReplicaDown {
        replica_id: id.0,
        incarnation: replica.incarnation,
        last_heard_ms: None,
        silence_ms: Some(u64::try_from(silence.as_millis()).unwrap_or(u64::MAX)),
    };
    log_failure("replica down", cluster.propose(Op::ReplicaDown(down)).await.map(drop));
}

fn log_failure(step: &'static str, result: Result<(), ProposeError>) {
    if let Err(error) = result {
        tracing::debug!(%error, step, "presence task failed; retrying");
    }
}

/// Returns the members that have not committed for `down_after`, each with that time.
fn failed(status: &Status, down_after: Duration) -> impl Iterator<Item = (ReplicaId, Duration)> {
    let down = status
        .members
        .iter()
        .filter_map(|member| Some((member.id, Duration::from_millis(member.down_ms?))));
    down.filter(move |(_, time)| *time > down_after)
}

#[cfg(test)]
mod tests {
    use futures::future::join_all;
    use hydrascale_state::Queue;
    use hydrascale_state::testing::{auth_key, large_router, login};

    use super::*;
    use crate::metrics::Limit;
    use crate::testing::{Start as _, Tailnet, op};

    /// Gives a new user large routers, and renames more of them at once than fit into an entry.
    async fn add_routers(tailnet: &Cluster, devices: std::ops::Range<u64>) -> u64 {
        let user = tailnet.ok(op::create_user("bob")).await.id;
        tailnet.ok(auth_key("bob", user)).await;
        let mut renames = Vec::new();
        for device in devices {
            let [register, _] = large_router(device, "bob", 1024);
            let id = tailnet.ok(register).await.id;
            let [_, approve] = large_router(id, "bob", 1024);
            tailnet.ok(approve).await;
            renames.push(tailnet.ok(op::rename_node(id, &format!("router{device}"))));
        }
        join_all(renames).await;
        user
    }

    #[tokio::test(start_paused = true)]
    async fn tailnets_take_turns_to_finish_large_suspensions() {
        let (first, _control) = Tailnet::builder().start().await;
        let acme = first.create_tailnet("acme").await;
        let user = add_routers(&first, 1..31).await;
        assert!(first.metrics().limit_hits(Limit::EntrySteps) > 0);
        add_routers(&acme, 31..61).await;
        first.ok(op::suspend(user, true)).await;
        first
            .ok(pb::UpdateTailnet {
                id: acme.state().id().0,
                suspended: Some(true),
                ..Default::default()
            })
            .await;
        assert!(acme.state().nodes().all(|node| !node.is_authorized()));

        let pending = || {
            [&first, &acme]
                .map(|tailnet| tailnet.state().nodes().filter(|node| node.is_pending).count())
        };
        let before = pending();
        assert!(tick_round(&first).await);
        assert!(pending()[0] < before[0] && pending()[1] < before[1]);
        while tick_round(&first).await {}
        assert_eq!(pending(), [0, 0]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_new_leader_finishes_a_large_suspension() {
        let (cluster, control) = Tailnet::builder().start().await;
        let user = add_routers(&cluster, 1..21).await;
        cluster.ok(op::suspend(user, true)).await;
        control.join(ReplicaId(2)).await.unwrap();
        cluster.transfer_leadership(Some(ReplicaId(2))).await.unwrap();
        sleep(DOWN_AFTER).await;

        let mut tasks = JoinSet::new();
        spawn_presence(cluster.clone(), 1, &mut tasks);
        sleep(DOWN_AFTER).await;
        assert!(cluster.state().nodes().any(|node| node.is_pending));
        cluster.transfer_leadership(Some(ReplicaId(1))).await.unwrap();
        sleep(DOWN_AFTER).await;
        assert!(cluster.state().nodes().all(|node| node.owner_suspended && !node.is_pending));
    }

    #[tokio::test(start_paused = true)]
    async fn ticks_skip_only_the_tailnet_that_has_used_its_share_until_it_has_paid() {
        let (first, control) = Tailnet::builder().start().await;
        let tailnets = [first.create_tailnet("evil").await, first.create_tailnet("acme").await];
        let auth_id = |device: u8| format!("hskey-authreq-{device:024x}");
        tailnets[0].ok(login(&auth_id(1), 1, 2)).await;
        tailnets[1].ok(login(&auth_id(3), 3, 4)).await;
        control.advance(Duration::from_hours(1));
        tailnets[0].inner.view.log_share.ticks.charge(Duration::from_millis(300));

        assert!(tick_round(&first).await);
        assert!(tailnets[0].state().pending_login(&auth_id(1)).is_some());
        assert!(tailnets[1].state().pending_login(&auth_id(3)).is_none());
        sleep(Duration::from_secs(2)).await;
        tick_round(&first).await;
        assert!(tailnets[0].state().pending_login(&auth_id(1)).is_none());
    }

    #[tokio::test(start_paused = true)]
    async fn the_rest_of_a_full_entry_waits_for_the_share_of_its_tailnet() {
        let (first, _control) = Tailnet::builder().start().await;
        let acme = first.create_tailnet("acme").await;
        add_routers(&acme, 1..31).await;
        let state = acme.state();
        let proposals = &acme.inner.proposals;
        let rename = |id: u64| proposals.propose(op::rename_node(id, &format!("gateway{id}")));
        let renames = join_all(state.nodes().map(|node| rename(node.id.0)));
        let account = acme.inner.view.log_share.account(Queue::Admin);
        account.charge(Duration::from_millis(300));
        // The first entry is sent after 2 s, and finds this new debt when it returns.
        let charge_again = async {
            sleep(Duration::from_secs(1)).await;
            account.charge(Duration::from_millis(200));
            sleep(Duration::from_secs(2)).await;
            acme.applied_index()
        };
        let before = acme.applied_index();
        let start = Instant::now();
        let (results, after_three_seconds) = tokio::join!(renames, charge_again);
        assert!(results.iter().all(Result::is_ok), "{results:?}");
        assert_eq!(after_three_seconds - before, 1);
        assert_eq!(start.elapsed().as_secs(), 4);
    }

    #[test]
    fn a_replica_on_slow_machines_counts_as_dead_before_its_nodes_grace_is_over() {
        assert_eq!(down_after(1), Duration::from_secs(10));
        assert_eq!(down_after(10), Duration::from_secs(20));
    }
}
