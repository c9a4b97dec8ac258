//! Routes under `/apikey`.

use std::collections::BTreeSet;

use hydrascale_api_types::apikeys::{
    self as endpoints, CreateRequest, ExpireRequest, KeyResponse, KeysResponse, LinkResponse,
};
use hydrascale_api_types::{ApiKeyJson, NoBody, Warnings};
use hydrascale_proto::state::v1::command::Op;
use hydrascale_proto::state::v1::{CreateApiKey, DeleteApiKey, ExpireApiKey};
use hydrascale_state::rights::Rights;
use hydrascale_state::secret::{PREFIX_DIGITS, SecretKind};
use hydrascale_state::{Entity, Part, State, is_owner_scope};
use hydrascale_types::{Timestamp, UserId};

use super::creators::deletion_warnings;
use crate::additional::{explain_scope_refusal, scope_warnings};
use crate::body::{checked_text, parse_id};
use crate::call::Call;
use crate::caller::Caller;
use crate::credential::new_secret;
use crate::error::{ApiError, ApiResult};
use crate::expiry::expiry;
use crate::routes::{Path, Routes};

/// Maximum length of the name of a tag in a scope.
const TAG_BYTES_MAX: usize = 128;

/// Default lifetime of a sign-in link.
const LINK_LIFETIME_MS: u64 = 5 * 60 * 1000;

pub(crate) fn routes() -> Routes {
    Routes::default()
        .serve(endpoints::LIST_API_KEYS, list)
        .serve(endpoints::CREATE_API_KEY, create)
        .serve(endpoints::CREATE_SCOPED_API_KEY, create_scoped)
        .serve(endpoints::CREATE_SIGN_IN_LINK, create_link)
        .serve(endpoints::EXPIRE_API_KEY, expire)
        .serve(endpoints::DELETE_API_KEY, delete)
}

async fn list(call: Call, _: Path<0>, _: NoBody) -> ApiResult<KeysResponse> {
    let state = call.state();
    let params = call.params()?;
    let user = params.id("user")?;
    let has_details = params.flag("details")?;
    let keys = state.api_keys().filter(|key| user.is_none() || key.user_id.map(|id| id.0) == user);
    let keys = keys.map(|key| ApiKeyJson {
        creator: has_details.then(|| key.creator.clone()),
        ..ApiKeyJson::new(key)
    });
    Ok(KeysResponse { api_keys: keys.collect() })
}

/// Creates an API key. Only this response contains the secret. Without `expiration` the key is
/// expired from the start, as in headscale. The key belongs to the caller's user, if there is one.
async fn create(mut call: Call, _: Path<0>, body: CreateRequest) -> ApiResult<KeyResponse> {
    let state = call.state_for([]);
    let warnings = scope_warnings(&state, body.scopes.iter().flatten());
    let secret = issue(&mut call, &state, body, false).await?;
    Ok(KeyResponse { api_key: secret, warnings })
}

/// Creates the key of a sign-in link, by default for five minutes.
async fn create_link(
    mut call: Call,
    _: Path<0>,
    mut body: CreateRequest,
) -> ApiResult<LinkResponse> {
    let state = call.state_for([]);
    if body.expiration.is_none() {
        body.lifetime_ms.get_or_insert(LINK_LIFETIME_MS);
    }
    let key = issue(&mut call, &state, body, true).await?;
    let url = format!("{}/console#/sign-in?once={key}", call.server_url());
    Ok(LinkResponse { url, key })
}

/// Stores a new key, and returns its secret.
async fn issue(
    call: &mut Call,
    state: &State,
    body: CreateRequest,
    is_link: bool,
) -> ApiResult<String> {
    let (secret, secret_hash) = new_secret(SecretKind::ApiKey, state)?;
    let scopes = new_scopes(call.caller(), state, body.scopes.unwrap_or_default())?;
    call.check_scope_level(&scopes)?;
    let users = scopes.iter().filter_map(|scope| scope.strip_prefix("user:")?.parse().ok());
    call.depend_on(users.map(Part::User));
    call.set_target(format!("API key {}", secret.prefix()));
    if !scopes.is_empty() {
        call.extend_target(&format!("scopes [{}]", scopes.join(" ")));
    }
    let warnings = scope_warnings(state, &scopes);
    let expiration = expiry(call.now(), body.expiration, body.lifetime_ms)?;
    let op = Op::CreateApiKey(CreateApiKey {
        prefix: secret.prefix().to_owned(),
        secret_hash,
        expires_at_ms: Some(expiration.unwrap_or(Timestamp::GO_ZERO).unix_ms()),
        scopes,
        user_id: call.caller().user.as_ref().map(|user| user.id.0),
        description: checked_text(body.description, "body.description")?,
        creator: call.caller().name.clone(),
        is_link,
    });
    call.propose(op).await.map_err(|error| explain_scope_refusal(error.into(), &warnings))?;
    Ok(secret.expose().to_string())
}

