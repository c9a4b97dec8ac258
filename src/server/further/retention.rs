//! Deletes the old audit records and pre-auth keys of all further tailnets, also of those that do
//! not run.

use std::time::Duration;

use futures::{StreamExt, stream};
use hydrascale_api::audit_log::retention::trim;
use hydrascale_cluster::Cluster;
use hydrascale_config::AuditRetention;
use hydrascale_net::blocking::spawn_blocking;
use hydrascale_proto::state::v1::Quota;
use hydrascale_runtime::timers::coarse_deadline;
use hydrascale_state::State;
use hydrascale_types::{ReplicaId, TailnetId, Timestamp};
use tokio::time::sleep_until;

use crate::key_retention;

const CHECK_INTERVAL: Duration = Duration::from_secs(60);
const AUDIT_AGE_MAX: Duration = Duration::from_hours(365 * 24);
/// Time for which a pre-auth key is kept after its end, and that time once the keys use half of
/// their quota. A program may create a key for each login.
const KEY_RETENTION: Duration = Duration::from_hours(30 * 24);
const KEY_RETENTION_MIN: Duration = Duration::from_mins(10);
/// Maximum number of keys of one tailnet that a check deletes, so that it does not delay the others.
const KEYS_MAX: usize = 1000;
/// Number of tailnets that are handled at once.
const TAILNETS_MAX: usize = 16;

/// Deletes rows while this replica leads. Never returns.
pub(super) async fn run(cluster: Cluster) {
    loop {
        sleep_until(coarse_deadline(CHECK_INTERVAL)).await;
        let (all, me, now) = (cluster.tailnets(), cluster.replica_id(), cluster.now());
        if all.is_single() || !cluster.leads() {
            continue;
        }
        let find = move || Vec::from_iter(all.iter().filter_map(|state| due(state, me, now)));
        let due = spawn_blocking(find).await.unwrap_or_default();
        let delete = |(id, audit, keys)| {
            let tailnet = cluster.open(id);
            async move {
                if let Some(tailnet) = tailnet {
                    trim(&tailnet, audit, now).await;
                    key_retention::delete(&tailnet, keys).await;
                }
            }
        };
        stream::iter(due).for_each_concurrent(TAILNETS_MAX, delete).await;
    }
}

/// Returns the limits of the audit log and the keys to delete, if a further tailnet has rows to delete.
fn due(
    state: &State,
    me: ReplicaId,
    now: Timestamp,
) -> Option<(TailnetId, AuditRetention, Vec<u64>)> {
    let audit =
        AuditRetention { age_max: AUDIT_AGE_MAX, bytes_max: state.quota(Quota::AuditBytes)? };
    let is_crowded = state.usage(Quota::Keys)? > state.quota(Quota::Keys)? / 2;
    let ended =
        Some(now.saturating_sub(if is_crowded { KEY_RETENTION_MIN } else { KEY_RETENTION }));
    let mut keys = state.pre_auth_keys_to_delete(ended, ended);
    keys.truncate(KEYS_MAX);
    let trims = state.audit_log().trim_command(audit.age_max, audit.bytes_max, me, now);
    (trims.is_some() || !keys.is_empty()).then(|| (state.id(), audit, keys))
}
