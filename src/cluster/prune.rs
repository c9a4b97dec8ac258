//! Task of the leader that records when nodes can connect, and prunes nodes (`node.prune_after`).

use std::time::Duration;

use hydrascale_proto::state::v1::{ObserveNodes, PruneNodes};
use hydrascale_raft::Role;
use hydrascale_runtime::timers::coarse_deadline;
use hydrascale_state::PRUNED_MAX;
use tokio::task::JoinSet;
use tokio::time::sleep_until;

use super::error::ProposeError;
use super::handle::Cluster;

/// Interval of the leader's checks. Each check prunes one batch.
const CHECK_INTERVAL: Duration = Duration::from_mins(10);

/// Starts the task; it acts only while this replica leads.
pub fn spawn_pruning(cluster: Cluster, tasks: &mut JoinSet<()>) {
    tasks.spawn(async move {
        loop {
            sleep_until(coarse_deadline(CHECK_INTERVAL)).await;
            if cluster.status().role == Role::Leader
                && let Err(error) = check(&cluster).await
            {
                tracing::debug!(%error, "cannot prune nodes, retrying");
            }
        }
    });
}

async fn check(cluster: &Cluster) -> Result<(), ProposeError> {
    if cluster.state().is_observation_due(cluster.now()) {
        cluster.propose(ObserveNodes {}.into()).await?;
    }
    let (state, now) = (cluster.state(), cluster.now());
    let Some(rule) = state.automatic_prune_rule() else {
        return Ok(());
    };
    let due = state.nodes().filter(|it| state.is_prunable(it, &rule, now));
    let op = PruneNodes {
        node_ids: due.take(PRUNED_MAX).map(|node| node.id.0).collect(),
        replica_id: cluster.replica_id().0,
        ..PruneNodes::default()
    };
    if !op.node_ids.is_empty() {
        let count = cluster.propose(op.into()).await?.id;
        tracing::info!(count, "absent nodes pruned");
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use hydrascale_proto::state::v1::{Settings, UpdateSettings};
    use hydrascale_state::testing::settings;
    use tokio::time::sleep;

    use super::*;
    use crate::testing::{Start as _, Tailnet, op};

    #[tokio::test(start_paused = true)]
    async fn the_leader_prunes_after_a_day_of_its_own_time_and_writes_once_an_hour() {
        let settings = Some(Settings { prune_after_ms: 86_400_000, ..settings() });
        let tailnet = Tailnet::builder().user("ann").nodes(2);
        let (cluster, control) = tailnet.with(UpdateSettings { settings }).start().await;
        cluster.ok(op::open_stream(1, 1, 1)).await;
        let mut tasks = JoinSet::new();
        spawn_pruning(cluster.clone(), &mut tasks);
        let run = async |hours| {
            for _ in 0..6 * hours {
                control.advance(CHECK_INTERVAL);
                sleep(CHECK_INTERVAL).await;
            }
        };
        let index = cluster.applied_index();
        run(12).await;
        assert_eq!(cluster.applied_index(), index + 12);
        control.advance(Duration::from_hours(1000));
        run(12).await;
        assert_eq!(cluster.state().node_count(), 2);
        run(2).await;
        let ids = Vec::from_iter(cluster.state().nodes().map(|it| it.id.0));
        assert_eq!(ids, [1]);
    }
}