/// Like [`create`], but a misspelt or empty list of scopes does not give all rights.
async fn create_scoped(call: Call, _: Path<0>, body: CreateRequest) -> ApiResult<KeyResponse> {
    if body.scopes.as_ref().is_none_or(BTreeSet::is_empty) {
        let detail = "no scopes given: list at least one, such as all:read";
        return Err(ApiError::bad_request(detail).at("body.scopes"));
    }
    create(call, [], body).await
}

async fn expire(mut call: Call, _: Path<0>, body: ExpireRequest) -> ApiResult<Warnings> {
    let state = call.state_for([]);
    let prefix = body.prefix.filter(|prefix| !prefix.is_empty());
    let id = body.id.filter(|id| !matches!(id.as_str(), "" | "0"));
    let key_id = match (prefix, id) {
        (Some(prefix), None) => id_of_prefix(&state, &prefix)?,
        (None, Some(id)) => parse_id(id.as_str(), "body.id")?,
        (Some(_), Some(_)) => return Err(ambiguous("both are given")),
        (None, None) => return Err(ambiguous("neither is given")),
    };
    name_target(&mut call, &state, key_id);
    call.propose(Op::ExpireApiKey(ExpireApiKey { key_id })).await?;
    Ok(deletion_warnings(&call, &Entity::ApiKey(key_id)))
}

/// Deletes an API key. The path always contains a prefix, so an id in the query is one too many.
async fn delete(mut call: Call, [prefix]: Path<1>, _: NoBody) -> ApiResult<Warnings> {
    let state = call.state_for([]);
    if call.params()?.id("id")?.is_some() {
        return Err(ambiguous("both are given"));
    }
    let key_id = id_of_prefix(&state, &prefix)?;
    name_target(&mut call, &state, key_id);
    call.propose(Op::DeleteApiKey(DeleteApiKey { key_id })).await?;
    Ok(deletion_warnings(&call, &Entity::ApiKey(key_id)))
}

/// Returns the scopes of a new key, by default the scopes of the caller's key.
fn new_scopes(caller: &Caller, state: &State, wanted: BTreeSet<String>) -> ApiResult<Vec<String>> {
    let invalid = |detail: String| ApiError::bad_request(detail).at("body.scopes");
    let (owners, permissions): (Vec<String>, Vec<String>) =
        wanted.iter().cloned().partition(|name| is_owner_scope(name));
    for name in &permissions {
        Rights::of_scope(name).map_err(|error| invalid(error.to_string()))?;
    }
    if let Some(owner) = owners.iter().find(|owner| !is_valid_owner(state, owner)) {
        return Err(invalid(format!(
            "invalid scope \"{owner:.64}\": must be user: and the id of a user, or a tag"
        )));
    }
    let can_be_limited = Rights::OF_LIMITED_KEYS.covers(Rights::of_scopes(&permissions));
    if !owners.is_empty() && (permissions.is_empty() || !can_be_limited) {
        return Err(invalid(format!(
            "a key that is limited to users or tags needs one or both of the scopes {}, and no other",
            Rights::OF_LIMITED_KEYS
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

fn name_target(call: &mut Call, state: &State, key_id: u64) {
    // A key that this replica does not know may have just been created.
    let key = Entity::ApiKey(key_id);
    if let Some(name) = state.name_of(&key).or_else(|| call.state().name_of(&key)) {
        call.set_target(name);
    }
}

fn ambiguous(what: &str) -> ApiError {
    ApiError::bad_request(format!("specify the API key by either its prefix or its id: {what}"))
}

/// Finds an API key by its bare prefix, or by the forms in which keys are displayed.
fn id_of_prefix(state: &State, text: &str) -> ApiResult<u64> {
    // The rest may be the secret, which the error must not repeat.
    let bare = bare_prefix(text);
    let unknown = || {
        let shown: String = bare.chars().take(PREFIX_DIGITS).collect();
        ApiError::not_found(format!("there is no API key with prefix {shown:?}"))
    };
    state.api_key_by_prefix(bare).map(|key| key.id).ok_or_else(unknown)
}

/// Returns the prefix of an API key that is given whole, masked, or as its prefix.
pub(super) fn bare_prefix(text: &str) -> &str {
    let unprefixed = text.strip_prefix(SecretKind::ApiKey.prefix()).unwrap_or(text);
    let bare = unprefixed.split(['.', '*']).next().unwrap_or(unprefixed);
    match bare.split_at_checked(PREFIX_DIGITS) {
        Some((prefix, rest)) if rest.starts_with('-') => prefix,
        Some(_) | None => bare,
    }
}
