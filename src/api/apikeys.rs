//! Routes under `/apikey`.

use std::collections::BTreeSet;

use axum::extract::{Path, State as AxumState};
use axum::{Extension, Json};
use hydrascale_api_types::apikeys::{
    self as endpoints, CreateRequest, ExpireRequest, KeyResponse, KeysResponse,
};
use hydrascale_api_types::{ApiKeyJson, Empty};
use hydrascale_cluster::AuditEvent;
use hydrascale_proto::state::v1::command::Op;
use hydrascale_proto::state::v1::{CreateApiKey, DeleteApiKey, ExpireApiKey};
use hydrascale_state::State;
use hydrascale_state::rights::{OwnerLimit, Rights};
use hydrascale_state::secret::{PREFIX_DIGITS, SecretKind, SecretText};
use hydrascale_types::{Timestamp, UserId};

use super::body::{JsonBody, Params, checked_text, parse_id};
use super::caller::Caller;
use super::error::{ApiError, ErrorKind};
use super::expiry::expiry;
use super::routes::Routes;
use super::state::{ApiState, ReadState};

/// Maximum length of the name of a tag in a scope.
const TAG_BYTES_MAX: usize = 128;

pub(super) fn routes() -> Routes {
    Routes::default()
        .serve(endpoints::LIST_API_KEYS, list)
        .serve(endpoints::CREATE_API_KEY, create)
        .serve(endpoints::CREATE_SCOPED_API_KEY, create_scoped)
        .serve(endpoints::EXPIRE_API_KEY, expire)
        .serve(endpoints::DELETE_API_KEY, delete)
}

async fn list(ReadState(state): ReadState, params: Params) -> Result<Json<KeysResponse>, ApiError> {
    let has_details = params.flag("details")?;
    let keys = state.api_keys().map(|key| ApiKeyJson {
        creator: has_details.then(|| key.creator.clone()),
        ..ApiKeyJson::new(key)
    });
    Ok(Json(KeysResponse {
        api_keys: keys.collect(),
    }))
}

/// Creates an API key. Only this response contains the secret. Without `expiration` the key is
/// expired from the start, as in headscale. The key belongs to the caller's user, if there is one.
async fn create(
    AxumState(api): AxumState<ApiState>,
    ReadState(state): ReadState,
    Extension(caller): Extension<Caller>,
    JsonBody(body): JsonBody<CreateRequest>,
) -> Result<Json<KeyResponse>, ApiError> {
    let no_tailnet = || ApiError::new(ErrorKind::Unavailable, "the tailnet does not exist yet");
    let pepper = state.secret_pepper().ok_or_else(no_tailnet)?;
    let secret = SecretText::from_random(SecretKind::ApiKey, rand::random(), &rand::random());
    let scopes = new_scopes(&caller, &state, body.scopes.unwrap_or_default())?;
    AuditEvent::set_target(format!("API key {}", secret.prefix()));
    if !scopes.is_empty() {
        AuditEvent::extend_target(&format!("scopes [{}]", scopes.join(" ")));
    }
    let expiration = expiry(api.clock.now(), body.expiration, body.lifetime_ms)?;
    let op = Op::CreateApiKey(CreateApiKey {
        prefix: secret.prefix().to_owned(),
        secret_hash: secret.hash(pepper).to_vec().into(),
        expires_at_ms: Some(expiration.unwrap_or(Timestamp::GO_ZERO).unix_ms()),
        scopes,
        user_id: caller.user.map(|user| user.id.0),
        description: checked_text(body.description, "body.description")?,
        creator: caller.name,
    });
    api.cluster.propose(op).await?;
    Ok(Json(KeyResponse {
        api_key: secret.expose().to_string(),
    }))
}

/// Like [`create`], but a misspelt or empty list of scopes does not give all rights.
async fn create_scoped(
    api: AxumState<ApiState>,
    state: ReadState,
    caller: Extension<Caller>,
    JsonBody(body): JsonBody<CreateRequest>,
) -> Result<Json<KeyResponse>, ApiError> {
    if body.scopes.as_ref().is_none_or(BTreeSet::is_empty) {
        let detail = "no scopes given: list at least one, such as all:read";
        return Err(ApiError::bad_request(detail).at("body.scopes"));
    }
    create(api, state, caller, JsonBody(body)).await
}

