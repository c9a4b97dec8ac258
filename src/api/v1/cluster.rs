//! Routes for cluster administration: status, join tokens, members, keys and upgrades.

mod backup;
mod keys;
mod members;
mod nodes;
mod restore;
mod time;
mod upgrade;

use std::time::Duration;

use data_encoding::HEXLOWER;
use hydrascale_api_types::cluster::{
    self as endpoints, ClusterConflicts, ClusterHistory, ClusterReport, CreateJoinToken,
    CreatedJoinToken, Digest, JoinTokens, KeepCluster,
};
use hydrascale_api_types::restore::RESTORE_TAILNET;
use hydrascale_api_types::{Empty, NoBody};
use hydrascale_cluster::Cluster;
use hydrascale_maps::map_stream::MapStreams;
use hydrascale_types::ReplicaId;

use super::dns;
use crate::blocking::run_blocking;
use crate::call::Call;
use crate::error::{ApiError, ApiResult};
use crate::expiry::expiry;
use crate::routes::{Path, Routes};

/// Default lifetime of a join token.
const TOKEN_TTL: Duration = Duration::from_secs(3600);
/// Maximum lifetime of a join token, which gives a host access to all data of the cluster.
const TOKEN_TTL_MAX: Duration = Duration::from_secs(7 * 24 * 3600);

pub(crate) fn routes() -> Routes {
    Routes::default()
        .serve(endpoints::GET_CLUSTER_STATUS, status)
        .serve(endpoints::GET_CLUSTER_HISTORY, history)
        .serve(endpoints::GET_CLUSTER_DIGEST, digest)
        .serve(endpoints::GET_CLUSTER_CONFLICTS, conflicts)
        .serve(endpoints::KEEP_CLUSTER, keep)
        .serve_raw(endpoints::GET_BACKUP, backup::get)
        .serve_raw(RESTORE_TAILNET, restore::post)
        .serve(endpoints::LIST_JOIN_TOKENS, list_join_tokens)
        .serve(endpoints::CREATE_JOIN_TOKEN, create_join_token)
        .serve(endpoints::REVOKE_JOIN_TOKEN, revoke_join_token)
        .serve(endpoints::ROTATE_SEALING_KEY, keys::reseal)
        .serve(endpoints::ROTATE_TOKEN_KEY, keys::rotate_token_key)
        .serve(endpoints::PREVIEW_TIME_RESET, time::preview)
        .serve(endpoints::RESET_TIME, time::reset)
        .serve(endpoints::RENEW_PEER_CERTIFICATES, keys::renew_certificates)
        .serve(endpoints::ROTATE_AUTHORITY, keys::rotate_authority)
        .serve(endpoints::TRANSFER_LEADERSHIP, members::lead)
        .serve(endpoints::FINALIZE_UPGRADE, upgrade::finalize)
        .serve(endpoints::PROMOTE_REPLICA, members::promote)
        .serve(endpoints::DEMOTE_REPLICA, members::demote)
        .serve(endpoints::REMOVE_REPLICA, members::remove)
        .serve(endpoints::REPLACE_REPLICA, members::replace)
        .serve(endpoints::DRAIN_REPLICA, members::drain)
        .serve(endpoints::UNDRAIN_REPLICA, members::undrain)
        .serve(endpoints::LOCK_RESTART, upgrade::lock)
}

/// Returns the cluster status as known by this replica, which need not be the leader.
async fn status(call: Call, _: Path<0>, _: NoBody) -> ApiResult<ClusterReport> {
    if !call.params()?.flag("preflight")? {
        return Ok(call.report().await);
    }
    let replica = call.params()?.id("replica")?.map(ReplicaId);
    let upgrade = call.check_restart(replica).await;
    Ok(ClusterReport { upgrade, ..call.report().await })
}

/// Returns [`Cluster::report`], with the findings that need netmaps or the parsed policy.
pub async fn cluster_report(cluster: &Cluster, streams: &MapStreams) -> ClusterReport {
    let mut report = cluster.report();
    nodes::add_findings(&mut report, streams);
    report.add_findings(streams.cost_findings());
    report.add_findings(dns::warnings(cluster).await);
    let unrouted = dns::record_notice(&streams.config().dns, &cluster.state())
        .filter(|notice| !report.notices.iter().any(|known| known.ends_with(notice.as_str())));
    report.notices.extend(unrouted);
    report
}

/// Returns the leaders, outages and load of the last hour, from the memory of this replica.
async fn history(call: Call, _: Path<0>, _: NoBody) -> ApiResult<ClusterHistory> {
    Ok(call.history())
}

/// Returns a hash of the whole state, to compare replicas: equal if they have applied the same
/// commands.
async fn digest(call: Call, _: Path<0>, _: NoBody) -> ApiResult<Digest> {
    let tailnets = call.tailnets();
    let digest = run_blocking(move || HEXLOWER.encode(&tailnets.digest())).await?;
    Ok(Digest { digest })
}

/// Returns the other clusters under this URL, and the changes in all tailnets that they lack.
async fn conflicts(call: Call, _: Path<0>, _: NoBody) -> ApiResult<ClusterConflicts> {
    run_blocking(move || call.conflicts()).await
}

/// Chooses the cluster that serves this URL.
async fn keep(call: Call, _: Path<0>, body: KeepCluster) -> ApiResult<Empty> {
    call.operations()?.keep_cluster(body.cluster_id.as_deref()).await?;
    Ok(Empty {})
}

/// Creates a one-time token for a new replica. Only this response contains the token.
async fn create_join_token(
    call: Call,
    _: Path<0>,
    body: CreateJoinToken,
) -> ApiResult<CreatedJoinToken> {
    let expiration = expiry(call.now(), body.expiration, body.lifetime_ms)?;
    let now = call.now();
    let expiration = expiration.unwrap_or_else(|| now.saturating_add(TOKEN_TTL));
    let ttl = expiration.saturating_since(now);
    if ttl.is_zero() || ttl > TOKEN_TTL_MAX {
        let detail = "a join token must expire between now and 7 days from now";
        return Err(ApiError::bad_request(detail).at("body.expiration"));
    }
    let operations = call.operations()?;
    let join_token = if body.setup {
        operations.create_setup_token(ttl, body.replaces).await?
    } else {
        operations.create_join_token(ttl, body.replaces).await?
    };
    Ok(CreatedJoinToken { join_token, expiration })
}

/// Lists the stored tokens, without their secrets.
async fn list_join_tokens(call: Call, _: Path<0>, _: NoBody) -> ApiResult<JoinTokens> {
    let join_tokens = call.join_tokens().await?;
    Ok(JoinTokens { join_tokens })
}

/// Revokes an unused token.
async fn revoke_join_token(call: Call, [id]: Path<1>, _: NoBody) -> ApiResult<Empty> {
    call.operations()?.revoke_join_token(id).await?;
    Ok(Empty {})
}
