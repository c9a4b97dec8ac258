//! Deletes revoked pre-auth keys after `preauth_keys.revoked_retention`.

use std::time::Duration;

use hydrascale_core::types::Timestamp;
use hydrascale_proto::state::v1::DeletePreAuthKey;
use hydrascale_proto::state::v1::command::Op;
use hydrascale_raft::Role;
use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::cluster::Cluster;
use crate::reloadable::Reloadable;

const CHECK_INTERVAL: Duration = Duration::from_secs(60);

/// Starts the task that deletes keys while this replica is the leader.
pub(super) fn spawn(
    retention: Reloadable<Option<Duration>>,
    cluster: Cluster,
    tasks: &mut JoinSet<()>,
) {
    tasks.spawn(async move {
        loop {
            sleep(CHECK_INTERVAL).await;
            if let Some(retention) = *retention.get()
                && cluster.status().role == Role::Leader
            {
                delete_before(&cluster, cluster.now().saturating_sub(retention)).await;
            }
        }
    });
}

async fn delete_before(cluster: &Cluster, limit: Timestamp) {
    let due: Vec<u64> = cluster
        .state()
        .pre_auth_keys()
        // A revocation below feature level 3 has no time.
        .filter(|key| key.revoked && key.revoked_at.or(key.expires_at) < Some(limit))
        .map(|key| key.id)
        .collect();
    for key_id in due {
        let op = Op::DeletePreAuthKey(DeletePreAuthKey { key_id });
        if let Err(error) = cluster.propose(op).await {
            tracing::debug!(%error, "cannot delete a revoked pre-auth key, retrying");
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::api::testing::TestTailnet;

    #[tokio::test]
    async fn only_revoked_keys_are_deleted_and_only_after_the_retention() {
        let tailnet = TestTailnet::new().await;
        tailnet.control.set_feature_level(Some(3));
        for _ in 0..2 {
            tailnet
                .ok("POST", "/preauthkey", json!({"aclTags": ["tag:a"]}))
                .await;
        }
        tailnet
            .ok("DELETE", "/api/v2/tailnet/-/keys/1", json!({}))
            .await;
        for (seconds, left) in [(0, 2), (1, 1)] {
            delete_before(
                &tailnet.cluster,
                tailnet.after(Duration::from_secs(seconds)),
            )
            .await;
            assert_eq!(tailnet.cluster.state().pre_auth_keys().count(), left);
        }
    }
}
