//! Rule 1: nobody hands on more than they have.
//!
//! An [`Authority`] is all that a caller, a credential or a node may do. `caller.rs` compares
//! the caller's authority with that of everything that a command creates or changes.

use std::collections::BTreeSet;

use hydrascale_proto::state::v1::caller::Credential;
use hydrascale_proto::state::v1::{OauthClientRow, OauthTokenRow, SecretHolder, TagGrant};
use hydrascale_types::UserId;

use crate::apply::precondition::Digest;
use crate::credentials::holders::Limit;
use crate::nodes::authorization::role_owns_all_tags;
use crate::reason::{self, Reason};
use crate::rights::{Area, Rights};
use crate::{ApiKey, Entity, Node, State, User, UserRole, token_tags};

/// Scopes, tags, users and role of a caller, a credential or a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Authority {
    /// Permissions of its scopes, or of its role.
    pub rights: Rights,
    /// It can give a role, and act for a user, if these include the rights of the role.
    roles: Rights,
    /// User as whom it acts.
    user: Option<UserId>,
    /// True for a sign-in of that user, which also has the rights that every member has.
    is_session: bool,
    /// Tags that it can give; `None` for all.
    tags: Option<BTreeSet<String>>,
    /// If present, it is *limited*: it changes only what belongs to these users or to `tags`.
    users: Option<BTreeSet<UserId>>,
}

impl Authority {
    /// Authority of the local socket.
    pub const UNLIMITED: Self = Self::of_rights(Rights::UNLIMITED);

    const fn of_rights(rights: Rights) -> Self {
        Self { rights, roles: rights, user: None, is_session: false, tags: None, users: None }
    }

    /// Returns the authority that a caller has now; `None` if its credential does not exist. The
    /// tags that the policy adds or takes away need [`Self::with_tags`].
    pub fn of_caller(state: &State, credential: Option<&Credential>) -> Option<Self> {
        match credential {
            None => Some(Self::UNLIMITED),
            Some(Credential::UserId(id)) => {
                Some(Self::of_user(state.user(UserId(*id))?).signed_in(state))
            }
            Some(Credential::ApiKeyId(id)) => Some(Self::of_key_now(state, state.api_key(*id)?)),
            Some(Credential::OauthToken(prefix)) => {
                let token = state.oauth_token(prefix)?;
                let client = state.oauth_client(&token.client_id)?;
                Some(Self::of_token(token, client).within_holder(state, client))
            }
        }
    }

    /// Returns the authority that a credential or a node was given; `None` if it does not exist.
    /// Other entities need only the scope of their area.
    pub(crate) fn of_entity(state: &State, entity: &Entity) -> Option<Self> {
        Some(match entity {
            Entity::ApiKey(id) => Self::of_key(state, state.api_key(*id)?),
            Entity::Client(id) => Self::of_client(state.oauth_client(id)?),
            Entity::AuthKey(id) => {
                let key = state.pre_auth_key(*id)?;
                Self::of_owner(key.user_id, key.tags.iter().cloned())
            }
            Entity::Node(id) => {
                let node = state.node(*id)?;
                Self::of_owner(node.user_id, node.tags.iter().cloned())
            }
            Entity::User(_)
            | Entity::Webhook(_)
            | Entity::Stream(_)
            | Entity::Inventory(_)
            | Entity::JoinToken(_)
            | Entity::Approval(..)
            | Entity::Access(..)
            | Entity::Guest(_)
            | Entity::Link(_) => Self::of_owner(None, []),
        })
    }

    /// Returns true if the creator of an entity is the local socket, or still exists and has all
    /// rights of the entity.
    pub(crate) fn creator_covers(state: &State, entity: &Entity) -> bool {
        let creator = state.creation(entity).and_then(|creation| creation.creator.parse().ok());
        let Some(creator): Option<Entity> = creator else { return true };
        let both = Self::of_creator(state, &creator).zip(Self::of_entity(state, entity));
        both.is_some_and(|(own, given)| own.lack(&given, state).is_none())
    }

    /// Returns true if all who have given a node to its user still exist, and are that user or could
    /// give this role.
    pub fn givers_cover(state: &State, node: &Node, role: UserRole) -> bool {
        state.givers_of(node.id).iter().all(|giver| {
            Self::of_creator(state, giver)
                .is_some_and(|own| own.user == node.user_id || own.covers_role(role))
        })
    }

    pub(crate) fn of_creator(state: &State, creator: &Entity) -> Option<Self> {
        if let Entity::User(id) = creator {
            return state.user(*id).map(|user| Self::of_user(user));
        }
        Self::of_entity(state, creator)
    }

    /// Returns the authority of a node with this user or these tags.
    pub(crate) fn of_owner(user: Option<UserId>, tags: impl IntoIterator<Item = String>) -> Self {
        Self {
            tags: Some(tags.into_iter().collect()),
            users: Some(user.into_iter().collect()),
            ..Self::of_rights(Rights::NONE)
        }
    }

