//! Users of the tailnet, for the validation and resolution of a policy.

use std::cell::OnceCell;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use hydrascale_state::{State, User};
use hydrascale_types::UserId;

/// The users of a tailnet and their email domains.
#[derive(Clone, Debug, Default)]
pub struct PolicyUsers {
    /// Sorted by id.
    pub list: Vec<Arc<User>>,
    /// Domains in lower case that `user:*@domain` may name; absent: any domain.
    pub domains: Option<BTreeSet<String>>,
}

impl PolicyUsers {
    /// Collects the users of a state and the domains of their email addresses.
    pub fn of(state: &State) -> Self {
        let users: Vec<Arc<User>> = state.users().cloned().collect();
        let domains = users
            .iter()
            .filter_map(|user| domain(&user.email))
            .collect();
        Self {
            list: users,
            domains: Some(domains),
        }
    }

    /// Same as [`Directory::named`], for a single name.
    pub(super) fn named(&self, token: &str) -> Vec<&User> {
        let token = local_name(token);
        if token.is_empty() {
            return Vec::new();
        }
        let provider =
            |user: &&Arc<User>| !user.provider_id.is_empty() && user.provider_id == token;
        if let Some(user) = self.list.iter().find(provider) {
            return vec![user];
        }
        let named = |user: &&Arc<User>| user.email == token || user.name == token;
        let named = self.list.iter().filter(named);
        named.map(|user| &**user).collect()
    }

    pub(super) fn user(&self, id: UserId) -> Option<&User> {
        let index = self.list.binary_search_by_key(&id, |user| user.id).ok()?;
        self.list.get(index).map(|user| &**user)
    }
}

/// Strips a trailing `@`: headscale writes local users as `name@`.
pub(super) fn local_name(token: &str) -> &str {
    token.strip_suffix('@').unwrap_or(token)
}

/// Index of users by the names that a policy can use, for many lookups.
pub(super) struct Directory<'a> {
    users: &'a PolicyUsers,
    by_domain: BTreeMap<String, Vec<&'a User>>,
    by_provider: BTreeMap<&'a str, &'a User>,
    by_name: BTreeMap<&'a str, Vec<&'a User>>,
    /// Built on first use: users can have hundreds of groups, and many policies name none.
    by_group: OnceCell<BTreeMap<&'a str, Vec<UserId>>>,
}

impl<'a> Directory<'a> {
    pub(super) fn of(users: &'a PolicyUsers) -> Self {
        let mut by_provider = BTreeMap::new();
        let mut by_name: BTreeMap<&str, Vec<&User>> = BTreeMap::new();
        let mut by_domain: BTreeMap<String, Vec<&User>> = BTreeMap::new();
        for user in &users.list {
            if !user.provider_id.is_empty() {
                let first = by_provider.entry(user.provider_id.as_str());
                first.or_insert(&**user);
            }
            by_name.entry(&user.name).or_default().push(user);
            if user.email != user.name {
                by_name.entry(&user.email).or_default().push(user);
            }
            if let Some(domain) = domain(&user.email) {
                by_domain.entry(domain).or_default().push(user);
            }
        }
        Self {
            users,
            by_domain,
            by_provider,
            by_name,
            by_group: OnceCell::new(),
        }
    }

    /// Returns the users that a name in a policy matches: the user with this identity at the
    /// identity provider, else all users with this email address or name.
    pub(super) fn named(&self, token: &str) -> Vec<&'a User> {
        let token = local_name(token);
        // Many users have no email address: an empty name must not match them.
        if token.is_empty() {
            return Vec::new();
        }
        if let Some(user) = self.by_provider.get(token) {
            return vec![*user];
        }
        self.by_name.get(token).cloned().unwrap_or_default()
    }

    /// Returns the users with an email address in this domain.
    pub(super) fn of_domain(&self, domain: &str) -> &[&'a User] {
        self.by_domain.get(domain).map_or(&[], Vec::as_slice)
    }

    /// Returns the members of a group of an identity provider.
    pub(super) fn of_group(&self, group: &str) -> &[UserId] {
        let by_group = self.by_group.get_or_init(|| {
            let mut by_group: BTreeMap<&str, Vec<UserId>> = BTreeMap::new();
            for user in &self.users.list {
                for group in &user.groups {
                    by_group.entry(group).or_default().push(user.id);
                }
            }
            by_group
        });
        by_group.get(group).map_or(&[], Vec::as_slice)
    }

    /// Returns true if `user:*@domain` may name this domain.
    pub(super) fn has_domain(&self, domain: &str) -> bool {
        let domains = self.users.domains.as_ref();
        domains.is_none_or(|domains| domains.contains(domain))
    }

    /// Returns true if the tailnet's users are known.
    pub(super) const fn is_known(&self) -> bool {
        self.users.domains.is_some()
    }
}

/// Returns the part after the `@`, in lower case.
pub(super) fn domain(email: &str) -> Option<String> {
    let (_, domain) = email.rsplit_once('@')?;
    (!domain.is_empty()).then(|| domain.to_lowercase())
}
