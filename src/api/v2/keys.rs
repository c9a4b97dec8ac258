//! Routes under `/tailnet/-/keys`: pre-auth keys, OAuth clients and federated identities, which have
//! separate scopes. "Client" stands for both of the latter.

mod trust;

#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::time::Duration;

use hydrascale_api_types::v2::keys::{
    self as endpoints, FEDERATED, KeyJson, KeyRequest, KeysResponse,
};
use hydrascale_api_types::{NoBody, Warnings};
use hydrascale_proto::state::v1::command::Op;
use hydrascale_proto::state::v1::{
    CreateOauthClient, CreatePreAuthKey, DeleteOauthClient, ExpirePreAuthKey, OauthClientRow,
    Trust, UpdateOauthClient,
};
use hydrascale_state::rights::Area::{self, AuthKeys, FederatedKeys, OauthKeys};
use hydrascale_state::rights::Rights;
use hydrascale_state::secret::SecretKind;
use hydrascale_state::{Entity, Part, PreAuthKey, State};
use hydrascale_types::{Timestamp, UserId};

use crate::additional::{explain_scope_refusal, scope_warnings};
use crate::call::Call;
use crate::caller::Caller;
use crate::credential::new_secret;
use crate::error::{ApiError, ApiResult, ErrorKind};
use crate::routes::{Path, Routes};
use crate::v1::creators::deletion_warnings;
use crate::v1::holders::stop_of;
use crate::v1::nodes::permissions;
use crate::v1::preauthkeys::describe;

/// Default lifetime of a pre-auth key, as in Tailscale's API, unless the maximum is lower.
const DEFAULT_LIFETIME: Duration = Duration::from_hours(90 * 24);
/// Maximum length of a description, as in Tailscale's API.
const DESCRIPTION_CHARS_MAX: usize = 50;

pub(super) fn routes() -> Routes {
    Routes::default()
        .serve(endpoints::LIST_KEYS, list)
        .serve(endpoints::CREATE_KEY, create)
        .serve(endpoints::GET_KEY, get)
        .serve(endpoints::UPDATE_KEY, update)
        .serve(endpoints::DELETE_KEY, delete)
}

/// Lists the kinds of keys that the caller may read.
async fn list(call: Call, _: Path<1>, _: NoBody) -> ApiResult<KeysResponse> {
    let state = call.state();
    let has_details = call.params()?.flag("details")?;
    let mut keys = Vec::new();
    let now = call.now();
    if call.caller().rights().covers(Rights::read(AuthKeys)) {
        keys.extend(state.pre_auth_keys().map(|key| KeyJson::of_auth_key(key, now)));
    }
    let clients = state
        .oauth_clients()
        .filter(|client| call.caller().rights().covers(Rights::read(area_of(client))));
    keys.extend(clients.map(|client| {
        let last_used_ms = client.last_used_at_ms.filter(|_| has_details);
        let stop = || stop_of(&call, &state, &Entity::Client(client.id.clone()));
        KeyJson {
            warnings: Vec::from_iter(has_details.then(stop).flatten()),
            creator: has_details.then(|| creator_of(&state, client)),
            last_used: last_used_ms.map(Timestamp::from_unix_ms),
            ..KeyJson::of_client(client)
        }
    }));
    Ok(KeysResponse { keys })
}

/// Names the creator of a client, and the person or caller at the start of its chain.
fn creator_of(state: &State, client: &OauthClientRow) -> String {
    let rows = Vec::from_iter(state.lineage(&Entity::Client(client.id.clone())));
    let mut names = Vec::from_iter(rows.iter().skip(1).map(|row| row.name.as_str()));
    names.extend(rows.last().map(|row| row.actor.as_str()));
    names.retain(|name| !name.is_empty());
    match names.as_slice() {
        [] => client
            .creator_id
            .and_then(|id| state.name_of(&Entity::User(UserId(id))))
            .unwrap_or_else(|| "unknown".to_owned()),
        [only] => (*only).to_owned(),
        [creator, .., first] => format!("{first}, through {creator}"),
    }
}

