//! Task of the leader that gives ephemeral nodes the names of the nodes that they have replaced
//! (`node.ephemeral.reuse_names`).

use std::time::Duration;

use hydrascale_proto::state::v1::ReuseNames;
use hydrascale_raft::Role;
use hydrascale_runtime::timers::ticks;
use tokio::task::JoinSet;

use super::handle::Cluster;

/// Interval of the leader's checks. With the setting, each check reads all nodes.
const CHECK_INTERVAL: Duration = Duration::from_secs(2);

/// Starts the task; it acts only while this replica leads.
pub fn spawn_name_reuse(cluster: Cluster, tasks: &mut JoinSet<()>) {
    tasks.spawn(async move {
        let mut ticks = ticks(CHECK_INTERVAL);
        let replica_id = cluster.replica_id().0;
        loop {
            ticks.tick().await;
            if is_due(&cluster)
                && let Err(error) = cluster.propose(ReuseNames { replica_id }.into()).await
            {
                tracing::debug!(%error, "cannot rename replaced nodes, retrying");
            }
        }
    });
}

fn is_due(cluster: &Cluster) -> bool {
    let state = cluster.state();
    state.settings().is_some_and(|it| it.reuses_names)
        && cluster.status().role == Role::Leader
        && state.due_successors(cluster.now()).next().is_some()
}
