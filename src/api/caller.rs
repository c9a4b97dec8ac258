//! Authenticated caller of a request.

use std::sync::Arc;

use axum::extract::ConnectInfo;
use axum::http::HeaderMap;
use hydrascale_api_types::audit::SUDO_USER;
use hydrascale_api_types::{ROLES, Route, V2, role_name};
use hydrascale_cluster::Cluster;
use hydrascale_proto::state::v1::caller::Credential;
use hydrascale_proto::state::v1::{self as pb, Interface, OauthClientRow, OauthTokenRow, Rank};
use hydrascale_state::rights::{Area, Rights};
use hydrascale_state::{ApiKey, Authority, Entity, State, User, UserRole};
use hydrascale_types::{Timestamp, UserId};

use super::additional::Operator;
use super::error::{ApiError, ErrorKind};

/// Header of the console's requests. It only lowers the maximum lifetime of new keys.
const CONSOLE_HEADER: &str = "x-hydrascale-console";

/// User ID of the process that has connected to the local socket; its requests have it as
/// `ConnectInfo`.
#[derive(Clone, Copy, Debug)]
pub struct LocalUser(pub Option<u32>);

/// Caller of a request; set by the authentication. Apply decides what it may change. The API uses
/// its authority to decide what it may read, and to refuse a route early.
#[derive(Clone)]
pub(super) struct Caller {
    /// Name in the audit log and in the policy history.
    pub(super) name: String,
    pub(super) authority: Authority,
    /// `None` on the local socket and for OAuth clients.
    pub(super) key: Option<Arc<ApiKey>>,
    pub(super) user: Option<Arc<User>>,
    /// True on the local socket.
    pub(super) is_local: bool,
    /// `None` on the local socket.
    credential: Option<Credential>,
    /// API key or client of that credential.
    pub(super) entity: Option<Entity>,
    /// Credential in the first tailnet, if the caller has entered from there.
    operator: Option<Entity>,
    /// Explanation, if the caller's client has lost rights with its holder.
    stop: Option<String>,
}

impl Caller {
    pub(super) fn local(user: Option<&ConnectInfo<LocalUser>>, headers: &HeaderMap) -> Self {
        let uid = user.and_then(|user| user.0.0).map(|uid| format!(", uid {uid}"));
        let is_login = |name: &&str| {
            (1..=64).contains(&name.len())
                && name
                    .chars()
                    .all(|letter| letter.is_ascii_alphanumeric() || "._-@\\".contains(letter))
        };
        let person = headers.get(SUDO_USER).and_then(|name| name.to_str().ok()).filter(is_login);
        let person = person.map(|name| format!(", sudo by {name}"));
        let name = format!("local socket{}{}", uid.unwrap_or_default(), person.unwrap_or_default());
        Self { is_local: true, ..Self::unlimited(name) }
    }

    pub(super) fn operator(operator: &Operator) -> Self {
        Self { operator: operator.credential.clone(), ..Self::unlimited(operator.name.clone()) }
    }

    /// Returns a caller who has no credential in this tailnet, and all rights.
    pub(super) const fn unlimited(name: String) -> Self {
        Self {
            name,
            authority: Authority::UNLIMITED,
            key: None,
            user: None,
            is_local: false,
            credential: None,
            entity: None,
            operator: None,
            stop: None,
        }
    }

    pub(super) fn with_key(key: &Arc<ApiKey>, state: &State) -> Option<Self> {
        let user = key.user_id.and_then(|id| state.user(id)).cloned();
        let owner = user.as_ref().map(|user| format!(" of {}", user.audit_name()));
        let credential = Some(Credential::ApiKeyId(key.id));
        Some(Self {
            name: format!("API key {}{}", key.prefix, owner.unwrap_or_default()),
            authority: Authority::of_caller(state, credential.as_ref())?,
            key: Some(Arc::clone(key)),
            user,
            is_local: false,
            credential,
            entity: Some(Entity::ApiKey(key.id)),
            operator: None,
            stop: None,
        })
    }

