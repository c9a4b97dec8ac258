//! Deletes pre-auth keys some time after they have ended (`preauth_keys.revoked_retention` and
//! `preauth_keys.expired_retention`).

use std::collections::BTreeSet;
use std::time::Duration;

use hydrascale_cluster::Cluster;
use hydrascale_config::TailnetConfig;
use hydrascale_core::state::{PreAuthKey, State};
use hydrascale_core::types::Timestamp;
use hydrascale_net::reloadable::Reloadable;
use hydrascale_proto::state::v1::DeletePreAuthKey;
use hydrascale_proto::state::v1::command::Op;
use hydrascale_raft::Role;
use tokio::task::JoinSet;
use tokio::time::sleep;

const CHECK_INTERVAL: Duration = Duration::from_secs(60);

/// Starts the task that deletes keys while this replica is the leader.
pub(super) fn spawn(config: Reloadable<TailnetConfig>, cluster: Cluster, tasks: &mut JoinSet<()>) {
    tasks.spawn(async move {
        loop {
            sleep(CHECK_INTERVAL).await;
            if cluster.status().role == Role::Leader {
                let config = config.get();
                let [revoked, expired] = [config.revoked_retention, config.expired_retention]
                    .map(|retention| Some(cluster.now().saturating_sub(retention?)));
                delete(&cluster, due(&cluster.state(), revoked, expired)).await;
            }
        }
    });
}

/// Returns the keys that were revoked before the one time, or ended otherwise before the other. The
/// key of an ephemeral node stays: an export to headscale needs it to mark the node as ephemeral.
fn due(state: &State, revoked: Option<Timestamp>, expired: Option<Timestamp>) -> Vec<u64> {
    let ephemeral = state.nodes().filter(|node| node.ephemeral);
    let needed: BTreeSet<u64> = ephemeral.filter_map(|node| node.pre_auth_key_id).collect();
    let is_due = |key: &PreAuthKey| match key.revoked {
        // A revocation from an old backup may have no time.
        true => key.revoked_at.or(key.expires_at) < revoked,
        false => Some(key.ends_at()) < expired && !needed.contains(&key.id),
    };
    let keys = state.pre_auth_keys().filter(|key| is_due(key));
    keys.map(|key| key.id).collect()
}

async fn delete(cluster: &Cluster, keys: Vec<u64>) {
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
        assert_eq!(due(&state, after(0), after(0)), [0; 0]);
        assert_eq!(due(&state, after(1), None), [1]);
        assert_eq!(due(&state, None, after(1)), [4]);
        assert_eq!(due(&state, after(6), after(6)), [1, 2, 4]);
        delete(&tailnet.cluster, vec![1, 2, 4]).await;
        let state = tailnet.cluster.state();
        assert_eq!((state.pre_auth_keys().count(), state.node_count()), (1, 1));
    }
}
