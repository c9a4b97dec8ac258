//! Authenticated caller of a request.

use std::sync::Arc;

use axum::extract::ConnectInfo;
use hydrascale_api_types::role_name;
use hydrascale_cluster::{Cluster, audit_name};
use hydrascale_policy::Owner;
use hydrascale_proto::state::v1::{OauthClientRow, OauthTokenRow};
use hydrascale_state::rights::{OwnerLimit, Rights};
use hydrascale_state::{ApiKey, State, User};
use hydrascale_types::UserId;

use super::error::{ApiError, ErrorKind};

/// User ID of the process that has connected to the local socket; its requests have it as
/// `ConnectInfo`.
#[derive(Clone, Copy, Debug)]
pub struct LocalUser(pub Option<u32>);

/// Caller of a request; set by the authentication.
#[derive(Clone)]
pub(super) struct Caller {
    /// Name in the audit log and in the policy history.
    pub(super) name: String,
    pub(super) rights: Rights,
    /// `None` on the local socket and for OAuth clients.
    pub(super) key: Option<Arc<ApiKey>>,
    pub(super) user: Option<Arc<User>>,
    /// Tags to which an OAuth client is limited; `None` allows all.
    tags: Option<Vec<String>>,
    /// True if an OAuth client changes only the nodes and keys of these tags. One that has no tags
    /// at all, such as a source of posture attributes, is meant for every node.
    has_own_nodes: bool,
    /// Users and tags to which an API key is limited; `None` allows all.
    pub(super) owners: Option<OwnerLimit>,
}

impl Caller {
    pub(super) fn local(user: Option<&ConnectInfo<LocalUser>>) -> Self {
        let uid = user
            .and_then(|user| user.0.0)
            .map(|uid| format!(", uid {uid}"));
        Self {
            name: format!("local socket{}", uid.unwrap_or_default()),
            owners: None,
            rights: Rights::UNLIMITED,
            key: None,
            user: None,
            tags: None,
            has_own_nodes: false,
        }
    }

    pub(super) fn with_key(key: &Arc<ApiKey>, state: &State) -> Self {
        let user = key.user_id.and_then(|id| state.user(id)).cloned();
        let owner = user
            .as_ref()
            .map(|user| format!(" of {}", audit_name(user)));
        Self {
            name: format!("API key {}{}", key.prefix, owner.unwrap_or_default()),
            rights: Rights::of_key(key, state),
            owners: OwnerLimit::of_scopes(&key.scopes),
            key: Some(Arc::clone(key)),
            user,
            tags: None,
            has_own_nodes: false,
        }
    }

    /// Returns a caller with those scopes and tags of the token that its client still has. The
    /// scope `all` includes all tags.
    pub(super) fn with_token(token: &OauthTokenRow, state: &State) -> Option<Self> {
        let client = state.oauth_client(&token.client_id)?;
        let limit = Rights::of_scopes(&client.scopes);
        let rights = Rights::of_scopes(&token.scopes).within(limit);
        let mut tags = token.tags.clone();
        tags.retain(|tag| limit.covers(Rights::ALL) || client.tags.contains(tag));
        Some(Self {
            name: client_name(client),
            rights,
            owners: None,
            key: None,
            user: None,
            tags: (!rights.covers(Rights::ALL)).then_some(tags),
            has_own_nodes: !(client.tags.is_empty() && token.tags.is_empty()),
        })
    }

    /// Returns true if the caller can use only certain tags.
    pub(super) const fn is_limited_to_tags(&self) -> bool {
        self.tags.is_some()
    }

    /// Returns the users and tags whose nodes and pre-auth keys the caller may change; `None` for
    /// all. For an OAuth client these are its tags, and those that they own in the policy.
    pub(super) async fn limit(&self, cluster: &Cluster, state: &State) -> Option<OwnerLimit> {
        let Some(own) = self.tags.as_ref().filter(|_| self.has_own_nodes) else {
            return self.owners.clone();
        };
        let permissions = cluster.policy(state).await.permissions();
        let permissions = permissions.unwrap_or_default();
        let mut tags = permissions.owned_tags(Owner::Tags(own));
        tags.extend(own.iter().map(String::as_str));
        Some(OwnerLimit::new(
            tags.into_iter().map(str::to_owned).collect(),
        ))
    }