async fn expire(
    AxumState(api): AxumState<ApiState>,
    ReadState(state): ReadState,
    Extension(caller): Extension<Caller>,
    JsonBody(body): JsonBody<ExpireRequest>,
) -> Result<Json<Empty>, ApiError> {
    let prefix = body.prefix.filter(|prefix| !prefix.is_empty());
    let id = body.id.filter(|id| !matches!(id.as_str(), "" | "0"));
    let key_id = match (prefix, id) {
        (Some(prefix), None) => id_of_prefix(&state, &prefix)?,
        (None, Some(id)) => parse_id(id.as_str(), "body.id")?,
        (Some(_), Some(_)) => return Err(ambiguous("both are given")),
        (None, None) => return Err(ambiguous("neither is given")),
    };
    check_revocation(&caller, &state, key_id)?;
    api.cluster
        .propose(Op::ExpireApiKey(ExpireApiKey { key_id }))
        .await?;
    Ok(Json(Empty {}))
}

/// Deletes an API key. The path always contains a prefix, so an id in the query is one too many.
async fn delete(
    AxumState(api): AxumState<ApiState>,
    ReadState(state): ReadState,
    Extension(caller): Extension<Caller>,
    Path(prefix): Path<String>,
    params: Params,
) -> Result<Json<Empty>, ApiError> {
    if params.id("id")?.is_some() {
        return Err(ambiguous("both are given"));
    }
    let key_id = id_of_prefix(&state, &prefix)?;
    check_revocation(&caller, &state, key_id)?;
    api.cluster
        .propose(Op::DeleteApiKey(DeleteApiKey { key_id }))
        .await?;
    Ok(Json(Empty {}))
}

/// Returns the scopes of a new key, by default the scopes of the caller's key.
fn new_scopes(
    caller: &Caller,
    state: &State,
    wanted: BTreeSet<String>,
) -> Result<Vec<String>, ApiError> {
    let invalid = |detail: String| ApiError::bad_request(detail).at("body.scopes");
    let (owners, permissions): (Vec<String>, Vec<String>) = wanted
        .iter()
        .cloned()
        .partition(|name| OwnerLimit::is_owner(name));
    for name in &permissions {
        let rights = Rights::of_scope(name).map_err(|error| invalid(error.to_string()))?;
        caller.require(rights, "creating a key with this scope")?;
    }
    if let Some(owner) = owners.iter().find(|owner| !is_valid_owner(state, owner)) {
        return Err(invalid(format!(
            "invalid scope \"{owner:.64}\": must be user: and the id of a user, or a tag"
        )));
    }
    let can_be_limited = OwnerLimit::RIGHTS.covers(Rights::of_scopes(&permissions));
    if !owners.is_empty() && (permissions.is_empty() || !can_be_limited) {
        return Err(invalid(format!(
            "a key that is limited to users or tags needs one or both of the scopes {}, and no other",
            OwnerLimit::RIGHTS
        )));
    }
    Ok(match &caller.key {
        Some(key) if wanted.is_empty() => key.scopes.clone(),
        Some(_) | None => wanted.into_iter().collect(),
    })
}

fn is_valid_owner(state: &State, owner: &str) -> bool {
    let Some(text) = owner.strip_prefix("user:") else {
        let name = owner.trim_start_matches("tag:");
        let is_valid = |c: char| c.is_ascii_alphanumeric() || "-_.".contains(c);
        return (1..=TAG_BYTES_MAX).contains(&name.len()) && name.chars().all(is_valid);
    };
    let user = text.parse().ok().and_then(|id| state.user(UserId(id)));
    user.is_some_and(|user| user.id.to_string() == text)
}

/// Refuses to revoke a key with rights that the caller lacks; the scope `all` can revoke any key.
fn check_revocation(caller: &Caller, state: &State, key_id: u64) -> Result<(), ApiError> {
    let Some(key) = state.api_key(key_id) else {
        return Err(ApiError::not_found(format!(
            "API key not found: no id {key_id}"
        )));
    };
    AuditEvent::set_target(format!("API key {}", key.prefix));
    caller.require(
        Rights::of_key(key, state).within(Rights::ALL),
        "revoking this key",
    )
}

fn ambiguous(what: &str) -> ApiError {
    ApiError::bad_request(format!(
        "specify the API key by either its prefix or its id: {what}"
    ))
}

/// Finds an API key by its bare prefix, or by the forms in which keys are displayed.
fn id_of_prefix(state: &State, text: &str) -> Result<u64, ApiError> {
    // The rest may be the secret, which the error must not repeat.
    let bare = text
        .strip_prefix(SecretKind::ApiKey.prefix())
        .unwrap_or(text);
    let bare = bare.split(['.', '*']).next().unwrap_or(bare);
    let bare = match bare.split_at_checked(PREFIX_DIGITS) {
        Some((prefix, rest)) if rest.starts_with('-') => prefix,
        Some(_) | None => bare,
    };
    let unknown = || {
        let shown: String = bare.chars().take(PREFIX_DIGITS).collect();
        ApiError::not_found(format!("there is no API key with prefix {shown:?}"))
    };
    state
        .api_key_by_prefix(bare)
        .map(|key| key.id)
        .ok_or_else(unknown)
}
