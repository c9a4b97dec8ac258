//! Routes under `/users`, and the list of users.

use std::sync::Arc;

use hydrascale_api_types::v2::users::{self as endpoints, RoleRequest, UserJson, UsersResponse};
use hydrascale_api_types::{Empty, NoBody, role_name};
use hydrascale_netmap::user_profile;
use hydrascale_state::{State, User};
use hydrascale_types::{Timestamp, UserId};

use crate::blocking::run_blocking;
use crate::body::parse_role;
use crate::call::Call;
use crate::error::{ApiError, ApiResult};
use crate::routes::{Path, Routes};
use crate::v1::users;

pub(super) fn routes() -> Routes {
    Routes::default()
        .serve(endpoints::LIST_USERS, list)
        .serve(endpoints::GET_USER, get)
        .serve(endpoints::SET_USER_ROLE, set_role)
        .serve(endpoints::SUSPEND_USER, set_suspended::<true>)
        .serve(endpoints::RESTORE_USER, set_suspended::<false>)
        .serve(endpoints::DELETE_USER, delete)
}

async fn list(call: Call, _: Path<1>, _: NoBody) -> ApiResult<UsersResponse> {
    let state = call.state();
    let params = call.params()?;
    let lists_members = match params.text("type") {
        None | Some("all" | "member") => true,
        Some("shared") => false,
        Some(_) => {
            return Err(ApiError::bad_request("must be member, shared or all").at("query.type"));
        }
    };
    let role = params
        .text("role")
        .filter(|role| *role != "all")
        .map(|role| parse_role(role, "query.role"))
        .transpose()?;
    let now = call.now();
    let build = move || {
        let users = state
            .users()
            .filter(|user| lists_members && role.is_none_or(|role| user.role == role))
            .map(|user| user_json(&state, user, now));
        UsersResponse { users: users.collect() }
    };
    run_blocking(build).await
}

async fn get(call: Call, [id]: Path<1>, _: NoBody) -> ApiResult<UserJson> {
    let state = call.state();
    Ok(user_json(&state, find(&state, &id)?, call.now()))
}

async fn set_role(mut call: Call, [id]: Path<1>, body: RoleRequest) -> ApiResult<Empty> {
    let user_id = find(&call.state_for([]), &id)?.id.0;
    let role = parse_role(&body.role, "body.role")?;
    call.extend_target(&format!("role {}", body.role));
    users::propose_role(&call, user_id, role).await?;
    Ok(Empty {})
}

async fn set_suspended<const SUSPENDED: bool>(
    call: Call,
    [id]: Path<1>,
    _: NoBody,
) -> ApiResult<Empty> {
    let state = call.state_for([]);
    users::propose_suspension(&call, find(&state, &id)?.id.0, SUSPENDED).await?;
    Ok(Empty {})
}

async fn delete(call: Call, [id]: Path<1>, _: NoBody) -> ApiResult<Empty> {
    let state = call.state_for([]);
    users::propose_deletion(&call, &state, find(&state, &id)?.id.0).await?;
    Ok(Empty {})
}

fn find<'a>(state: &'a State, id: &str) -> ApiResult<&'a Arc<User>> {
    let user = id.parse().ok().and_then(|id| state.user(UserId(id)));
    user.ok_or_else(|| ApiError::not_found(format!("there is no user \"{id:.64}\"")))
}

fn user_json(state: &State, user: &User, now: Timestamp) -> UserJson {
    let profile = user_profile(state, user.id).unwrap_or_default();
    let nodes = || state.nodes_by_user(user.id);
    let is_connected = nodes().any(|node| state.is_connected(node));
    let last_seen = nodes().filter_map(|node| node.last_seen).max();
    let status = if user.is_suspended() { "suspended" } else { "active" };
    let last_seen = is_connected.then_some(now).or(last_seen);
    UserJson {
        id: user.id.to_string(),
        display_name: profile.display_name,
        login_name: profile.login_name,
        profile_pic_url: profile.profile_pic_url,
        tailnet_id: state.id().to_string(),
        created: user.created_at,
        kind: "member".to_owned(),
        role: role_name(user.role).to_owned(),
        status: status.to_owned(),
        device_count: nodes().count(),
        last_seen: last_seen.unwrap_or(user.created_at),
        currently_connected: is_connected,
    }
}
