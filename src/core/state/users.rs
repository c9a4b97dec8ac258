//! The users with an index of everything by which a request or a policy can name them.

pub(crate) mod access;
mod apply;
mod end_dates;
pub(crate) mod guests;
mod imported;
pub(crate) mod links;
mod offboarding;
mod person;
mod promotion;
pub(crate) mod provider;
mod refresh_denials;
pub(crate) mod scim;
pub(crate) mod sign_ins;
mod stored_provider;
pub(crate) mod user;

use std::collections::BTreeSet;
use std::sync::Arc;

use hydrascale_types::{Timestamp, UserId};
use imbl::{OrdMap, OrdSet};

use super::{User, UserRole};
use crate::tables::difference::changed_keys;
use crate::tables::index::OrdMultimap;

/// Value by which users are found.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum UserKey {
    /// Name or email address.
    Name(String),
    /// Email address that has ASCII capitals, in lower case. `Name` finds the other addresses.
    FoldedEmail(String),
    /// `<issuer>/<subject>` at an identity provider.
    Identity(String),
    /// Domain of the email address, in lower case. Guests are not found by theirs.
    Domain(String),
    /// Group of an identity provider.
    Group(String),
    /// Group of the policy in which the user is for a limited time.
    TemporaryGroup(String),
    /// Role in force. Members are not found by their role.
    Role(UserRole),
    /// Every guest.
    Guest,
    /// Every user whose end date is near.
    EndsSoon,
}

/// Users of a tailnet. Cloning is cheap.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Users {
    pub(super) rows: OrdMap<UserId, Arc<User>>,
    by_key: OrdMultimap<UserKey, UserId>,
    /// Results of [`Self::only_named`]. A policy asks for each member of each group several times.
    by_unique_name: OrdMap<Arc<str>, UserId>,
    /// Users with requests for access, by the time of their next change.
    requesters: OrdSet<(Timestamp, UserId)>,
    /// Users whose end date has not suspended them yet, by that date.
    ending: OrdSet<(Timestamp, UserId)>,
}

impl Users {
    /// Adds, replaces or removes a user, and returns the earlier row.
    pub fn set(&mut self, id: UserId, user: Option<Arc<User>>) -> Option<Arc<User>> {
        let new = user.as_deref().map(keys).unwrap_or_default();
        let next_change = user.as_deref().and_then(User::next_request_change);
        let end = user.as_deref().and_then(User::pending_end);
        let earlier = match user {
            Some(user) => self.rows.insert(id, user),
            None => self.rows.remove(&id),
        };
        let old = earlier.as_deref().map(keys).unwrap_or_default();
        for key in old.difference(&new) {
            self.by_key.remove(key.clone(), id);
        }
        for key in new.difference(&old) {
            self.by_key.insert(key.clone(), id);
        }
        for key in old.symmetric_difference(&new) {
            if let UserKey::Name(name) | UserKey::Identity(name) = key {
                self.update_unique_name(name);
            }
        }
        if let Some(at) = earlier.as_deref().and_then(User::next_request_change) {
            self.requesters.remove(&(at, id));
        }
        self.requesters.extend(next_change.map(|at| (at, id)));
        if let Some(at) = earlier.as_deref().and_then(User::pending_end) {
            self.ending.remove(&(at, id));
        }
        self.ending.extend(end.map(|at| (at, id)));
        earlier
    }

    fn update_unique_name(&mut self, name: &str) {
        let identified = self.by_key.get(UserKey::Identity(name.to_owned())).next();
        let only = identified.or_else(|| {
            let mut named = self.by_key.get(UserKey::Name(name.to_owned()));
            named.next().filter(|_| named.next().is_none())
        });
        match only.filter(|_| !name.is_empty()) {
            Some(id) => self.by_unique_name.insert(name.into(), *id),
            None => self.by_unique_name.remove(name),
        };
    }

    /// Returns the user with this identity at a provider, else the only user with this name or email
    /// address.
    pub fn only_named(&self, name: &str) -> Option<UserId> {
        self.by_unique_name.get(name).copied()
    }

