//! Routes under `/user`.

use axum::extract::{Path, State as AxumState};
use axum::{Extension, Json};
use hydrascale_api_types::UserJson;
use hydrascale_api_types::Warnings;
use hydrascale_api_types::users::{self as endpoints, CreateRequest, UserResponse, UsersResponse};
use hydrascale_config::{OidcConfig, ProviderConfig};
use hydrascale_proto::state::v1::command::Op;
use hydrascale_proto::state::v1::{
    CreateUser, DestroyUser, RenameUser, SetUserRole, SetUserSuspended, SuspendedBy,
};
use hydrascale_state::rights::{Area, Rights};
use hydrascale_state::{Name, State, User, UserRole};
use hydrascale_types::UserId;

use super::body::{JsonBody, Params, checked_text, parse_id, parse_role};
use super::caller::Caller;
use super::error::{ApiError, ErrorKind};
use super::policy::new_policy_warnings;
use super::routes::Routes;
use super::state::{ApiState, ReadState};

pub(super) fn routes() -> Routes {
    Routes::default()
        .serve(endpoints::LIST_USERS, list)
        .serve(endpoints::CREATE_USER, create)
        .serve(endpoints::DELETE_USER, destroy)
        .serve(endpoints::RENAME_USER, rename)
        .serve(endpoints::SET_USER_ROLE, set_role)
        .serve(endpoints::LINK_USERS, super::links::link)
        .serve(endpoints::SUSPEND_USER, set_suspended::<true>)
        .serve(endpoints::RESTORE_USER, set_suspended::<false>)
}

/// Lists users. Of several filters, only the first of name, e-mail and id is used.
async fn list(
    AxumState(api): AxumState<ApiState>,
    ReadState(state): ReadState,
    Extension(caller): Extension<Caller>,
    params: Params,
) -> Result<Json<UsersResponse>, ApiError> {
    let id = params.id("id")?;
    let can_write = |area| caller.rights().covers(Rights::write(area));
    let locks_names = can_write(Area::Users) && !can_write(Area::Policy);
    let users = state.users().filter(|user| {
        if let Some(name) = params.text("name") {
            // A user without a name is listed with the e-mail address as name.
            user.name == name || user.name.is_empty() && user.email == name
        } else if let Some(email) = params.text("email") {
            user.email == email
        } else {
            id.is_none_or(|id| user.id.0 == id)
        }
    });
    let oidc = api.oidc.get();
    let users = users.map(|user| UserJson {
        name_is_locked: locks_names && state.references_to(&Name::user(&user.name)).policy,
        role_is_managed: provider_of_role(&oidc, user).is_some(),
        ..UserJson::with_groups(user)
    });
    Ok(Json(UsersResponse { users: users.collect() }))
}

async fn create(
    AxumState(api): AxumState<ApiState>,
    JsonBody(body): JsonBody<CreateRequest>,
) -> Result<Json<UserResponse>, ApiError> {
    let missing = || ApiError::bad_request("the user has no name").at("body.name");
    let display_name = checked_text(body.display_name, "body.displayName")?;
    let email = checked_text(body.email, "body.email")?;
    let picture_url = checked_text(body.picture_url, "body.pictureUrl")?;
    let is_sent = picture_url.is_empty() || hydrascale_netmap::picture_url(&picture_url).is_some();
    let warning = (!is_sent).then(|| {
        format!("clients do not get the picture {picture_url:?}: it is not an http or https URL")
    });
    let op = Op::CreateUser(CreateUser {
        name: body.name.filter(|name| !name.is_empty()).ok_or_else(missing)?,
        display_name,
        email,
        picture_url,
        ..Default::default()
    });
    let done = api.cluster.propose(op).await?;
    user_response(&api.cluster.state(), UserId(done.id), Vec::from_iter(warning))
}