async fn get(call: Call, [_, id]: Path<2>, _: NoBody) -> ApiResult<KeyJson> {
    Ok(match find(&call.state(), call.caller(), &id)? {
        Key::Auth(key) => KeyJson::of_auth_key(key, call.now()),
        Key::Client(client) => KeyJson::of_client(client),
    })
}

pub(crate) async fn create(mut call: Call, _: Path<1>, body: KeyRequest) -> ApiResult<KeyJson> {
    let state = call.state_for([Part::SETTINGS]);
    call.depend_on(body.creator_id.map(Part::User));
    let area = requested_area(&body, AuthKeys)?;
    check_creator(&state, &body, area != AuthKeys && call.caller().key.is_none())?;
    let key = if area == AuthKeys {
        create_auth_key(&mut call, &state, body).await?
    } else {
        create_client(&mut call, &state, area, body).await?
    };
    Ok(key)
}

/// Checks the user whom a request names as the creator. A caller with a key is the creator itself.
fn check_creator(state: &State, body: &KeyRequest, is_allowed: bool) -> ApiResult<()> {
    let error = match body.creator_id.map(UserId) {
        Some(_) if !is_allowed => ApiError::bad_request(
            "a creator can be named only for a new client, over the local socket of a replica: \
             leave it out, or let that user create the client",
        ),
        Some(id) if state.user(id).is_none() => {
            ApiError::not_found(format!("there is no user {id}: see `users list`"))
        }
        Some(_) | None => return Ok(()),
    };
    Err(error.at("body.creatorId"))
}

async fn create_auth_key(call: &mut Call, state: &State, body: KeyRequest) -> ApiResult<KeyJson> {
    let devices = body.capabilities.unwrap_or_default().devices.create;
    let tags = devices.tags;
    let at_tags = |error: ApiError| error.at("body.capabilities.devices.create.tags");
    check_tags(call, state, &tags).await.map_err(at_tags)?;
    let user_id = tags.is_empty().then(|| owner(call.caller()).map_err(at_tags));
    let seconds = body.expiry_seconds.filter(|seconds| *seconds != 0);
    let max = state.settings().map(|settings| settings.max_lifetimes()).unwrap_or_default();
    let limits = [max.api_v2, max.auth_key].into_iter().flatten();
    let default = limits.fold(DEFAULT_LIFETIME, Duration::min).as_secs();
    let (secret, secret_hash) = new_secret(SecretKind::PreAuthKey, state)?;
    let op = CreatePreAuthKey {
        prefix: secret.prefix().to_owned(),
        secret_hash,
        user_id: user_id.transpose()?,
        reusable: devices.reusable,
        ephemeral: devices.ephemeral,
        preapproved: devices.preauthorized,
        expires_at_ms: None,
        // Terraform replaces a key whose lifetime is not exactly the requested one.
        lifetime_ms: Some(seconds.map_or(default, u64::from) * 1000),
        creator: call.caller().name.clone(),
        description: checked_description(body.description)?,
        tags,
    };
    call.set_target(describe(&op));
    let done = call.propose(Op::CreatePreAuthKey(op)).await?;
    let state = call.newest_state();
    let stored = state.pre_auth_key(done.id).ok_or_else(|| not_found(&done.id.to_string()))?;
    let mut key = KeyJson::of_auth_key(stored, call.now());
    key.key = Some(secret.expose().to_string());
    Ok(key)
}

/// Returns the user who owns the caller's keys without tags.
fn owner(caller: &Caller) -> ApiResult<u64> {
    if caller.is_client_with_tags() {
        let detail = "an OAuth client must create auth keys with tags";
        return Err(ApiError::new(ErrorKind::Forbidden, detail));
    }
    let user = caller.key.as_ref().and_then(|key| key.user_id.or(key.owner_id));
    let detail = "a key without tags needs the API key of a user: add a tag, or run \
                  `preauthkeys create --user`";
    user.map(|id| id.0).ok_or_else(|| ApiError::bad_request(detail))
}

