//! Deletes pre-auth keys some time after they have ended (`preauth_keys.revoked_retention` and
//! `preauth_keys.expired_retention`).

use std::time::Duration;

use hydrascale_cluster::Cluster;
use hydrascale_config::TailnetConfig;
use hydrascale_net::reloadable::Reloadable;
use hydrascale_proto::state::v1::DeletePreAuthKey;
use hydrascale_proto::state::v1::command::Op;
use hydrascale_raft::Role;
use hydrascale_runtime::timers::coarse_deadline;
use tokio::task::JoinSet;
use tokio::time::sleep_until;

const CHECK_INTERVAL: Duration = Duration::from_secs(60);
const KEYS: [&str; 2] = ["preauth_keys.revoked_retention", "preauth_keys.expired_retention"];

/// Starts the task that deletes keys while this replica is the leader.
pub(super) fn spawn(config: Reloadable<TailnetConfig>, cluster: Cluster, tasks: &mut JoinSet<()>) {
    tasks.spawn(async move {
        loop {
            sleep_until(coarse_deadline(CHECK_INTERVAL)).await;
            if cluster.status().role == Role::Leader && !cluster.is_outvoted(&KEYS) {
                let config = config.get();
                let [revoked, expired] = [config.revoked_retention, config.expired_retention]
                    .map(|retention| Some(cluster.now().saturating_sub(retention?)));
                let due = cluster.state().pre_auth_keys_to_delete(revoked, expired);
                delete(&cluster, due).await;
            }
        }
    });
}

pub(super) async fn delete(cluster: &Cluster, keys: Vec<u64>) {
    for key_id in keys {
        let op = Op::DeletePreAuthKey(DeletePreAuthKey { key_id });
        if let Err(error) = cluster.propose(op).await {
            tracing::debug!(%error, "cannot delete a pre-auth key that has ended, retrying");
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use hydrascale_api::testing::TestTailnet;

    #[tokio::test]
    async fn revoked_expired_and_used_keys_are_not_kept_for_ever() {
        let mut tailnet = TestTailnet::new().await;
        for lifetime_ms in [60_000, 5_000, 60_000] {
            let key = json!({"aclTags": ["tag:a"], "lifetimeMs": lifetime_ms});
            tailnet.ok("POST", "/preauthkey", key).await;
        }
        let revoked = "/api/v2/tailnet/-/keys/1";
        tailnet.ok("DELETE", revoked, json!({})).await;
        tailnet.node("ann", "laptop", &[]).await;
        let state = tailnet.cluster.state();
        let after = |seconds| Some(tailnet.after(Duration::from_secs(seconds)));
        let due = |revoked, expired| state.pre_auth_keys_to_delete(revoked, expired);
        assert_eq!(due(after(0), after(0)), [0; 0]);
        assert_eq!(due(after(1), None), [1]);
        assert_eq!(due(None, after(1)), [4]);
        assert_eq!(due(after(6), after(6)), [1, 2, 4]);
        delete(&tailnet.cluster, vec![1, 2, 4]).await;
        let state = tailnet.cluster.state();
        assert_eq!((state.pre_auth_keys().count(), state.node_count()), (1, 1));
    }
}
