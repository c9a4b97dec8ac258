//! Deletion of audit records by age and size.

use std::time::Duration;

use hydrascale_cluster::Cluster;
use hydrascale_config::AuditRetention;
use hydrascale_net::reloadable::Reloadable;
use hydrascale_proto::state::v1::command::Op;
use hydrascale_raft::Role;
use hydrascale_runtime::timers::coarse_deadline;
use hydrascale_types::Timestamp;
use tokio::time::sleep_until;

/// Time for which the log can exceed its limits.
const CHECK_INTERVAL: Duration = Duration::from_secs(30);
/// Maximum number of deletions in one check. Each adds a record, so the log may never be within its limits.
const COMMANDS_MAX: usize = 100;

/// Deletes records while this replica is the leader. Never returns.
pub async fn run(retention: Reloadable<AuditRetention>, cluster: Cluster) {
    loop {
        sleep_until(coarse_deadline(CHECK_INTERVAL)).await;
        let is_outvoted = || cluster.is_outvoted(&["audit.max_age", "audit.max_size_mib"]);
        if cluster.status().role == Role::Leader && !is_outvoted() {
            trim(&cluster, *retention.get(), cluster.now()).await;
        }
    }
}

/// Deletes the records that are beyond the limits.
pub async fn trim(cluster: &Cluster, retention: AuditRetention, now: Timestamp) {
    let AuditRetention { age_max, bytes_max } = retention;
    let next = || {
        let state = cluster.state();
        state.audit_log().trim_command(age_max, bytes_max, cluster.replica_id(), now)
    };
    for limits in std::iter::from_fn(next).take(COMMANDS_MAX) {
        if let Err(error) = cluster.propose(Op::TrimAudit(limits)).await {
            return tracing::debug!(%error, "cannot delete old audit records, retrying");
        }
    }
}