async fn create_client(
    call: &mut Call,
    state: &State,
    area: Area,
    body: KeyRequest,
) -> ApiResult<KeyJson> {
    let (secret, secret_hash) = new_secret(SecretKind::OauthClient, state)?;
    let trust = (area == FederatedKeys)
        .then(|| trust::requested(call, secret.prefix(), &body, None))
        .transpose()?;
    let creator_id = body.creator_id.or_else(|| owner(call.caller()).ok());
    let client = checked_client(call, state, secret.prefix(), trust, body).await?;
    let warnings = scope_warnings(state, &client.scopes);
    let op = Op::CreateOauthClient(CreateOauthClient {
        id: client.id,
        secret_hash,
        scopes: client.scopes,
        tags: client.tags,
        description: client.description,
        creator_id,
        trust: client.trust,
    });
    let mut key = store_client(call, secret.prefix(), op, warnings).await?;
    key.key = (area == OauthKeys).then(|| secret.expose().to_string());
    Ok(key)
}

pub(crate) async fn update(
    mut call: Call,
    [_, id]: Path<2>,
    body: KeyRequest,
) -> ApiResult<KeyJson> {
    let state = call.state_for([Part::OauthClient(id.clone())]);
    let client = match find(&state, call.caller(), &id)? {
        Key::Client(client) if requested_area(&body, area_of(client))? == area_of(client) => client,
        Key::Client(_) | Key::Auth(_) => {
            let detail =
                "auth keys cannot be edited, and a key's type cannot be changed: create a new key";
            return Err(ApiError::bad_request(detail).at("body.keyType"));
        }
    };
    check_creator(&state, &body, false)?;
    let old = client.trust.as_ref();
    let trust = old.map(|old| trust::requested(&call, &id, &body, Some(old)));
    let changed = checked_client(&mut call, &state, &id, trust.transpose()?, body).await?;
    let warnings = scope_warnings(&state, &changed.scopes);
    let op = Op::UpdateOauthClient(changed);
    store_client(&call, &id, op, warnings).await
}

/// Deletes a client with its tokens, or revokes a pre-auth key, which stays readable.
pub(crate) async fn delete(call: Call, [_, id]: Path<2>, _: NoBody) -> ApiResult<Warnings> {
    let state = call.state_for([Part::OauthClient(id.clone())]);
    call.depend_on(id.parse().map(Part::AuthKey));
    let (entity, op): (Entity, Op) = match find(&state, call.caller(), &id)? {
        Key::Auth(key) if key.revoked => {
            return Err(ApiError::not_found("the key is already revoked"));
        }
        Key::Auth(key) => {
            let key_id = key.id;
            let revoke = true;
            (Entity::AuthKey(key_id), ExpirePreAuthKey { key_id, revoke }.into())
        }
        Key::Client(_) => (Entity::Client(id.clone()), DeleteOauthClient { id }.into()),
    };
    call.propose(op).await?;
    Ok(deletion_warnings(&call, &entity))
}

