//! Routes for cluster administration: status, join tokens, members, keys and upgrades.

mod backup;
pub mod json;
mod keys;
mod members;
mod time;
mod upgrade;

use std::time::Duration;

use axum::extract::{Path, State as AxumState};
use axum::routing::{delete, get, post};
use axum::{Json, Router};
use data_encoding::HEXLOWER;
use hydrascale_api_types::cluster::ClusterReport;
use serde::Serialize;
use utoipa::ToSchema;

use self::json::{CreateJoinToken, CreatedJoinToken, JoinTokens};
use super::blocking::run_blocking;
use super::body::JsonBody;
use super::error::ApiError;
use super::expiry::expiry;
use super::json::Empty;
use super::state::{ApiState, ReadState};

/// Default lifetime of a join token.
const TOKEN_TTL: Duration = Duration::from_secs(3600);
/// Maximum lifetime of a join token, which gives a host access to all data of the cluster.
const TOKEN_TTL_MAX: Duration = Duration::from_secs(7 * 24 * 3600);

pub(super) fn routes() -> Router<ApiState> {
    let tokens = get(list_join_tokens).post(create_join_token);
    Router::new()
        .route("/cluster/status", get(status))
        .route("/cluster/digest", get(digest))
        .route("/cluster/backup", get(backup::get))
        .route("/cluster/join-token", tokens)
        .route("/cluster/join-token/{id}", delete(revoke_join_token))
        .route("/cluster/sealing-key", post(keys::reseal))
        .route("/cluster/token-key", post(keys::rotate_token_key))
        .route("/cluster/certificates", post(keys::renew_certificates))
        .route("/cluster/authority", post(keys::rotate_authority))
        .route("/cluster/time", get(time::preview).post(time::reset))
        .route("/cluster/leader", post(members::lead))
        .route("/cluster/upgrade/finalize", post(upgrade::finalize))
        .route("/cluster/replica/{id}/promote", post(members::promote))
        .route("/cluster/replica/{id}/demote", post(members::demote))
        .route("/cluster/replica/{id}/remove", post(members::remove))
        .route("/cluster/replica/{id}/replace", post(members::replace))
        .route("/cluster/replica/{id}/drain", post(members::drain))
        .route("/cluster/replica/{id}/undrain", post(members::undrain))
}

/// Returns the cluster status as known by this replica, which need not be the leader.
async fn status(AxumState(api): AxumState<ApiState>) -> Json<ClusterReport> {
    Json(api.cluster.report())
}

#[derive(Serialize, ToSchema)]
pub(super) struct Digest {
    digest: String,
}

/// Returns a hash of the whole state, to compare replicas: equal if they have applied the same
/// commands.
async fn digest(ReadState(state): ReadState) -> Result<Json<Digest>, ApiError> {
    let digest = run_blocking(move || HEXLOWER.encode(&state.digest())).await?;
    Ok(Json(Digest { digest }))
}

/// Creates a one-time token for a new replica. Only this response contains the token.
async fn create_join_token(
    AxumState(api): AxumState<ApiState>,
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
    let join_token = api.cluster.create_join_token(ttl, body.replaces).await?;
    Ok(Json(CreatedJoinToken {
        join_token,
        expiration,
    }))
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
