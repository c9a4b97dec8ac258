//! The table of permissions: people have [`Rights`] by their role, and API keys by their scopes.
//!
//! Roles and the names of scopes are the same as in Tailscale. More scopes are for the cluster and
//! for recordings.

pub(crate) mod authority;
pub(crate) mod caller;
mod decisions;
pub(crate) mod rank;

use std::fmt;

use crate::{ApiKey, Authority, State, User, UserRole};

/// Part of the tailnet or the cluster that can be read or changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Area {
    /// Nodes, their logins and their approval.
    Devices,
    /// Approved routes.
    Routes,
    /// Posture attributes of nodes.
    Posture,
    /// Users, their roles and their suspension.
    Users,
    /// Pre-auth keys.
    AuthKeys,
    /// API keys.
    ApiKeys,
    /// The policy, and capabilities of single nodes.
    Policy,
    /// DNS records and settings.
    Dns,
    /// Settings of the tailnet, such as device approval.
    Settings,
    /// The audit log.
    Audit,
    /// Members, certificates and upgrades of the cluster.
    Cluster,
    /// Backups, join tokens and sealing; each can expose all data of the cluster.
    Secrets,
    /// OAuth clients.
    OauthKeys,
    /// Federated identities.
    FederatedKeys,
    /// Webhooks.
    Webhooks,
    /// Tailscale Services, and the approval of their hosts.
    Services,
    /// Additional tailnets. Who can change them can also do everything inside them.
    Tailnets,
    /// The content of recorded sessions. No command needs it.
    Recordings,
}

use Area::{
    ApiKeys, Audit, AuthKeys, Cluster, Devices, Dns, FederatedKeys, OauthKeys, Policy, Posture,
    Recordings, Routes, Secrets, Services, Settings, Tailnets, Users, Webhooks,
};

impl Area {
    /// Returns true if a limit to users or tags restricts the area, or must be passed on through it.
    pub(super) const fn has_owners(self) -> bool {
        match self {
            Self::Devices
            | Self::Routes
            | Self::Posture
            | Self::Services
            | Self::AuthKeys
            | Self::ApiKeys
            | Self::OauthKeys
            | Self::FederatedKeys => true,
            Self::Users
            | Self::Policy
            | Self::Dns
            | Self::Settings
            | Self::Audit
            | Self::Cluster
            | Self::Secrets
            | Self::Tailnets
            | Self::Recordings
            | Self::Webhooks => false,
        }
    }
}

/// Names of the scopes. The suffix `:read` limits a scope to reading.
const SCOPES: [(&str, Area); 18] = [
    ("devices:core", Devices),
    ("devices:routes", Routes),
    ("devices:posture_attributes", Posture),
    ("users", Users),
    ("auth_keys", AuthKeys),
    ("api_access_tokens", ApiKeys),
    ("policy_file", Policy),
    ("dns", Dns),
    ("feature_settings", Settings),
    ("logs:configuration", Audit),
    ("cluster", Cluster),
    ("cluster:secrets", Secrets),
    ("oauth_keys", OauthKeys),
    ("federated_keys", FederatedKeys),
    ("webhooks", Webhooks),
    ("services", Services),
    ("tailnets", Tailnets),
    ("recordings", Recordings),
];

/// Set of permissions. It is displayed as a list of scopes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Rights {
    /// One bit per [`Area`].
    read: u32,
    write: u32,
}

impl Rights {
    /// No permission.
    pub const NONE: Self = Self { read: 0, write: 0 };
    /// Every permission: the rights of the local socket and of owners.
    pub const UNLIMITED: Self = Self::both((1 << SCOPES.len()) - 1);
    /// The scope `all`, which excludes [`Area::Secrets`] and what that includes: also the rights of
    /// a key without scopes.
    pub const ALL: Self = Self::UNLIMITED.without(Self::write(Secrets));

    /// Rights of the operators of the cluster. They have no effect in an additional tailnet.
    pub const OF_OPERATORS: Self =
        Self::write(Cluster).with(Self::write(Secrets)).without(Self::write(Recordings));
    /// Rights that an API key can have if it is limited to users or tags.
    pub const OF_LIMITED_KEYS: Self = Self::write(Devices).with(Self::write(AuthKeys));
    /// Rights that the off-boarding of a user needs.
    pub const OFFBOARDING: Self = Self::OF_LIMITED_KEYS.with(Self::write(Users));

    /// Returns the rights of a role.
    pub fn of_role(role: UserRole) -> Self {
        let areas: &[Area] = match role {
            UserRole::Owner => return Self::UNLIMITED,
            UserRole::Admin => return Self::ALL,
            UserRole::NetworkAdmin => &[Policy, Dns, Routes, AuthKeys, ApiKeys, Webhooks, Services],
            UserRole::ItAdmin => &[Users, Devices, Posture, Settings, AuthKeys, ApiKeys, Webhooks],
            UserRole::Auditor | UserRole::BillingAdmin => &[],
            UserRole::Member => return Self::NONE,
        };
        let writes = areas.iter().copied().map(Self::write);
        writes.fold(Self::ALL.read_only(), Self::with)
    }

    /// Returns the rights of a user; one who is suspended or in a grace period has none.
    pub fn of_user(user: &User) -> Self {
        if !user.is_confirmed() {
            return Self::NONE;
        }
        Self::of_role(user.role)
    }

    /// Returns what a person's own sign-in can read beyond its authority, and so cannot hand on.
    pub fn of_sign_in(authority: &Authority, user: Option<&User>) -> Self {
        let can_watch = user
            .is_some_and(|user| matches!(user.role, UserRole::Owner | UserRole::Auditor))
            && authority.person().is_some()
            && authority.rights.covers(Self::ALL.read_only());
        if can_watch { Self::read(Recordings) } else { Self::NONE }
    }

