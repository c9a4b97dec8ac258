//! Access of nodes to the tailnet, as far as it does not depend on the policy.

mod apply;

use std::sync::Arc;
use std::time::Duration;

use hydrascale_proto::state::v1::Quota;
use hydrascale_types::{Timestamp, UserId};

use crate::reason::USER_SUSPENDED;
use crate::{Node, PreAuthKey, RefreshDenial, State, SuspendedBy, User, UserRole};

/// Time after the use of a single-use key in which its node can repeat the login.
const LOGIN_REPEAT_WINDOW: Duration = Duration::from_secs(60);

impl State {
    /// Returns true if this owner of a node or a key is a suspended user, or the tailnet is closed.
    pub fn is_suspended(&self, owner: Option<UserId>) -> bool {
        let user = owner.and_then(|id| self.user(id));
        self.is_closed() || user.is_some_and(|user| user.is_suspended())
    }

    /// Returns true if the role of a user, or else the page for members, allows a session.
    pub fn may_sign_in(&self, user: &User) -> bool {
        user.role != UserRole::Member || self.has_member_page() && !user.is_guest()
    }

    /// Returns the time at which the users of an identity provider were last checked there.
    pub fn last_refresh(&self, provider: &str) -> Option<Timestamp> {
        let mut rounds = self.tailnet()?.refresh_rounds.iter();
        let round = rounds.find(|round| round.provider == provider)?;
        Some(Timestamp::from_unix_ms(round.at_ms))
    }

    /// Returns true if new nodes wait for the approval of an administrator.
    pub fn requires_device_approval(&self) -> bool {
        self.tailnet().is_some_and(|tailnet| tailnet.device_approval)
    }

    /// Returns true if a login can be refused because its user or its key has too many nodes.
    pub fn limits_nodes(&self) -> bool {
        let settings = self.settings();
        settings.is_some_and(|settings| {
            settings.nodes_per_user_max != 0 || settings.nodes_per_key_max != 0
        }) || self.quota(Quota::Nodes).is_some_and(|max| self.nodes.len() as u64 >= max)
    }

    /// Returns the nodes that wait for device approval, in ID order.
    pub fn waiting_nodes(&self) -> impl Iterator<Item = &Arc<Node>> {
        self.nodes().filter(|node| node.awaits_approval)
    }
}

pub(crate) const fn role_owns_all_tags(role: UserRole) -> bool {
    match role {
        UserRole::Owner | UserRole::Admin | UserRole::NetworkAdmin => true,
        UserRole::Member | UserRole::ItAdmin | UserRole::BillingAdmin | UserRole::Auditor => false,
    }
}

impl User {
    /// Returns true if any source has suspended the user.
    pub fn is_suspended(&self) -> bool {
        !self.suspended_by.is_empty()
    }

    /// Returns true if the user is neither suspended nor in a grace period.
    pub fn is_confirmed(&self) -> bool {
        !self.is_suspended() && self.must_log_in_by().is_none()
    }

    /// Returns the role that the policy sees. A grace period keeps a user's nodes connected, but
    /// gives nothing that comes from a role.
    pub fn role_in_force(&self) -> UserRole {
        match self.must_log_in_by() {
            Some(_) => UserRole::Member,
            None => self.role,
        }
    }

    /// Returns true if the user's role owns every tag, whatever `tagOwners` says.
    pub fn owns_all_tags(&self) -> bool {
        role_owns_all_tags(self.role_in_force())
    }

    /// Returns the issuer of the user's account; `None` for a local user.
    pub fn issuer(&self) -> Option<&str> {
        self.provider_id.rsplit_once('/').map(|(issuer, _)| issuer)
    }

    /// Returns the e-mail address, or else the name or the ID. Unlike the name in netmaps, it is stored.
    pub fn login_name(&self) -> String {
        let mut names = [&self.email, &self.name].into_iter();
        let name = names.find(|name| !name.is_empty());
        name.map_or_else(|| self.id.to_string(), String::clone)
    }

