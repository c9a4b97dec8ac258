//! Deletion of audit records by age and size.

use std::time::Duration;

use hydrascale_cluster::Cluster;
use hydrascale_config::AuditRetention;
use hydrascale_core::types::Timestamp;
use hydrascale_net::reloadable::Reloadable;
use hydrascale_proto::state::v1::TrimAudit;
use hydrascale_proto::state::v1::command::Op;
use hydrascale_raft::Role;
use tokio::time::sleep;

/// Time for which the log can exceed its limits.
const CHECK_INTERVAL: Duration = Duration::from_secs(30);

/// Time by which records can exceed the maximum age.
const AGE_TOLERANCE: Duration = Duration::from_secs(3600);

/// Deletes records while this replica is the leader. Never returns.
pub async fn run(retention: Reloadable<AuditRetention>, cluster: Cluster) {
    loop {
        sleep(CHECK_INTERVAL).await;
        if cluster.status().role == Role::Leader {
            trim(&cluster, *retention.get(), cluster.now()).await;
        }
    }
}

pub(super) async fn trim(cluster: &Cluster, retention: AuditRetention, now: Timestamp) {
    let limits = |age, bytes_max| TrimAudit {
        before_ms: now.saturating_sub(age).unix_ms(),
        bytes_max,
        replica_id: cluster.replica_id().0,
    };
    // Each deletion adds a record, so it waits until it can delete many.
    let due = limits(
        retention.age_max.saturating_add(AGE_TOLERANCE),
        retention.bytes_max,
    );
    let limits = limits(retention.age_max, retention.bytes_max / 10 * 9);
    while cluster.state().audit_log().excess(&due).next().is_some() {
        if let Err(error) = cluster.propose(Op::TrimAudit(limits)).await {
            return tracing::debug!(%error, "cannot delete old audit records, retrying");
        }
    }
}