    fn of_user(user: &User) -> Self {
        Self {
            user: Some(user.id),
            tags: (!user.owns_all_tags()).then(BTreeSet::new),
            ..Self::of_rights(Rights::of_user(user))
        }
    }

    /// A key without scopes has the role of its user, or every role: no role gives a key the rights
    /// on secrets.
    fn of_key(state: &State, key: &ApiKey) -> Self {
        let user = key.user_id.and_then(|id| state.user(id));
        let mut all = user.map_or(Self::UNLIMITED, |user| Self::of_user(user));
        all.rights = Rights::of_key(key, state);
        if !key.scopes.is_empty() {
            all.roles = all.rights;
        }
        if key.scopes.iter().any(|scope| is_owner_scope(scope)) {
            let tags = key.scopes.iter().filter(|scope| scope.starts_with("tag:"));
            let users = key.scopes.iter().filter_map(|scope| scope.strip_prefix("user:"));
            all.tags = Some(tags.cloned().collect());
            all.users = Some(users.filter_map(|id| id.parse().ok()).map(UserId).collect());
        }
        all
    }

    /// Leaves out the users for whom the key's own user cannot act any more.
    fn of_key_now(state: &State, key: &ApiKey) -> Self {
        if key.is_link || key.user_id.is_none() && state.exceeds_holder(&Entity::ApiKey(key.id)) {
            return Self::of_owner(None, []);
        }
        let mut all = Self::of_key(state, key);
        if let Some((users, own)) =
            all.users.as_mut().zip(key.user_id.and_then(|id| state.user(id)))
        {
            let own = Self::of_user(own);
            users.retain(|user| own.lack_of_user(state, *user).is_none());
        }
        match key.is_session && key.scopes.is_empty() {
            true => all.signed_in(state),
            false => all,
        }
    }

    fn signed_in(mut self, state: &State) -> Self {
        let user = self.user.and_then(|id| state.user(id));
        self.is_session = user.is_some_and(|user| state.may_sign_in(user) && user.is_confirmed());
        self
    }

    /// Returns the authority that a signed-in person has over their own nodes, whatever their role.
    pub(crate) fn over_own_nodes(&self) -> Option<Self> {
        let user = Some(self.person()?);
        let own = Self::of_owner(user, []);
        Some(Self { rights: Rights::write(Area::Devices), user, ..own })
    }

    fn of_client(client: &OauthClientRow) -> Self {
        let rights = Rights::of_scopes(&client.scopes);
        Self::of_tags(rights, client.tags.iter(), !client.tags.is_empty())
    }

    /// Returns the authority of a client, as far as its holder still has it.
    pub(crate) fn of_client_now(state: &State, client: &OauthClientRow) -> Self {
        Self::of_client(client).within_holder(state, client)
    }

    fn within_holder(mut self, state: &State, client: &OauthClientRow) -> Self {
        if let Some(holder) = state.secret_holder(&Entity::Client(client.id.clone())) {
            let limit = Self::of_holder(state, holder, &self);
            self.rights = self.rights.within(limit.rights);
            self.roles = self.roles.within(limit.roles);
            self.tags = limit.tags.or(self.tags);
        }
        self
    }

    /// Returns the most that a holder lets a credential with the authority `given` have. Apply cannot
    /// read the policy, so the tags that a user owned through it stay with the credential.
    pub(crate) fn of_holder(state: &State, holder: &SecretHolder, given: &Self) -> Self {
        match state.limit_of(holder) {
            Limit::None => Self::UNLIMITED,
            Limit::Everything => Self::of_owner(None, []),
            Limit::Role(user, role) => {
                let keeps_tags =
                    role_owns_all_tags(role) || holder.has_tags_by_policy && given.tags.is_some();
                let tags = (!keeps_tags).then(BTreeSet::new);
                Self { user: Some(user), tags, ..Self::of_rights(Rights::of_role(role)) }
            }
        }
    }

    /// A token has those of its scopes and tags that its client still has.
    fn of_token(token: &OauthTokenRow, client: &OauthClientRow) -> Self {
        let of_client = Self::of_client(client);
        let rights = Rights::of_scopes(&token.scopes).within(of_client.rights);
        let tags = token_tags(token, client).filter(|tag| of_client.has_tag(tag));
        let is_limited =
            !(client.tags.is_empty() && token.tags.is_empty() && token.client_tags.is_empty());
        Self::of_tags(rights, tags, is_limited)
    }

