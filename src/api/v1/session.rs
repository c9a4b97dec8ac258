//! Routes under `/session`, about the caller's own key.

use hydrascale_api_types::apikeys::KeyResponse;
use hydrascale_api_types::session::{self as endpoints, NumberResponse, SessionResponse};
use hydrascale_api_types::{Empty, NoBody, ROLES, UserJson, role_name};
use hydrascale_config::PolicyMode;
use hydrascale_proto::state::v1::command::Op;
use hydrascale_proto::state::v1::{DeleteApiKey, RedeemSignInLink};
use hydrascale_state::rights::{Area, Rights};
use hydrascale_state::secret::SecretKind;

use super::tailnets::inactivity;
use crate::body::parse_id;
use crate::call::Call;
use crate::credential::new_secret;
use crate::error::{ApiError, ApiResult};
use crate::routes::{Path, Routes};

/// Lifetime of the session of a sign-in link: as long as after single sign-on.
const SESSION_MS: u64 = 12 * 3600 * 1000;

pub(crate) fn routes() -> Routes {
    Routes::default()
        .serve(endpoints::GET_SESSION, get)
        .serve(endpoints::CREATE_SESSION, create)
        .serve(endpoints::DELETE_SESSION, delete)
        .serve(endpoints::CHECK_NUMBER, check_number)
}

/// Lets a key that cannot list users or nodes find out whether an ID could be meant as a name.
async fn check_number(call: Call, [number]: Path<1>, _: NoBody) -> ApiResult<NumberResponse> {
    let id = parse_id(&number, "path.number")?;
    let state = call.state();
    let caller = call.caller();
    let names_user =
        state.users_by_name(&number).any(|user| user.id.0 != id && caller.sees(Some(user.id), &[]));
    let names_node = state
        .node_by_given_name(&number)
        .is_some_and(|node| node.id.0 != id && caller.sees(node.user_id, &node.tags));
    Ok(NumberResponse { names_user, names_node })
}

async fn get(call: Call, _: Path<0>, _: NoBody) -> ApiResult<SessionResponse> {
    let state = call.state();
    let caller = call.caller();
    let lists_tailnets = caller.rights().covers(Rights::read(Area::Tailnets));
    let without_effect = if state.is_first() {
        Rights::NONE
    } else {
        Rights::write(Area::Secrets).within(Rights::OF_OPERATORS)
    };
    let grantable = ROLES.iter().filter(|(_, role)| {
        caller.rights().covers(Rights::write(Area::Users)) && caller.authority.covers_role(*role)
    });
    let grant = call.assignable_tags(&state).await;
    Ok(SessionResponse {
        assignable_tags: grant.map(|grant| grant.tags),
        grantable_roles: grantable.map(|(name, _)| (*name).to_owned()).collect(),
        limited_to: caller.authority.limit(),
        is_person: caller.person().is_ok(),
        policy_is_file: call.policy_mode() != PolicyMode::Database,
        time: call.now(),
        permissions: caller.rights().without(without_effect).scopes(),
        tailnet: state.entry().map(|entry| entry.name.clone()),
        base_domain: call.streams().config().dns.base_domain.clone(),
        tailnet_state: inactivity(&state).map(str::to_owned),
        sees_tailnets: call.is_operator()
            || lists_tailnets && !state.additional_tailnets().is_empty(),
        actor: caller.name.clone(),
        user: caller.user.as_deref().map(UserJson::new),
        role: caller.user.as_ref().map(|user| role_name(user.role).to_owned()),
        expiration: caller.key.as_ref().and_then(|key| key.expires_at),
    })
}

/// Replaces the key of a sign-in link. Apply deletes it, so of several requests only one succeeds.
async fn create(mut call: Call, _: Path<0>, _: NoBody) -> ApiResult<KeyResponse> {
    let (secret, secret_hash) = new_secret(SecretKind::ApiKey, &call.state_for([]))?;
    call.set_target(format!("API key {}", secret.prefix()));
    let op = RedeemSignInLink {
        prefix: secret.prefix().to_owned(),
        secret_hash,
        lifetime_ms: SESSION_MS,
        description: "console".to_owned(),
    };
    call.propose(op).await?;
    let api_key = secret.expose().to_string();
    Ok(KeyResponse { api_key, warnings: Vec::new() })
}

/// Deletes the key with which the request was sent.
async fn delete(call: Call, _: Path<0>, _: NoBody) -> ApiResult<Empty> {
    let no_key = || ApiError::bad_request("the local socket has no key to delete");
    let key_id = call.caller().key.as_ref().ok_or_else(no_key)?.id;
    call.propose(Op::DeleteApiKey(DeleteApiKey { key_id })).await?;
    Ok(Empty {})
}