    /// Returns the rights of a key: its scopes, limited to the current rights of its user.
    pub fn of_key(key: &ApiKey, state: &State) -> Self {
        let user = key.user_id.map_or(Self::UNLIMITED, |id| {
            state.user(id).map_or(Self::NONE, |user| Self::of_user(user))
        });
        if key.scopes.is_empty() {
            return Self::ALL.within(user);
        }
        Self::of_scopes(&key.scopes).within(user)
    }

    /// Returns the names of the scopes of single areas.
    pub fn scope_names() -> impl Iterator<Item = &'static str> {
        SCOPES.iter().map(|(name, _)| *name)
    }

    /// Returns the rights of stored scopes. An unknown scope grants nothing.
    pub fn of_scopes(names: &[String]) -> Self {
        let scopes = names.iter().filter_map(|name| Self::of_scope(name).ok());
        scopes.fold(Self::NONE, Self::with)
    }

    /// Returns the rights of a scope.
    ///
    /// # Errors
    /// There is no scope with this name.
    pub fn of_scope(name: &str) -> Result<Self, UnknownScope> {
        let base = name.strip_suffix(":read").unwrap_or(name);
        let rights = match SCOPES.iter().find(|(known, _)| *known == base) {
            Some((_, area)) => Self::write(*area),
            None if base == "all" => Self::ALL,
            None => return Err(UnknownScope(name.chars().take(64).collect())),
        };
        Ok(if base == name { rights } else { rights.read_only() })
    }

    /// Returns the permission to read an area.
    pub const fn read(area: Area) -> Self {
        Self::write(area).read_only()
    }

    /// Returns the permissions to read and to change an area. A backup has all tailnets and the key
    /// of the archive, so the permissions on secrets include those on tailnets and recordings.
    pub const fn write(area: Area) -> Self {
        let included = 1 << Tailnets as u32 | 1 << Recordings as u32;
        Self::both(1 << area as u32 | if matches!(area, Secrets) { included } else { 0 })
    }

    /// Returns true if these rights include all of `needed`.
    pub fn covers(self, needed: Self) -> bool {
        needed.without(self) == Self::NONE
    }

    /// Returns true if these rights can change an area that meets a condition.
    pub(super) fn writes_any(self, is_meant: fn(Area) -> bool) -> bool {
        let mut areas = SCOPES.iter().map(|(_, area)| *area);
        areas.any(|area| is_meant(area) && self.covers(Self::write(area)))
    }

    /// Returns the permissions that `other` lacks.
    pub const fn without(self, other: Self) -> Self {
        Self { read: self.read & !other.read, write: self.write & !other.write }
    }

    /// Returns the permissions on which a limit to users or tags has no effect.
    pub(crate) fn without_owned_areas(self) -> Self {
        let owned = SCOPES.iter().map(|(_, area)| *area).filter(|area| area.has_owners());
        owned.map(Self::write).fold(self, Self::without)
    }

    /// Returns the permissions that `limit` has, too.
    pub const fn within(self, limit: Self) -> Self {
        self.without(self.without(limit))
    }

    /// Returns the shortest list of scopes that grants these rights.
    pub fn scopes(self) -> Vec<String> {
        // A scope is named if the rights have its own areas, whatever else it includes.
        let areas =
            SCOPES.map(|(name, area)| (name, Self::both(1 << area as u32), Self::write(area)));
        let mut names = Vec::new();
        let mut rest = self;
        for (name, own, scope) in [("all", Self::ALL, Self::ALL)].into_iter().chain(areas) {
            if rest.write & own.write == own.write {
                names.push(name.to_owned());
                rest = rest.without(scope);
            } else if rest.covers(own.read_only()) {
                names.push(format!("{name}:read"));
                rest = rest.without(scope.read_only());
            }
        }
        names
    }

    const fn both(areas: u32) -> Self {
        Self { read: areas, write: areas }
    }

    /// Returns the permissions to read what these rights can read.
    pub const fn read_only(self) -> Self {
        Self { write: 0, ..self }
    }

    /// Returns the permissions that either has.
    pub const fn with(self, other: Self) -> Self {
        Self { read: self.read | other.read, write: self.write | other.write }
    }
}

impl fmt::Display for Rights {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.scopes().join(", "))
    }
}

/// Error for a name that is not a scope.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "invalid scope {0:?}: must be one of all, {names}; append :read to allow only reading",
    names = SCOPES.map(|(name, _)| name).join(", ")
)]
pub struct UnknownScope(String);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn roles_have_these_scopes() {
        for (role, scopes) in [
            (UserRole::Owner, "all, cluster:secrets"),
            (UserRole::Admin, "all"),
            (
                UserRole::NetworkAdmin,
                "all:read, devices:routes, auth_keys, api_access_tokens, policy_file, dns, \
                 webhooks, services",
            ),
            (
                UserRole::ItAdmin,
                "all:read, devices:core, devices:posture_attributes, users, auth_keys, \
                 api_access_tokens, feature_settings, webhooks",
            ),
            (UserRole::BillingAdmin, "all:read"),
            (UserRole::Auditor, "all:read"),
            (UserRole::Member, ""),
        ] {
            assert_eq!(Rights::of_role(role).to_string(), scopes);
        }
    }

    #[test]
    fn a_scope_grants_only_itself() {
        for (name, _) in SCOPES {
            for name in [name.to_owned(), format!("{name}:read")] {
                assert_eq!(Rights::of_scope(&name).unwrap().scopes(), [name]);
            }
        }
        for name in ["", ":read", "dns:read:read", "devices"] {
            assert!(Rights::of_scope(name).is_err(), "{name}");
        }
    }
}