    /// The scope `all` includes all tags. A client without any tags, such as a source of posture
    /// attributes, is meant for every node, but gives no tag.
    fn of_tags<'a>(rights: Rights, tags: impl Iterator<Item = &'a String>, limited: bool) -> Self {
        let mut all = Self::of_rights(rights);
        if !rights.covers(Rights::ALL) {
            all.tags = Some(tags.cloned().collect());
            all.users = limited.then(BTreeSet::new);
        }
        all
    }

    /// Replaces its own tags with those that the policy lets it give, unless it can give all.
    #[must_use]
    pub fn with_tags(mut self, grant: Option<&TagGrant>) -> Self {
        if let Some((tags, grant)) = self.tags.as_mut().zip(grant) {
            *tags = grant.tags.iter().cloned().collect();
        }
        self
    }

    /// Returns the user as whom it acts.
    pub const fn user(&self) -> Option<UserId> {
        self.user
    }

    /// Returns the user if this is their own sign-in, and they can use it at present.
    pub fn person(&self) -> Option<UserId> {
        self.user.filter(|_| self.is_session)
    }

    /// Returns the tags that it can give; `None` for all.
    pub const fn tags(&self) -> Option<&BTreeSet<String>> {
        self.tags.as_ref()
    }

    /// Returns true if it changes only the nodes, keys and services of certain users or tags.
    pub const fn is_limited(&self) -> bool {
        self.users.is_some()
    }

    /// Returns the same rights for all users and tags.
    #[must_use]
    pub fn without_limit(&self) -> Self {
        Self { users: None, tags: None, ..self.clone() }
    }

    /// Returns these users (`user:ID`) and tags; none if it is not limited.
    pub fn limit(&self) -> Vec<String> {
        let users = self.users.iter().flatten().map(|id| format!("user:{id}"));
        let tags = self.tags.iter().flatten().filter(|_| self.is_limited());
        tags.cloned().chain(users).collect()
    }

    /// Returns true unless it is limited to other users or tags than the owners of an object.
    pub fn includes(&self, user: Option<UserId>, tags: &[String]) -> bool {
        self.users.as_ref().is_none_or(|users| {
            (user.is_some() || !tags.is_empty())
                && user.is_none_or(|user| users.contains(&user))
                && tags.iter().all(|tag| self.has_tag(tag))
        })
    }

    /// Returns true if it can give this role, and change a user who has it.
    pub fn covers_role(&self, role: UserRole) -> bool {
        self.lack_of_role(role).is_none()
    }

    /// The comparison of rights: returns the first thing that `other` has and this one lacks.
    pub(crate) fn lack(&self, other: &Self, state: &State) -> Option<Reason> {
        let Self {
            rights,
            roles,
            user,
            // Only a sign-in creates a session.
            is_session: _,
            tags,
            users,
        } = other;
        let needed = rights.with(*roles);
        if !self.rights.covers(*rights) || !self.roles.covers(*roles) {
            return Some(reason::caller_lacks_scope(needed.without(self.rights)));
        }
        let changes_owned = rights.writes_any(Area::has_owners);
        let drops_limit = self.is_limited() && users.is_none();
        if drops_limit && changes_owned {
            return Some(reason::caller_is_limited(self.limit_text()));
        }
        let missing = match tags {
            _ if self.tags.is_none() => None,
            Some(tags) => tags.iter().find(|tag| !self.has_tag(tag)).map(String::as_str),
            None => changes_owned.then_some("all tags"),
        };
        let mut users = user.iter().chain(users.iter().flatten());
        let of_users = || users.find_map(|user| self.lack_of_user(state, *user));
        missing.map(reason::caller_lacks_tag).or_else(of_users)
    }

    pub(crate) fn lack_of_role(&self, role: UserRole) -> Option<Reason> {
        let missing = Rights::of_role(role).without(self.roles);
        (missing != Rights::NONE).then(|| reason::caller_lacks_role(role_text(role), missing))
    }

    fn lack_of_user(&self, state: &State, id: UserId) -> Option<Reason> {
        match &self.users {
            Some(users) if users.contains(&id) => None,
            Some(_) => Some(reason::limit_excludes(format_args!("user {id}"), self.limit_text())),
            None if self.user == Some(id) => None,
            None => self.lack_of_role(state.user(id)?.role),
        }
    }

    fn has_tag(&self, tag: &str) -> bool {
        self.tags.as_ref().is_none_or(|tags| tags.contains(tag))
    }

    /// Adds every field to the digest of a precondition.
    pub(crate) fn hash_into(&self, digest: &mut Digest) {
        let Self { rights, roles, user, is_session, tags, users } = self;
        digest.values([rights, roles]);
        digest.values([*is_session, tags.is_some(), users.is_some()]);
        digest.values(user);
        digest.values(tags.iter().flatten());
        digest.values(users.iter().flatten());
    }

    pub(crate) fn limit_text(&self) -> String {
        format!("{:.256}", self.limit().join(", "))
    }
}

/// Returns true if a scope of an API key names a user or a tag, to which the key is then limited.
pub fn is_owner_scope(scope: &str) -> bool {
    scope.starts_with("user:") || scope.starts_with("tag:")
}

/// Returns the name of a role, such as `it-admin`.
pub(crate) fn role_text(role: UserRole) -> String {
    let name = role.as_str_name().trim_start_matches("USER_ROLE_");
    name.to_ascii_lowercase().replace('_', "-")
}