    pub(super) fn with_token(token: &OauthTokenRow, state: &State) -> Option<Self> {
        let credential = Some(Credential::OauthToken(token.prefix.clone()));
        let client = Entity::Client(token.client_id.clone());
        Some(Self {
            name: client_name(state.oauth_client(&token.client_id)?),
            authority: Authority::of_caller(state, credential.as_ref())?,
            key: None,
            user: None,
            is_local: false,
            credential,
            stop: state.exceeds_holder(&client).then(|| stop_notice(&client)),
            entity: Some(client),
            operator: None,
        })
    }

    /// Adds the tags that the tags of a limited key own in the policy, so that it sees their nodes.
    pub(super) async fn with_owned_tags(mut self, cluster: &Cluster, state: &State) -> Self {
        if self.is_limited_key() {
            let tags = cluster.tags_of(state, &self.authority).await;
            self.authority = self.authority.with_tags(tags.as_ref());
        }
        self
    }

    /// Describes the caller of a request for its commands.
    pub(super) fn for_commands(&self, route: &Route, headers: &HeaderMap) -> pb::Caller {
        let interface = if route.prefix == V2 {
            Interface::V2
        } else if headers.contains_key(CONSOLE_HEADER) {
            Interface::Console
        } else {
            Interface::V1
        };
        pb::Caller {
            credential: self.credential.clone(),
            tags: None,
            interface: interface.into(),
            operator: self.operator.as_ref().map(Entity::to_string).unwrap_or_default(),
        }
    }

    pub(super) fn rank(&self, state: &State) -> Rank {
        state.rank_of_caller(self.credential.as_ref())
    }

    pub(super) fn rights(&self) -> Rights {
        self.authority.rights.with(Rights::of_sign_in(&self.authority, self.user.as_deref()))
    }

    /// Returns the rights that the caller has in another state; `None` if its credential does not
    /// work there.
    pub(super) fn rights_in(&self, state: &State, now: Timestamp) -> Option<Rights> {
        let is_valid = self.entity.as_ref().is_none_or(|entity| state.is_active(entity, now));
        Some(Authority::of_caller(state, self.credential.as_ref()).filter(|_| is_valid)?.rights)
    }

    /// Returns true for the token of an OAuth client that can give only certain tags.
    pub(super) const fn is_client_with_tags(&self) -> bool {
        self.key.is_none() && self.authority.tags().is_some()
    }

    /// Returns true for an API key that is limited to users or tags. Unlike a limited OAuth client,
    /// it does not see what belongs to others.
    pub(super) fn is_limited_key(&self) -> bool {
        self.key.as_ref().is_some_and(|key| !key.is_link) && self.authority.is_limited()
    }

    /// Returns the authority for reads. The tags of an OAuth client limit only its changes.
    pub(super) fn read_authority(&self) -> Authority {
        if self.is_limited_key() { self.authority.clone() } else { self.authority.without_limit() }
    }

    /// Returns true unless the key is limited to other users or tags than the owners of an object.
    pub(super) fn sees(&self, user: Option<UserId>, tags: &[String]) -> bool {
        !self.is_limited_key() || self.authority.includes(user, tags)
    }

    /// Returns the user if this is their own sign-in, and they can use it at present.
    pub(super) fn person(&self) -> Result<&User, ApiError> {
        let cause = match self.user.as_deref() {
            Some(user) if self.authority.person().is_some() => return Ok(user),
            Some(user) if user.is_suspended() && !user.is_signed_out() => {
                "your account is suspended: ask an administrator"
            }
            Some(user) if !user.is_confirmed() => {
                "your session at the identity provider has ended: sign in again"
            }
            Some(_) if self.is_member_session() => {
                "an administrator has turned off the member page"
            }
            Some(_) | None => {
                "you must be signed in as a user: run `hydrascale login`, or sign in to the console"
            }
        };
        Err(ApiError::new(ErrorKind::Forbidden, cause))
    }

    /// Returns true for the session of a user without a role.
    pub(super) fn is_member_session(&self) -> bool {
        let is_member = self.user.as_ref().is_some_and(|user| user.role == UserRole::Member);
        is_member && self.key.as_ref().is_some_and(|key| key.is_session)
    }