    /// Returns the name of the user in the audit log. The ID comes first, because users choose the
    /// rest.
    pub fn audit_name(&self) -> String {
        let name = if self.email.is_empty() { &self.name } else { &self.email };
        format!("user {} ({name})", self.id)
    }

    /// Returns true if a token refresh has suspended the user.
    pub fn is_suspended_by_provider(&self) -> bool {
        self.suspended_by.contains(&SuspendedBy::Provider)
    }

    /// Returns true if the provider's last answer about the user was a refusal.
    pub fn is_refused_by_provider(&self) -> bool {
        self.is_suspended_by_provider() || self.grace_until.is_some()
    }

    /// Returns true if the user is suspended, and needs only a login to end that.
    pub fn is_signed_out(&self) -> bool {
        self.denial == RefreshDenial::Token && self.suspended_by.iter().eq([&SuspendedBy::Provider])
    }

    /// Returns the end of the user's grace period while it runs.
    pub fn must_log_in_by(&self) -> Option<Timestamp> {
        self.grace_until.filter(|_| !self.is_suspended_by_provider())
    }

    /// Returns the reason of the suspension. Of several, it is the one that a login does not end.
    pub fn suspension_reason(&self) -> Option<&'static str> {
        Some(match (self.suspended_by.last()?, self.denial) {
            (SuspendedBy::Admin | SuspendedBy::Unspecified, _) => {
                "an administrator has suspended the account"
            }
            (SuspendedBy::EndDate, _) => "the account has reached its end date",
            (SuspendedBy::Scim, _) => {
                "the identity provider has deactivated or not provisioned the account"
            }
            (SuspendedBy::Provider, RefreshDenial::Token) => {
                "the session at the identity provider has ended"
            }
            (SuspendedBy::Provider, RefreshDenial::Disabled) => {
                "the account is disabled at the identity provider"
            }
            (SuspendedBy::Provider, RefreshDenial::Account) => {
                "the account is not among the allowed users, domains or groups"
            }
            (SuspendedBy::Provider, RefreshDenial::Unchecked | RefreshDenial::Unspecified) => {
                "the identity provider does not confirm the account"
            }
        })
    }
}

impl Node {
    /// Returns the reason for which the node is not authorized, as a message for its user.
    pub const fn unauthorized_because(&self) -> Option<&'static str> {
        if self.owner_suspended {
            Some(USER_SUSPENDED)
        } else if self.is_pending {
            Some("the access of this node is being changed: try again in a minute")
        } else if self.awaits_approval {
            Some("this node is waiting for approval: ask an administrator")
        } else {
            None
        }
    }

    /// Returns true unless the node waits for approval or its user is suspended.
    /// Only authorized nodes have peers and routes.
    pub const fn is_authorized(&self) -> bool {
        self.unauthorized_because().is_none()
    }

    /// Returns true if the node still is what `old` was: a node of the same user, or one with at
    /// least the same tags.
    pub(crate) fn has_owner_of(&self, old: &Self) -> bool {
        self.user_id == old.user_id && old.tags.iter().all(|tag| self.tags.contains(tag))
    }

    /// Removes the routes and attributes that were granted to the node under a former owner.
    pub(crate) fn revoke_grants(&mut self) {
        self.approved_routes.clear();
        self.attributes = self.attributes.reported();
    }

    /// Returns true if the node has just used this single-use key, and is still logged in.
    /// `tailscale up --force-reauth` of client 1.102 can send its key twice: with the old node key,
    /// and then with a new one.
    pub fn can_repeat_login(&self, key: &PreAuthKey, now: Timestamp) -> bool {
        let is_recent = |used_at| now.saturating_since(used_at) < LOGIN_REPEAT_WINDOW;
        self.pre_auth_key_id == Some(key.id)
            && !self.is_expired(now)
            && key.ended_at.is_some_and(is_recent)
    }

    /// Returns true if the node is authorized and its key has not expired.
    pub fn has_access(&self, now: Timestamp) -> bool {
        self.is_authorized() && !self.is_expired(now)
    }
}
