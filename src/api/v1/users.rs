//! Routes under `/user`.

use std::time::Duration;

use hydrascale_api_types::users::{self as endpoints, CreateRequest, UserResponse, UsersResponse};
use hydrascale_api_types::{NoBody, UserJson, Warnings};
use hydrascale_config::{OidcConfig, ProviderConfig};
use hydrascale_policy::explain::matching_users;
use hydrascale_proto::state::v1::command::Op;
use hydrascale_proto::state::v1::{
    CreateUser, DestroyUser, RenameUser, SetUserRole, SetUserSuspended, SuspendedBy,
};
use hydrascale_state::rights::{Area, Rights};
use hydrascale_state::{Name, Part, State, User, UserRole};
use hydrascale_types::UserId;
use tokio::time::{Instant, sleep};

use super::holders::Stopped;
use super::policy::new_policy_warnings;
use crate::body::{checked_text, parse_id, parse_role};
use crate::call::Call;
use crate::error::{ApiError, ApiResult, ErrorKind};
use crate::routes::{Path, Routes};

/// Longest wait for the deletion of a user's revoked nodes. Two attempts fit into a request's timeout.
const NODE_DELETION_WAIT: Duration = Duration::from_secs(10);
const NODE_DELETION_POLL: Duration = Duration::from_millis(100);

pub(crate) fn routes() -> Routes {
    Routes::default()
        .serve(endpoints::LIST_USERS, list)
        .serve(endpoints::CREATE_USER, create)
        .serve(endpoints::DELETE_USER, destroy)
        .serve(endpoints::RENAME_USER, rename)
        .serve(endpoints::SET_USER_ROLE, set_role)
        .serve(endpoints::INVITE_GUEST, super::guests::invite)
        .serve(endpoints::SET_END_DATE, super::guests::set_end_date)
        .serve(endpoints::LINK_USERS, super::links::link)
        .serve(endpoints::SUSPEND_USER, set_suspended::<true>)
        .serve(endpoints::RESTORE_USER, set_suspended::<false>)
}

/// Lists users. Of several filters, only the first of match, name, e-mail and id is used.
async fn list(call: Call, _: Path<0>, _: NoBody) -> ApiResult<UsersResponse> {
    let state = call.state();
    let params = call.params()?;
    let id = params.id("id")?;
    let can_write = |area| call.caller().rights().covers(Rights::write(area));
    let locks_names = can_write(Area::Users) && !can_write(Area::Policy);
    // The exact spelling selects one of several users whose addresses differ only in case.
    let wanted = params.text("name").or_else(|| params.text("email"));
    let is_exact = wanted.is_some_and(|text| state.users().any(|user| user.email == text));
    let is_same_email =
        |own: &str, text: &str| own == text || !is_exact && own.eq_ignore_ascii_case(text);
    let matching = params.text("match").map(|text| matching_users(text, state.users()));
    let users = state.users().filter(|user| {
        if let Some(matching) = &matching {
            matching.iter().any(|found| found.id == user.id)
        } else if let Some(name) = params.text("name") {
            // A user without a name is listed with the e-mail address as name.
            user.name == name || user.name.is_empty() && is_same_email(&user.email, name)
        } else if let Some(email) = params.text("email") {
            is_same_email(&user.email, email)
        } else {
            id.is_none_or(|id| user.id.0 == id)
        }
    });
    let oidc = call.oidc();
    let users = users.map(|user| UserJson {
        name_is_locked: locks_names && state.references_to(&Name::user(&user.name)).policy,
        role_is_managed: provider_of_role(&oidc, user).is_some(),
        ..UserJson::with_groups(user)
    });
    Ok(UsersResponse { users: users.collect() })
}

