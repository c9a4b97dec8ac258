//! Routes for the cluster's keys: sealing of its secrets, certificates, the certificate
//! authority, and the key of identity tokens.

use axum::Json;
use axum::extract::State as AxumState;
use data_encoding::HEXLOWER_PERMISSIVE;
use hydrascale_api_types::Empty;
use hydrascale_api_types::cluster::{
    ActiveSealingKey, RenewCertificates, RotateAuthority, RotateSealingKey, RotateTokenKey,
};
use hydrascale_proto::state::v1::RetireTokenKey;
use hydrascale_proto::state::v1::command::Op;

use super::super::body::JsonBody;
use super::super::error::ApiError;
use super::super::state::ApiState;

/// Seals the secrets with the first key of this replica's key file.
pub(super) async fn reseal(
    AxumState(api): AxumState<ApiState>,
    JsonBody(body): JsonBody<RotateSealingKey>,
) -> Result<Json<ActiveSealingKey>, ApiError> {
    let sealing_key = api.cluster.rotate_sealing_key(!body.unseal).await?;
    Ok(Json(ActiveSealingKey { sealing_key }))
}

/// Requests new certificates; the cluster status shows when they are in use.
pub(super) async fn renew_certificates(
    AxumState(api): AxumState<ApiState>,
    JsonBody(body): JsonBody<RenewCertificates>,
) -> Result<Json<Empty>, ApiError> {
    api.cluster.renew_certificates(body.replica).await?;
    Ok(Json(Empty {}))
}

/// Starts the replacement of the certificate authority; the cluster status shows its progress.
pub(super) async fn rotate_authority(
    AxumState(api): AxumState<ApiState>,
    JsonBody(body): JsonBody<RotateAuthority>,
) -> Result<Json<Empty>, ApiError> {
    let id = HEXLOWER_PERMISSIVE.decode(body.replaces.as_bytes());
    let Some(id) = id.ok().filter(|id| id.len() == 32) else {
        let detail = "must be the id of the authority in the cluster status: 64 hex digits";
        return Err(ApiError::bad_request(detail).at("body.replaces"));
    };
    api.cluster.rotate_authority(id).await?;
    Ok(Json(Empty {}))
}

/// Retires the key of identity tokens; the next request that needs a key creates one.
pub(super) async fn rotate_token_key(
    AxumState(api): AxumState<ApiState>,
    JsonBody(RotateTokenKey { revoke }): JsonBody<RotateTokenKey>,
) -> Result<Json<Empty>, ApiError> {
    let op = Op::RetireTokenKey(RetireTokenKey { revoke });
    api.cluster.propose(op).await?;
    tracing::info!(revoke, "key of identity tokens retired");
    Ok(Json(Empty {}))
}