    /// Returns the users who have this email address in any ASCII case.
    pub fn with_email(&self, email: &str) -> impl Iterator<Item = &Arc<User>> + use<'_> {
        let folded = email.to_ascii_lowercase();
        let capitalized = self.find(UserKey::FoldedEmail(folded.clone()));
        let named = self.find(UserKey::Name(folded.clone()));
        named.filter(move |user| user.email == folded).chain(capitalized)
    }

    /// Returns the users who have requests for access, each with the time of its next change, the
    /// earliest first.
    pub(super) fn requesters(&self) -> impl Iterator<Item = (Timestamp, &Arc<User>)> {
        let all = self.requesters.iter();
        all.filter_map(|(at, id)| Some((*at, self.rows.get(id)?)))
    }

    /// Returns the user with this ID.
    pub fn get(&self, id: UserId) -> Option<&Arc<User>> {
        self.rows.get(&id)
    }

    /// Returns the highest ID.
    pub fn last_id(&self) -> Option<UserId> {
        self.rows.get_max().map(|(id, _)| *id)
    }

    /// Returns the users with this key, in ID order.
    pub fn find(&self, key: UserKey) -> impl Iterator<Item = &Arc<User>> {
        self.by_key.get(key).filter_map(|id| self.rows.get(id))
    }

    /// Returns true if no user was changed between the two values. Takes constant time, and can return
    /// false for equal rows.
    pub fn is_shared_with(&self, other: &Self) -> bool {
        self.rows.ptr_eq(&other.rows)
    }

    /// Returns the users that differ in an earlier value, without reading the rows that both share.
    pub fn changed_since<'a>(&'a self, earlier: &'a Self) -> impl Iterator<Item = UserId> {
        changed_keys(&earlier.rows, &self.rows)
    }

    /// Returns the users that a policy may name differently than in an earlier value: the changed ones,
    /// and those who share a name with one, because a name that matches two users matches none.
    pub fn renamed_since(&self, earlier: &Self) -> BTreeSet<UserId> {
        let changed = BTreeSet::from_iter(self.changed_since(earlier));
        let rows = changed.iter().flat_map(|id| [earlier.get(*id), self.get(*id)]);
        let names = rows.flatten().flat_map(|row| [&row.name, &row.email, &row.provider_id]);
        let names = BTreeSet::from_iter(names.filter(|name| !name.is_empty()));
        let by_email = names.iter().flat_map(|name| self.with_email(name)).map(|user| user.id);
        let keys = names
            .iter()
            .copied()
            .flat_map(|name| [UserKey::Name(name.clone()), UserKey::Identity(name.clone())]);
        let namesakes = keys.flat_map(|key| self.by_key.get(key));
        namesakes.chain(&changed).copied().chain(by_email).collect()
    }
}

impl FromIterator<Arc<User>> for Users {
    fn from_iter<I: IntoIterator<Item = Arc<User>>>(rows: I) -> Self {
        let mut users = Self::default();
        for user in rows {
            users.set(user.id, Some(user));
        }
        users
    }
}

/// Returns the part of an email address after the `@`, in lower case.
pub fn email_domain(email: &str) -> Option<String> {
    let (_, domain) = email.rsplit_once('@')?;
    (!domain.is_empty()).then(|| domain.to_lowercase())
}

fn keys(user: &User) -> BTreeSet<UserKey> {
    let given = |text: &String| (!text.is_empty()).then(|| text.clone());
    let role = Some(user.role_in_force()).filter(|role| *role != UserRole::Member);
    let has_capitals = user.email.bytes().any(|byte| byte.is_ascii_uppercase());
    let single = [
        Some(UserKey::Name(user.name.clone())),
        given(&user.email).map(UserKey::Name),
        has_capitals.then(|| UserKey::FoldedEmail(user.email.to_ascii_lowercase())),
        given(&user.provider_id).map(UserKey::Identity),
        if user.is_guest() {
            Some(UserKey::Guest)
        } else {
            email_domain(&user.email).map(UserKey::Domain)
        },
        user.announced_end().map(|_| UserKey::EndsSoon),
        role.map(UserKey::Role),
    ];
    let groups = user.groups.iter().cloned().map(UserKey::Group);
    let temporary = user.temporary_groups().map(str::to_owned);
    let groups = groups.chain(temporary.map(UserKey::TemporaryGroup));
    single.into_iter().flatten().chain(groups).collect()
}

#[cfg(test)]
mod tests;