async fn rename(
    AxumState(api): AxumState<ApiState>,
    ReadState(before): ReadState,
    Path((id, name)): Path<(String, String)>,
) -> Result<Json<UserResponse>, ApiError> {
    let user_id = parse_id(&id, "path.oldId")?;
    api.cluster.propose(Op::RenameUser(RenameUser { user_id, name })).await?;
    let after = api.cluster.state();
    let warnings = new_policy_warnings(&api.cluster, &before, &after).await?;
    user_response(&after, UserId(user_id), warnings)
}

/// Sets the role of a user, which policies refer to as `autogroup:admin` and so on.
async fn set_role(
    AxumState(api): AxumState<ApiState>,
    Path((id, role)): Path<(String, String)>,
) -> Result<Json<UserResponse>, ApiError> {
    let user_id = parse_id(&id, "path.id")?;
    let role = parse_role(&role, "path.role")?;
    propose_role(&api, user_id, role).await?;
    user_response(&api.cluster.state(), UserId(user_id), Vec::new())
}

pub(super) async fn propose_role(
    api: &ApiState,
    user_id: u64,
    role: UserRole,
) -> Result<(), ApiError> {
    let (state, oidc) = (api.cluster.state(), api.oidc.get());
    if let Some(user) = state.user(UserId(user_id))
        && let Some(provider) = provider_of_role(&oidc, user)
    {
        let detail = format!(
            "the role of this user follows {}.roles, and the next login or token refresh would \
             undo the change: change the user's groups at the identity provider",
            provider.block()
        );
        return Err(ApiError::new(ErrorKind::Forbidden, detail));
    }
    let role = role.into();
    api.cluster.propose(Op::SetUserRole(SetUserRole { user_id, role })).await?;
    Ok(())
}

/// Returns the identity provider whose groups decide the role of a user.
fn provider_of_role<'a>(oidc: &'a OidcConfig, user: &User) -> Option<&'a ProviderConfig> {
    let mut managing = oidc.providers.iter().filter(|it| !it.roles.is_empty());
    managing.find(|it| it.has_user(user))
}

/// Sets or lifts the suspension by an administrator; suspensions by other sources stay.
async fn set_suspended<const SUSPENDED: bool>(
    AxumState(api): AxumState<ApiState>,
    Path(id): Path<String>,
) -> Result<Json<UserResponse>, ApiError> {
    let user_id = parse_id(&id, "path.id")?;
    propose_suspension(&api, user_id, SUSPENDED).await?;
    user_response(&api.cluster.state(), UserId(user_id), Vec::new())
}

pub(super) async fn propose_suspension(
    api: &ApiState,
    user_id: u64,
    suspended: bool,
) -> Result<(), ApiError> {
    let op = SetUserSuspended { user_id, by: SuspendedBy::Admin.into(), suspended };
    api.cluster.propose(Op::SetUserSuspended(op)).await?;
    Ok(())
}

async fn destroy(
    AxumState(api): AxumState<ApiState>,
    ReadState(before): ReadState,
    Path(id): Path<String>,
) -> Result<Json<Warnings>, ApiError> {
    let user_id = parse_id(&id, "path.id")?;
    let warnings = propose_deletion(&api, &before, user_id).await?;
    Ok(Json(Warnings { warnings }))
}

/// Deletes a user, and returns the parts of the policy that lost their effect.
pub(super) async fn propose_deletion(
    api: &ApiState,
    before: &State,
    user_id: u64,
) -> Result<Vec<String>, ApiError> {
    api.cluster.propose(Op::DestroyUser(DestroyUser { user_id })).await?;
    new_policy_warnings(&api.cluster, before, &api.cluster.state()).await
}

fn user_response(
    state: &State,
    id: UserId,
    warnings: Vec<String>,
) -> Result<Json<UserResponse>, ApiError> {
    let user = state.user(id).ok_or_else(|| {
        ApiError::new(ErrorKind::Conflict, format!("user {id} was destroyed in the meantime"))
    })?;
    Ok(Json(UserResponse { user: UserJson::with_groups(user), warnings }))
}