    /// Refuses an OAuth client unless it has these tags, or has tags that own them in the policy.
    pub(super) async fn require_tags(
        &self,
        cluster: &Cluster,
        state: &State,
        wanted: &[String],
    ) -> Result<(), ApiError> {
        let Some(own) = &self.tags else {
            return Ok(());
        };
        // A policy that this version cannot parse grants no tag.
        let permissions = cluster
            .policy(state)
            .await
            .permissions()
            .unwrap_or_default();
        let granted = permissions.grant(Owner::Tags(own), wanted).tags;
        for tag in wanted {
            if !permissions.defines(tag) {
                let detail = format!("{tag:.64} is not defined: add it to tagOwners in the policy");
                return Err(ApiError::bad_request(detail));
            }
            if !own.contains(tag) && !granted.contains(tag) {
                let detail = format!(
                    "the OAuth token cannot use {tag:.64}: list one of its tags [{}] as an owner \
                     in tagOwners",
                    own.join(" ")
                );
                return Err(ApiError::new(ErrorKind::Forbidden, detail));
            }
        }
        Ok(())
    }

    /// Returns true unless the key is limited to other users or tags than the owners of an object.
    pub(super) fn sees(&self, user: Option<UserId>, tags: &[String]) -> bool {
        self.owners
            .as_ref()
            .is_none_or(|it| it.includes(user, tags))
    }

    /// Refuses a key that is limited to users or tags, unless `subject` is within its limit.
    pub(super) fn require_within_limit(
        &self,
        is_within: bool,
        subject: &str,
    ) -> Result<(), ApiError> {
        let Some(owners) = self.owners.as_ref().filter(|_| !is_within) else {
            return Ok(());
        };
        let detail =
            format!("{subject} is not possible with an API key that is limited to {owners}");
        Err(ApiError::new(ErrorKind::Forbidden, detail))
    }

    /// Like [`Self::require`], for the rights of a role that the caller gives or takes away. A key
    /// without scopes has the authority of its user, or all without one: no role gives a key the
    /// rights on secrets.
    pub(super) fn require_authority(&self, needed: Rights, subject: &str) -> Result<(), ApiError> {
        let has_no_scopes = self.key.as_ref().is_some_and(|key| key.scopes.is_empty());
        let covers = |user: &Arc<User>| Rights::of_user(user).covers(needed);
        if has_no_scopes && self.user.as_ref().is_none_or(covers) {
            return Ok(());
        }
        self.require(needed, subject)
    }

    /// Refuses the caller unless it has the rights that `subject` needs.
    pub(super) fn require(&self, needed: Rights, subject: &str) -> Result<(), ApiError> {
        if self.rights.covers(needed) {
            return Ok(());
        }
        let cause = match &self.user {
            Some(user)
                if user.is_signed_out()
                    || !user.is_suspended() && user.must_log_in_by().is_some() =>
            {
                "your session at the identity provider has ended; log in again (`hydrascale login`)"
                    .to_owned()
            }
            Some(user) if user.is_suspended() => {
                "your user is suspended; ask an administrator".to_owned()
            }
            Some(user) if !Rights::of_user(user).covers(needed) => format!(
                "your role is {}; ask an administrator for another role",
                role_name(user.role)
            ),
            None if self.key.is_none() => "the OAuth token lacks this scope".to_owned(),
            Some(_) | None => "the API key lacks it; see `apikeys create --scope`".to_owned(),
        };
        let lacking = needed.without(self.rights);
        let detail = format!("{subject} needs the permission {lacking}, but {cause}");
        Err(ApiError::new(ErrorKind::Forbidden, detail))
    }
}

/// Returns the name of an OAuth client or a federated identity in the audit log.
pub(super) fn client_name(client: &OauthClientRow) -> String {
    match client.trust {
        Some(_) => format!("federated identity {}", client.id),
        None => format!("OAuth client {}", client.id),
    }
}
