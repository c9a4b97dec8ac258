//! Routes under `/session`, about the caller's own key.

use axum::extract::State as AxumState;
use axum::{Extension, Json, Router, routing};
use hydrascale_core::types::Timestamp;
use hydrascale_proto::state::v1::DeleteApiKey;
use hydrascale_proto::state::v1::command::Op;
use serde::Serialize;
use utoipa::ToSchema;

use super::caller::Caller;
use super::error::ApiError;
use super::json::{Empty, UserJson, role_name};
use super::schema::Time;
use super::state::ApiState;

pub(super) fn routes() -> Router<ApiState> {
    Router::new().route("/session", routing::get(get).delete(delete))
}

#[derive(Serialize, ToSchema)]
pub(super) struct SessionResponse {
    actor: String,
    user: Option<UserJson>,
    role: Option<&'static str>,
    /// Current rights, as scopes.
    permissions: Vec<String>,
    #[schema(value_type = Option<Time>)]
    expiration: Option<Timestamp>,
}

async fn get(Extension(caller): Extension<Caller>) -> Json<SessionResponse> {
    Json(SessionResponse {
        actor: caller.name,
        user: caller.user.as_deref().map(UserJson::new),
        role: caller.user.map(|user| role_name(user.role)),
        permissions: caller.rights.scopes(),
        expiration: caller.key.and_then(|key| key.expires_at),
    })
}

/// Deletes the key with which the request was sent.
async fn delete(
    AxumState(api): AxumState<ApiState>,
    Extension(caller): Extension<Caller>,
) -> Result<Json<Empty>, ApiError> {
    let no_key = || ApiError::bad_request("the local socket has no key to delete");
    let key_id = caller.key.ok_or_else(no_key)?.id;
    api.cluster
        .propose(Op::DeleteApiKey(DeleteApiKey { key_id }))
        .await?;
    Ok(Json(Empty {}))
}
