//! Routes under `/session`, about the caller's own key.

use axum::extract::State as AxumState;
use axum::{Extension, Json};
use hydrascale_api_types::apikeys::KeyResponse;
use hydrascale_api_types::session::{self as endpoints, SessionResponse};
use hydrascale_api_types::{Empty, ROLES, UserJson, role_name};
use hydrascale_cluster::AuditEvent;
use hydrascale_config::PolicyMode;
use hydrascale_proto::state::v1::command::Op;
use hydrascale_proto::state::v1::{DeleteApiKey, RedeemSignInLink};
use hydrascale_state::rights::{Area, Rights};
use hydrascale_state::secret::SecretKind;

use super::caller::Caller;
use super::credential::new_secret;
use super::error::ApiError;
use super::further::Operator;
use super::routes::Routes;
use super::state::{ApiState, ReadState};

/// Lifetime of the session of a sign-in link: as long as after single sign-on.
const SESSION_MS: u64 = 12 * 3600 * 1000;

pub(super) fn routes() -> Routes {
    Routes::default()
        .serve(endpoints::GET_SESSION, get)
        .serve(endpoints::CREATE_SESSION, create)
        .serve(endpoints::DELETE_SESSION, delete)
}

async fn get(
    AxumState(api): AxumState<ApiState>,
    ReadState(state): ReadState,
    operator: Option<Extension<Operator>>,
    Extension(caller): Extension<Caller>,
) -> Json<SessionResponse> {
    let lists_tailnets = caller.rights().covers(Rights::read(Area::Tailnets));
    let without_effect = if state.is_first() { Rights::NONE } else { Rights::write(Area::Secrets) };
    let grantable = ROLES.iter().filter(|(_, role)| {
        caller.rights().covers(Rights::write(Area::Users)) && caller.authority.covers_role(*role)
    });
    Json(SessionResponse {
        grantable_roles: grantable.map(|(name, _)| (*name).to_owned()).collect(),
        limited_to: caller.authority.limit(),
        is_person: caller.person().is_ok(),
        policy_is_file: *api.policy_mode.get() != PolicyMode::Database,
        time: api.clock.now(),
        permissions: caller.rights().without(without_effect).scopes(),
        tailnet: state.entry().map(|it| it.name.clone()),
        sees_tailnets: operator.is_some() || lists_tailnets && !state.further_tailnets().is_empty(),
        actor: caller.name,
        user: caller.user.as_deref().map(UserJson::new),
        role: caller.user.map(|user| role_name(user.role).to_owned()),
        expiration: caller.key.and_then(|key| key.expires_at),
    })
}

/// Replaces the key of a sign-in link. Apply deletes it, so of several requests only one succeeds.
async fn create(
    AxumState(api): AxumState<ApiState>,
    ReadState(state): ReadState,
) -> Result<Json<KeyResponse>, ApiError> {
    let (secret, secret_hash) = new_secret(SecretKind::ApiKey, &state)?;
    AuditEvent::set_target(format!("API key {}", secret.prefix()));
    let op = RedeemSignInLink {
        prefix: secret.prefix().to_owned(),
        secret_hash,
        lifetime_ms: SESSION_MS,
        description: "console".to_owned(),
    };
    api.cluster.propose(op.into()).await?;
    let api_key = secret.expose().to_string();
    Ok(Json(KeyResponse { api_key }))
}

/// Deletes the key with which the request was sent.
async fn delete(
    AxumState(api): AxumState<ApiState>,
    Extension(caller): Extension<Caller>,
) -> Result<Json<Empty>, ApiError> {
    let no_key = || ApiError::bad_request("the local socket has no key to delete");
    let key_id = caller.key.ok_or_else(no_key)?.id;
    api.cluster.propose(Op::DeleteApiKey(DeleteApiKey { key_id })).await?;
    Ok(Json(Empty {}))
}
