//! Routes under `/session`, about the caller's own key.

use axum::extract::State as AxumState;
use axum::{Extension, Json};
use hydrascale_api_types::session::{self as endpoints, SessionResponse};
use hydrascale_api_types::{Empty, ROLES, UserJson, role_name};
use hydrascale_config::PolicyMode;
use hydrascale_proto::state::v1::DeleteApiKey;
use hydrascale_proto::state::v1::command::Op;
use hydrascale_state::rights::{Area, Rights};

use super::caller::Caller;
use super::error::ApiError;
use super::routes::Routes;
use super::state::ApiState;

pub(super) fn routes() -> Routes {
    Routes::default()
        .serve(endpoints::GET_SESSION, get)
        .serve(endpoints::DELETE_SESSION, delete)
}

async fn get(
    AxumState(api): AxumState<ApiState>,
    Extension(caller): Extension<Caller>,
) -> Json<SessionResponse> {
    let grantable = ROLES.iter().filter(|(name, role)| {
        caller.rights.covers(Rights::write(Area::Users))
            && caller
                .require_authority(Rights::of_role(*role), name)
                .is_ok()
    });
    Json(SessionResponse {
        grantable_roles: grantable.map(|(name, _)| (*name).to_owned()).collect(),
        limited_to: caller
            .owners
            .map(|it| it.names().to_vec())
            .unwrap_or_default(),
        policy_is_file: *api.policy_mode.get() != PolicyMode::Database,
        time: api.clock.now(),
        actor: caller.name,
        user: caller.user.as_deref().map(UserJson::new),
        role: caller.user.map(|user| role_name(user.role).to_owned()),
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