    /// Refuses the caller unless it has the rights that `subject` needs.
    pub(super) fn require(&self, needed: Rights, subject: &str) -> Result<(), ApiError> {
        if self.rights().covers(needed) {
            return Ok(());
        }
        let cause = match &self.user {
            None if self.stop.is_some() => self.stop.clone().unwrap_or_default(),
            _ if self.key.as_ref().is_some_and(|key| key.is_link) => {
                "this is the key of a sign-in link; exchange it with POST /api/v1/session"
                    .to_owned()
            }
            Some(user) if user.is_suspended() && !user.is_signed_out() => {
                "your account is suspended; ask an administrator".to_owned()
            }
            Some(user) if !user.is_confirmed() => {
                "your session at the identity provider has ended; log in again (`hydrascale login`)"
                    .to_owned()
            }
            Some(_) if needed == Rights::read(Area::Recordings) => {
                "only the sign-in of an owner or an auditor has it, or a key with that scope"
                    .to_owned()
            }
            Some(_) if !Rights::ALL.covers(needed) => {
                format!("no login has it, whatever the role; {}", role_remedy(needed))
            }
            // A member's change often fails at a lookup, whose roles cannot all make the change.
            Some(user) if user.role == UserRole::Member => {
                "your role is member; ask an administrator".to_owned()
            }
            Some(user) if !Rights::of_user(user).covers(needed) => {
                format!("your role is {}; {}", role_name(user.role), role_remedy(needed))
            }
            None if self.key.is_none() => {
                "the OAuth token lacks this scope; request a token from a client that has it"
                    .to_owned()
            }
            _ if self.is_limited_key() && Rights::read(Area::Users).covers(needed) => {
                "an API key that is limited to users or tags cannot read users; use a key without \
                 this limit, or specify the user by ID if the command is about nodes or keys"
                    .to_owned()
            }
            Some(_) | None => {
                "the API key lacks it; use a key with this scope (see `apikeys create --scope`)"
                    .to_owned()
            }
        };
        let lacking = needed.without(self.rights());
        let detail = format!("{subject} needs the permission {lacking}, but {cause}");
        Err(ApiError::new(ErrorKind::Forbidden, detail))
    }
}

/// Tells the user of a credential that it exceeds its holder. Unlike an administrator, that user
/// does not learn who the holder is.
pub(super) fn stop_notice(credential: &Entity) -> String {
    format!(
        "the person who received the secret of {credential} is suspended or has lost rights; ask \
         an administrator to run `credentials take-over {credential}`"
    )
}

/// Names the roles whose logins have `needed`, or the alternative if there are none.
fn role_remedy(needed: Rights) -> String {
    // A login is a key without scopes, so even an owner's login has at most `all`.
    let able =
        ROLES.iter().filter(|(_, role)| Rights::of_role(*role).within(Rights::ALL).covers(needed));
    match Vec::from_iter(able.map(|(name, _)| *name)).as_slice() {
        [] => format!(
            "run the command on a replica, or use a key created there with `apikeys create --scope {}`",
            needed.scopes().join(" --scope ")
        ),
        roles => format!("ask a user with one of these roles: {}", roles.join(", ")),
    }
}

/// Returns the name of an OAuth client or a federated identity in the audit log.
pub(super) fn client_name(client: &OauthClientRow) -> String {
    match client.trust {
        Some(_) => format!("federated identity {}", client.id),
        None => format!("OAuth client {}", client.id),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_refusal_names_exactly_the_roles_that_have_the_scope() {
        let names = Rights::scope_names().chain(["all"]);
        for scope in names.flat_map(|name| [name.to_owned(), format!("{name}:read")]) {
            let needed = Rights::of_scope(&scope).unwrap();
            let remedy = role_remedy(needed);
            let needs_key = ["cluster:secrets", "tailnets", "recordings"]
                .iter()
                .any(|name| scope.starts_with(name));
            assert_eq!(remedy.contains(&format!("--scope {scope}`")), needs_key, "{remedy}");
            for (name, role) in ROLES {
                let is_named = remedy.split([' ', ',']).any(|word| word == name);
                let is_able = !needs_key && Rights::of_role(role).covers(needed);
                assert_eq!(is_named, is_able, "{scope}: {remedy}");
            }
        }
    }
}
