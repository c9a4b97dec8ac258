//! Deletion of audit records by age and size.

use std::time::Duration;

use hydrascale_core::types::Timestamp;
use hydrascale_proto::state::v1::TrimAudit;
use hydrascale_proto::state::v1::command::Op;
use hydrascale_raft::Role;
use tokio::time::sleep;

use crate::cluster::Cluster;
use crate::config::AuditRetention;
use crate::reloadable::Reloadable;

/// Time for which the log can exceed its limits.
const CHECK_INTERVAL: Duration = Duration::from_secs(30);

/// Deletes records while this replica is the leader. Never returns.
pub(crate) async fn run(
    retention: Reloadable<AuditRetention>,
    cluster: Cluster,
    clock: fn() -> Timestamp,
) {
    loop {
        sleep(CHECK_INTERVAL).await;
        if cluster.status().role == Role::Leader {
            trim(&cluster, *retention.get(), clock()).await;
        }
    }
}

pub(super) async fn trim(cluster: &Cluster, retention: AuditRetention, now: Timestamp) {
    let limits = TrimAudit {
        before_ms: now.saturating_sub(retention.age_max).unix_ms(),
        bytes_max: retention.bytes_max,
    };
    let has_excess = || cluster.state().audit_log().excess(&limits).next().is_some();
    while has_excess() {
        if let Err(error) = cluster.propose(Op::TrimAudit(limits)).await {
            return tracing::debug!(%error, "cannot delete old audit records, retrying");
        }
    }
}