/// Validates the requested settings of a client.
async fn checked_client(
    call: &mut Call,
    state: &State,
    id: &str,
    trust: Option<Trust>,
    body: KeyRequest,
) -> ApiResult<UpdateOauthClient> {
    let kind = match trust {
        Some(_) => "federated identity",
        None => trust::require_none(&body).map(|()| "OAuth client")?,
    };
    let mut scopes = body.scopes.unwrap_or_default();
    let tags = body.tags.unwrap_or_default();
    let mut seen = BTreeSet::new();
    scopes.retain(|name| seen.insert(name.clone()));
    if scopes.is_empty() {
        let detail = "no scopes given: list at least one, such as all:read";
        return Err(ApiError::bad_request(detail).at("body.scopes"));
    }
    call.check_scope_level(&scopes)?;
    for name in &scopes {
        Rights::of_scope(name)
            .map_err(|error| ApiError::bad_request(error.to_string()).at("body.scopes"))?;
        if tags.is_empty() && matches!(name.as_str(), "devices:core" | "auth_keys") {
            let detail = format!("tags are required with the scope {name}");
            return Err(ApiError::bad_request(detail).at("body.tags"));
        }
    }
    let defined = check_tags(call, state, &tags).await;
    defined.map_err(|error| error.at("body.tags"))?;
    call.set_target(format!(
        "{kind} {id}, scopes [{}], tags [{}]",
        scopes.join(" "),
        tags.join(" ")
    ));
    Ok(UpdateOauthClient {
        id: id.to_owned(),
        scopes,
        tags,
        description: checked_description(body.description)?,
        trust,
    })
}

async fn store_client(
    call: &Call,
    id: &str,
    op: Op,
    mut warnings: Vec<String>,
) -> ApiResult<KeyJson> {
    call.propose(op).await.map_err(|error| explain_scope_refusal(error.into(), &warnings))?;
    let state = call.newest_state();
    let client = state.oauth_client(id).ok_or_else(|| not_found(id))?;
    warnings.extend(stop_of(call, &state, &Entity::Client(client.id.clone())));
    Ok(KeyJson { warnings, ..KeyJson::of_client(client) })
}

/// Refuses tags that the policy does not define, as Tailscale's API does. Keys of headscale, which an
/// API key creates, can have any tag.
async fn check_tags(call: &Call, state: &State, tags: &[String]) -> ApiResult<()> {
    if !call.caller().is_client_with_tags() {
        return Ok(());
    }
    let permissions = permissions(call, state).await?;
    tags.iter().find(|tag| !permissions.defines(tag)).map_or(Ok(()), |tag| {
        let detail = format!("{tag:.64} is not defined: add it to tagOwners in the policy");
        Err(ApiError::bad_request(detail))
    })
}

fn requested_area(body: &KeyRequest, default: Area) -> ApiResult<Area> {
    match body.key_type.as_deref().unwrap_or_default() {
        "" => Ok(default),
        "auth" => Ok(AuthKeys),
        "client" => Ok(OauthKeys),
        FEDERATED => Ok(FederatedKeys),
        _ => Err(ApiError::bad_request("must be auth, client or federated").at("body.keyType")),
    }
}

const fn area_of(client: &OauthClientRow) -> Area {
    match client.trust {
        Some(_) => FederatedKeys,
        None => OauthKeys,
    }
}

fn checked_description(text: Option<String>) -> ApiResult<String> {
    let text = text.unwrap_or_default();
    if text.chars().count() > DESCRIPTION_CHARS_MAX {
        let detail = format!("must have at most {DESCRIPTION_CHARS_MAX} characters");
        return Err(ApiError::bad_request(detail).at("body.description"));
    }
    Ok(text)
}

enum Key<'a> {
    Auth(&'a PreAuthKey),
    Client(&'a OauthClientRow),
}

/// Finds a key among those that the caller may read.
fn find<'a>(state: &'a State, caller: &Caller, id: &str) -> ApiResult<Key<'a>> {
    let reads = |area| caller.rights().covers(Rights::read(area));
    if let Some(client) = state.oauth_client(id).filter(|client| reads(area_of(client))) {
        return Ok(Key::Client(client));
    }
    let key = id.parse().ok().and_then(|id| state.pre_auth_key(id));
    Ok(Key::Auth(key.filter(|_| reads(AuthKeys)).ok_or_else(|| not_found(id))?))
}

fn not_found(id: &str) -> ApiError {
    let id = format!("{id:.24}");
    ApiError::not_found(format!(
        "key not found: no auth key, OAuth client or federated identity that you may read has \
         the id {id:?}"
    ))
}
