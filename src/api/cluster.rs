//! Routes for cluster administration: status, join tokens, members, keys and upgrades.

mod backup;
mod keys;
mod members;
mod nodes;
mod time;
mod upgrade;

use std::time::Duration;

use axum::extract::{Path, State as AxumState};
use axum::{Extension, Json};
use data_encoding::HEXLOWER;
use hydrascale_api_types::Empty;
use hydrascale_api_types::cluster::{
    self as endpoints, ClusterHistory, ClusterReport, CreateJoinToken, CreatedJoinToken, Digest,
    JoinTokens,
};
use hydrascale_cluster::AuditEvent;
use hydrascale_proto::state::v1::RecordJoinToken;

use super::blocking::run_blocking;
use super::body::JsonBody;
use super::caller::Caller;
use super::dns;
use super::error::ApiError;
use super::expiry::expiry;
use super::routes::Routes;
use super::state::ApiState;

/// Default lifetime of a join token.
const TOKEN_TTL: Duration = Duration::from_secs(3600);
/// Maximum lifetime of a join token, which gives a host access to all data of the cluster.
const TOKEN_TTL_MAX: Duration = Duration::from_secs(7 * 24 * 3600);
/// Time by which the record of a token's creator outlasts the token, whose expiry another clock sets.
const RECORD_MARGIN: Duration = Duration::from_secs(60);

pub(super) fn routes() -> Routes {
    Routes::default()
        .serve(endpoints::GET_CLUSTER_STATUS, status)
        .serve(endpoints::GET_CLUSTER_HISTORY, history)
        .serve(endpoints::GET_CLUSTER_DIGEST, digest)
        .serve(endpoints::GET_BACKUP, backup::get)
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
}

/// Returns the cluster status as known by this replica, which need not be the leader.
async fn status(AxumState(api): AxumState<ApiState>) -> Json<ClusterReport> {
    let mut report = api.cluster.report();
    nodes::add_findings(&mut report, &api.streams);
    report.warnings.extend(dns::warnings(&api.cluster).await);
    Json(report)
}

/// Returns the leaders, outages and load of the last hour, from the memory of this replica.
async fn history(AxumState(api): AxumState<ApiState>) -> Json<ClusterHistory> {
    Json(api.cluster.history().report(api.cluster.now()))
}

/// Returns a hash of the whole state, to compare replicas: equal if they have applied the same
/// commands.
async fn digest(AxumState(api): AxumState<ApiState>) -> Result<Json<Digest>, ApiError> {
    let tailnets = api.cluster.tailnets();
    let digest = run_blocking(move || HEXLOWER.encode(&tailnets.digest())).await?;
    Ok(Json(Digest { digest }))
}

/// Creates a one-time token for a new replica. Only this response contains the token.
async fn create_join_token(
    AxumState(api): AxumState<ApiState>,
    Extension(caller): Extension<Caller>,
    JsonBody(body): JsonBody<CreateJoinToken>,
) -> Result<Json<CreatedJoinToken>, ApiError> {
    let expiration = expiry(api.clock.now(), body.expiration, body.lifetime_ms)?;
    let now = api.clock.now();
    let expiration = expiration.unwrap_or_else(|| now.saturating_add(TOKEN_TTL));
    let ttl = expiration.saturating_since(now);
    if ttl.is_zero() || ttl > TOKEN_TTL_MAX {
        let detail = "a join token must expire between now and 7 days from now";
        return Err(ApiError::bad_request(detail).at("body.expiration"));
    }
    let (id, join_token) = api.cluster.create_join_token(ttl, body.replaces).await?;
    // Nobody gets the secret before the token can end with its creator.
    if caller.key.is_some() {
        let event = AuditEvent {
            actor: caller.name,
            source: None,
            action: endpoints::CREATE_JOIN_TOKEN.route.action.to_owned(),
            target: format!("join token {id}"),
        };
        let lifetime_ms =
            u64::try_from(ttl.saturating_add(RECORD_MARGIN).as_millis()).unwrap_or(u64::MAX);
        let op = RecordJoinToken { id, lifetime_ms };
        api.cluster.propose_audited(op.into(), event).await?;
    }
    Ok(Json(CreatedJoinToken { join_token, expiration }))
}

/// Lists the stored tokens, without their secrets.
async fn list_join_tokens(
    AxumState(api): AxumState<ApiState>,
) -> Result<Json<JoinTokens>, ApiError> {
    let join_tokens = api.cluster.join_tokens().await?;
    Ok(Json(JoinTokens { join_tokens }))
}

/// Revokes an unused token.
async fn revoke_join_token(
    AxumState(api): AxumState<ApiState>,
    Path(id): Path<String>,
) -> Result<Json<Empty>, ApiError> {
    api.cluster.revoke_join_token(id).await?;
    Ok(Json(Empty {}))
}
