//! Invitations of guests, and the end dates of users.

use hydrascale_api_types::UserJson;
use hydrascale_api_types::users::{EndDateRequest, InviteRequest, InviteResponse, UserResponse};
use hydrascale_config::Guests;
use hydrascale_proto::state::v1::{InviteGuest, SetEndDate};
use hydrascale_state::{Part, User, invitation_hash};
use hydrascale_types::{Timestamp, UserId};

use super::nodes::permissions;
use super::users::{address, with_stopped_secrets};
use crate::body::parse_id;
use crate::call::Call;
use crate::error::{ApiError, ApiResult, ErrorKind};
use crate::routes::Path;

const DEFAULT_STAY_MS: u64 = 30 * 86_400_000;

pub(super) async fn invite(
    mut call: Call,
    _: Path<0>,
    body: InviteRequest,
) -> ApiResult<InviteResponse> {
    let email = address(&body.email)?;
    if email.is_empty() {
        return Err(ApiError::bad_request("the invitation has no email address").at("body.email"));
    }
    let state = call.state_for([Part::USERS]);
    let earlier = state.guests().find(|user| user.email.eq_ignore_ascii_case(&email));
    let groups =
        body.groups.unwrap_or_else(|| earlier.map_or(&[][..], User::guest_groups).to_vec());
    let rest =
        earlier.and_then(User::ends_at).map(|end| end.saturating_since(call.now()).as_millis());
    let rest_ms = rest.and_then(|ms| u64::try_from(ms).ok()).filter(|ms| *ms >= 1000);
    let permissions = permissions(&call, &state).await?;
    if let Some(unknown) = groups.iter().find(|group| !permissions.has_group(group)) {
        let detail = format!(
            "the policy defines no \"{unknown:.64}\": add it to groups as group:NAME; it can be empty"
        );
        return Err(ApiError::bad_request(detail).at("body.groups"));
    }
    let mut warnings = Vec::new();
    if call.oidc().providers.iter().all(|provider| provider.guests == Guests::Never) {
        warnings.push("the link does not work until an identity provider admits guests: set `guests: only` or `guests: also` for one under oidc".to_owned());
    }
    let domain = email.rsplit('@').next().unwrap_or_default();
    if call
        .oidc()
        .providers
        .iter()
        .flat_map(|provider| &provider.allowed_domains)
        .any(|allowed| allowed.eq_ignore_ascii_case(domain))
    {
        warnings.push(format!("{domain:.64} is a domain of members; this person cannot sign in as a member until you delete the guest"));
    }
    call.set_target(format!("{email:.128}"));
    let secret = format!("{:032x}", rand::random::<u128>());
    let op = InviteGuest {
        email,
        groups,
        duration_ms: body.duration_ms.or(rest_ms).unwrap_or(DEFAULT_STAY_MS),
        invitation_hash: invitation_hash(&secret),
    };
    let id = UserId(call.propose(op).await?.id);
    let state = call.newest_state();
    let user = state.user(id).ok_or_else(|| {
        ApiError::new(ErrorKind::Conflict, format!("user {id} was deleted in the meantime"))
    })?;
    if user.guest_groups().is_empty() && permissions.mentions(user).is_empty() {
        warnings.push("the guest can reach nothing yet: invite again with a group, or name the address in a rule".to_owned());
    }
    let link = user.invited_until().map(|_| format!("{}/invite/{secret}", call.server_url()));
    Ok(InviteResponse { user: UserJson::with_groups(user), link, warnings })
}

pub(super) async fn set_end_date(
    call: Call,
    [id]: Path<1>,
    body: EndDateRequest,
) -> ApiResult<UserResponse> {
    let user_id = parse_id(&id, "path.id")?;
    call.propose(SetEndDate { user_id, at_ms: body.at.map(Timestamp::unix_ms) }).await?;
    with_stopped_secrets(&call, UserId(user_id))
}
