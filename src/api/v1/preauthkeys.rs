//! Routes under `/preauthkey`.

use std::collections::HashMap;

use hydrascale_api_types::preauthkeys::{
    self as endpoints, CreateRequest, ExpireRequest, KeyResponse, KeysResponse,
};
use hydrascale_api_types::{IdText, KeyNodes, NoBody, PreAuthKeyJson, Warnings};
use hydrascale_proto::state::v1::command::Op;
use hydrascale_proto::state::v1::{CreatePreAuthKey, DeletePreAuthKey, ExpirePreAuthKey};
use hydrascale_state::rights::{Area, Rights};
use hydrascale_state::secret::{SecretKind, SecretText};
use hydrascale_state::{Entity, Node, Part, State};
use hydrascale_types::Timestamp;

use super::creators::deletion_warnings;
use super::holders::stop_of;
use crate::body::{checked_text, parse_id};
use crate::call::Call;
use crate::caller::Caller;
use crate::error::{ApiError, ApiResult, ErrorKind};
use crate::expiry::expiry;
use crate::routes::{Path, Routes};

pub(crate) fn routes() -> Routes {
    Routes::default()
        .serve(endpoints::LIST_PRE_AUTH_KEYS, list)
        .serve(endpoints::CREATE_PRE_AUTH_KEY, create)
        .serve(endpoints::DELETE_PRE_AUTH_KEY, delete)
        .serve(endpoints::EXPIRE_PRE_AUTH_KEY, expire)
}

/// Lists pre-auth keys. Clients of headscale up to 0.27 send the filter `?user=<id>`.
async fn list(call: Call, _: Path<0>, _: NoBody) -> ApiResult<KeysResponse> {
    let state = call.state();
    let params = call.params()?;
    let user = params.id("user")?;
    let has_details = params.flag("details")?;
    let has_nodes = params.flag("nodes")?;
    let nodes = if has_nodes { nodes_by_key(call.caller(), &state) } else { HashMap::new() };
    let pre_auth_keys = state
        .pre_auth_keys()
        .filter(|key| user.is_none_or(|user| key.user_id.is_some_and(|id| id.0 == user)))
        .filter(|key| call.caller().sees(key.user_id, &key.tags))
        .map(|key| PreAuthKeyJson {
            nodes: nodes.get(&key.id).map(|&(count, first)| KeyNodes {
                count,
                first_id: first.id.to_string(),
                first_name: first.given_name.clone(),
            }),
            creator: has_details.then(|| key.creator.clone()),
            stopped: has_details
                .then(|| stop_of(&call, &state, &Entity::AuthKey(key.id)))
                .flatten(),
            ..PreAuthKeyJson::new(&state, key, None)
        })
        .collect();
    Ok(KeysResponse { pre_auth_keys })
}

/// Returns for each key the number of its nodes that the caller may read, and the first by name.
fn nodes_by_key<'a>(caller: &Caller, state: &'a State) -> HashMap<u64, (usize, &'a Node)> {
    let mut by_key: HashMap<_, (usize, &Node)> = HashMap::new();
    if !caller.rights().covers(Rights::read(Area::Devices)) {
        return by_key;
    }
    for node in state.nodes().filter(|node| caller.sees(node.user_id, &node.tags)) {
        let Some(key) = node.pre_auth_key_id else { continue };
        let (count, first) = by_key.entry(key).or_insert((0, node));
        *count += 1;
        if node.given_name < first.given_name {
            *first = node;
        }
    }
    by_key
}

/// Creates a pre-auth key. Only this response contains the secret. Without `expiration` the key is
/// expired from the start, as in headscale.
async fn create(mut call: Call, _: Path<0>, body: CreateRequest) -> ApiResult<KeyResponse> {
    let state = call.state_for([]);
    let user = body.user.as_ref().map(IdText::as_str).filter(|text| !text.is_empty());
    let user_id = user.map(|text| parse_id(text, "body.user")).transpose()?.filter(|id| *id != 0);
    let no_tailnet = || ApiError::new(ErrorKind::Unavailable, "the tailnet does not exist yet");
    let pepper = state.secret_pepper().ok_or_else(no_tailnet)?;
    let secret = SecretText::from_random(SecretKind::PreAuthKey, rand::random(), &rand::random());
    let op = CreatePreAuthKey {
        prefix: secret.prefix().to_owned(),
        secret_hash: secret.hash(pepper).to_vec().into(),
        user_id,
        reusable: body.reusable.unwrap_or_default(),
        ephemeral: body.ephemeral.unwrap_or_default(),
        expires_at_ms: expiry(call.now(), body.expiration, body.lifetime_ms)?
            .filter(|at| !at.is_go_zero())
            .map(Timestamp::unix_ms),
        tags: body.acl_tags.unwrap_or_default(),
        preapproved: body.preapproved.unwrap_or_default(),
        description: checked_text(body.description, "body.description")?,
        creator: call.caller().name.clone(),
        ..Default::default()
    };
    call.set_target(describe(&op));
    let done = call.propose(Op::CreatePreAuthKey(op)).await?;
    let state = call.newest_state();
    let gone = || ApiError::new(ErrorKind::Conflict, "the key was deleted in the meantime");
    let key = state.pre_auth_key(done.id).ok_or_else(gone)?;
    let shown = secret.expose();
    Ok(KeyResponse { pre_auth_key: PreAuthKeyJson::new(&state, key, Some(&shown)) })
}

/// Describes the access that a key gives, for the audit log.
pub(crate) fn describe(key: &CreatePreAuthKey) -> String {
    let mut parts = vec![format!("pre-auth key {}", key.prefix)];
    parts.extend(key.user_id.map(|id| format!("user {id}")));
    parts.extend(key.reusable.then(|| "reusable".to_owned()));
    parts.extend(key.preapproved.then(|| "preapproved".to_owned()));
    parts.extend_from_slice(&key.tags);
    parts.join(", ")
}

async fn expire(call: Call, _: Path<0>, body: ExpireRequest) -> ApiResult<Warnings> {
    let missing = || ApiError::bad_request("the key's id is missing").at("body.id");
    let key_id = parse_id(body.id.ok_or_else(missing)?.as_str(), "body.id")?;
    check_owner(call.caller(), &call.state_for([Part::AuthKey(key_id)]), key_id)?;
    let op = ExpirePreAuthKey { key_id, ..Default::default() };
    call.propose(Op::ExpirePreAuthKey(op)).await?;
    Ok(deletion_warnings(&call, &Entity::AuthKey(key_id)))
}

async fn delete(call: Call, _: Path<0>, _: NoBody) -> ApiResult<Warnings> {
    let missing = || ApiError::bad_request("the key's id is missing: add ?id=ID").at("query.id");
    let key_id = call.params()?.id("id")?.ok_or_else(missing)?;
    check_owner(call.caller(), &call.state_for([Part::AuthKey(key_id)]), key_id)?;
    call.propose(Op::DeletePreAuthKey(DeletePreAuthKey { key_id })).await?;
    Ok(deletion_warnings(&call, &Entity::AuthKey(key_id)))
}

/// Refuses a caller that is limited to other users or tags than the owners of the key.
fn check_owner(caller: &Caller, state: &State, key_id: u64) -> ApiResult<()> {
    let key = state.pre_auth_key(key_id);
    if !caller.is_limited_key() || key.is_some_and(|key| caller.sees(key.user_id, &key.tags)) {
        return Ok(());
    }
    Err(ApiError::not_found(format!("auth-key not found: no id {key_id}")))
}