async fn create(call: Call, _: Path<0>, body: CreateRequest) -> ApiResult<UserResponse> {
    let missing = || ApiError::bad_request("the user has no name").at("body.name");
    let display_name = checked_text(body.display_name, "body.displayName")?;
    let email = checked_text(body.email.as_deref().map(address).transpose()?, "body.email")?;
    let picture_url = checked_text(body.picture_url, "body.pictureUrl")?;
    let is_sent = picture_url.is_empty() || hydrascale_netmap::picture_url(&picture_url).is_some();
    let warning = (!is_sent).then(|| {
        format!("clients do not get the picture {picture_url:?}: it is not an http or https URL")
    });
    let name = body.name.filter(|name| !name.is_empty()).ok_or_else(missing)?;
    refuse_policy_notation(&name, "body.name")?;
    let op =
        Op::CreateUser(CreateUser { name, display_name, email, picture_url, ..Default::default() });
    let id = UserId(call.propose(op).await?.id);
    let state = call.newest_state();
    user_response(&state, id, warning.into_iter().chain(shared_email_warning(&state, id)).collect())
}

/// Returns the address in an email address as people paste it, such as `Ana <ana@example.org>`.
pub(super) fn address(text: &str) -> ApiResult<String> {
    let text = text.trim();
    let bracketed = text.strip_suffix('>').and_then(|rest| rest.split_once('<'));
    let address = bracketed.map_or(text, |(_, address)| address.trim());
    let address = address.strip_prefix("mailto:").unwrap_or(address);
    let is_allowed =
        |c: char| c.is_alphanumeric() || c.is_ascii_graphic() && !"@<>()[],;:\"".contains(c);
    let is_plain = |part: &str| !part.is_empty() && part.chars().all(is_allowed);
    let is_single = bracketed.is_none_or(|(name, _)| !name.contains('@') || name.contains(address));
    let is_address = address.split_once('@').is_some_and(|(local, domain)| {
        is_plain(local) && is_plain(domain) && domain.split('.').all(|label| !label.is_empty())
    });
    if text.is_empty() || is_single && is_address {
        return Ok(address.to_owned());
    }
    let shown = format!("{text:.64}");
    let detail = format!("{shown:?} is not one email address: write it as ana@example.org");
    Err(ApiError::bad_request(detail).at("body.email"))
}

fn shared_email_warning(state: &State, id: UserId) -> Option<String> {
    let email = &state.user(id).filter(|user| !user.email.is_empty())?.email;
    let other =
        state.users().find(|user| user.id != id && user.email.eq_ignore_ascii_case(email))?;
    Some(format!(
        "user {} already has the address {:?}: refer to both users by name in the policy",
        other.id, other.email
    ))
}

async fn rename(call: Call, [id, name]: Path<2>, _: NoBody) -> ApiResult<UserResponse> {
    let before = call.state_for([Part::POLICY]);
    let user_id = parse_id(&id, "path.oldId")?;
    refuse_policy_notation(&name, "path.newName")?;
    call.propose(Op::RenameUser(RenameUser { user_id, name })).await?;
    let after = call.newest_state();
    let warnings = new_policy_warnings(&call, &before, &after).await?;
    user_response(&after, UserId(user_id), warnings)
}

/// Refuses a name such as `cy@`, which in a policy means the user `cy`.
fn refuse_policy_notation(name: &str, location: &str) -> ApiResult<()> {
    let Some(bare) = name.strip_suffix('@') else {
        return Ok(());
    };
    let detail = format!(
        "username cannot end with '@', because in a policy \"{bare:.64}@\" means the user \
         \"{bare:.64}\": leave out the '@'"
    );
    Err(ApiError::bad_request(detail).at(location))
}

/// Sets the role of a user, which policies refer to as `autogroup:admin` and so on.
async fn set_role(call: Call, [id, role]: Path<2>, _: NoBody) -> ApiResult<UserResponse> {
    let user_id = parse_id(&id, "path.id")?;
    let role = parse_role(&role, "path.role")?;
    propose_role(&call, user_id, role).await?;
    with_stopped_secrets(&call, UserId(user_id))
}

pub(crate) async fn propose_role(call: &Call, user_id: u64, role: UserRole) -> ApiResult<()> {
    let state = call.state_for([Part::User(user_id)]);
    let oidc = call.oidc();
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
    call.propose(Op::SetUserRole(SetUserRole { user_id, role })).await?;
    Ok(())
}

/// Returns the identity provider whose groups decide the role of a user.
pub(super) fn provider_of_role<'a>(
    oidc: &'a OidcConfig,
    user: &User,
) -> Option<&'a ProviderConfig> {
    let mut managing = oidc.providers.iter().filter(|provider| !provider.roles.is_empty());
    managing.find(|provider| provider.has_user(user) && !user.is_guest())
}

/// Sets or lifts the suspension by an administrator; suspensions by other sources stay.
async fn set_suspended<const SUSPENDED: bool>(
    call: Call,
    [id]: Path<1>,
    _: NoBody,
) -> ApiResult<UserResponse> {
    let user_id = parse_id(&id, "path.id")?;
    propose_suspension(&call, user_id, SUSPENDED).await?;
    with_stopped_secrets(&call, UserId(user_id))
}

pub(crate) async fn propose_suspension(
    call: &Call,
    user_id: u64,
    suspended: bool,
) -> ApiResult<()> {
    let op = SetUserSuspended { user_id, by: SuspendedBy::Admin.into(), suspended };
    call.propose(Op::SetUserSuspended(op)).await?;
    Ok(())
}

async fn destroy(call: Call, [id]: Path<1>, _: NoBody) -> ApiResult<Warnings> {
    let before = call.state_for([Part::POLICY]);
    let user_id = parse_id(&id, "path.id")?;
    let warnings = propose_deletion(&call, &before, user_id).await?;
    Ok(Warnings { warnings })
}

/// Deletes a user, and names the credentials and the parts of the policy that lost their effect.
pub(crate) async fn propose_deletion(
    call: &Call,
    before: &State,
    user_id: u64,
) -> ApiResult<Vec<String>> {
    let deadline = Instant::now() + NODE_DELETION_WAIT;
    let mut must_wait = before.is_deleting_nodes_of(UserId(user_id));
    while must_wait && Instant::now() < deadline {
        sleep(NODE_DELETION_POLL).await;
        must_wait = call.newest_state().is_deleting_nodes_of(UserId(user_id));
    }
    call.propose(Op::DestroyUser(DestroyUser { user_id })).await?;
    let after = call.newest_state();
    let mut warnings = new_policy_warnings(call, before, &after).await?;
    warnings.extend(Stopped::of(call, &after, &[UserId(user_id)].into()).warnings);
    Ok(warnings)
}

pub(super) fn with_stopped_secrets(call: &Call, id: UserId) -> ApiResult<UserResponse> {
    let state = call.newest_state();
    let Stopped { secrets, warnings } = Stopped::of(call, &state, &[id].into());
    Ok(UserResponse { stopped: secrets, ..user_response(&state, id, warnings)? })
}

fn user_response(state: &State, id: UserId, warnings: Vec<String>) -> ApiResult<UserResponse> {
    let user = state.user(id).ok_or_else(|| {
        ApiError::new(ErrorKind::Conflict, format!("user {id} was deleted in the meantime"))
    })?;
    Ok(UserResponse { user: UserJson::with_groups(user), stopped: Vec::new(), warnings })
}

#[cfg(test)]
mod tests {
    use hydrascale_proto::state::v1::RevokeStolen;
    use hydrascale_state::testing::{auth_key, large_router, op};
    use serde_json::json;

    use super::*;
    use crate::testing::TestTailnet;

    #[tokio::test(start_paused = true)]
    async fn nodes_that_await_deletion_do_not_block_the_deletion_of_their_user() {
        let tailnet = TestTailnet::new().await;
        tailnet.user("alice").await;
        tailnet.propose(auth_key("alice", 1)).await;
        for command in (1..=15).flat_map(|id| large_router(id, "alice", 1024)) {
            tailnet.propose(command).await;
        }
        tailnet
            .propose(RevokeStolen { credential: "auth-key:1".to_owned(), with_nodes: true })
            .await;
        let (_, error) = tailnet.call("DELETE", "/user/1", None).await;
        assert!(error.to_string().contains("still being deleted"), "{error}");

        let tick = async {
            sleep(Duration::from_secs(1)).await;
            tailnet.propose(op::tick()).await;
        };
        tokio::join!(tailnet.ok("DELETE", "/user/1", json!({})), tick);
        assert_eq!(tailnet.cluster.state().users().count(), 0);
    }
}
