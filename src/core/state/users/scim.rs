//! Users and groups that identity providers provision by SCIM (`src/identity/scim/DESIGN.md`).

mod apply;

use std::sync::{Arc, LazyLock};

use hydrascale_machine::Row;
use hydrascale_proto::state::v1::{ScimGroupRow, ScimLoginRow, ScimMemberRow, ScimUserRow};
use imbl::{OrdMap, OrdSet};

use super::provider::provider_group;
use crate::State;
use crate::tables::index::OrdMultimap;
use crate::tables::load_error::RowError;
use crate::tables::{Record, Storage, row_bytes};

/// Directories by the name of their provider; none is empty.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Directories(OrdMap<String, Arc<Directory>>);

impl Directories {
    /// Returns the directory of a provider.
    pub fn of(&self, provider: &str) -> &Directory {
        static EMPTY: LazyLock<Directory> = LazyLock::new(Directory::default);
        self.0.get(provider).map_or_else(|| &*EMPTY, Arc::as_ref)
    }

    /// Returns all directories with the names of their providers.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &Directory)> {
        self.0.iter().map(|(name, directory)| (name.as_str(), directory.as_ref()))
    }

    fn edit(&mut self, provider: &str, edit: impl FnOnce(&mut Directory)) {
        let edited = Arc::make_mut(self.0.entry(provider.to_owned()).or_default());
        edit(edited);
        if edited.users.is_empty() && edited.groups.is_empty() && edited.logins.is_empty() {
            self.0.remove(provider);
        }
    }
}

/// SCIM users and groups of one provider, and the logins of its users.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Directory {
    /// Users, including deleted ones.
    pub(crate) users: OrdMap<u64, Arc<ScimUserRow>>,
    pub(crate) groups: OrdMap<u64, Arc<ScimGroupRow>>,
    /// Users by group.
    pub(crate) members: OrdMultimap<u64, u64>,
    /// Logins by provider ID.
    pub(crate) logins: OrdMap<String, Arc<ScimLoginRow>>,
    pub(crate) groups_by_user: OrdMultimap<u64, u64>,
    pub(crate) groups_by_policy_name: OrdMultimap<String, u64>,
    pub(crate) logins_by_user: OrdMultimap<u64, String>,
    groups_by_name: OrdMultimap<String, u64>,
    users_by_key: OrdMultimap<ScimKey, u64>,
    logins_by_key: OrdMultimap<ScimKey, String>,
    linked_by_subject: OrdSet<String>,
}

/// Value that a login and a SCIM user can have in common.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ScimKey {
    /// `externalId`.
    Subject(String),
    /// `userName` in lower case.
    Name(String),
}

impl Directory {
    /// Returns a user, unless it was deleted.
    pub fn user(&self, id: u64) -> Option<&ScimUserRow> {
        self.users.get(&id).map(Arc::as_ref).filter(|user| !user.deleted)
    }

    /// Returns the users that are not deleted, in the order of their IDs.
    pub fn users(&self) -> impl Iterator<Item = &ScimUserRow> {
        self.users.values().map(Arc::as_ref).filter(|user| !user.deleted)
    }

    /// Returns the entries of [`Self::users`] that have this key.
    pub fn users_with(&self, key: ScimKey) -> impl Iterator<Item = &ScimUserRow> {
        self.users_by_key.get(key).filter_map(|id| self.user(*id))
    }

    /// Returns a group.
    pub fn group(&self, id: u64) -> Option<&ScimGroupRow> {
        self.groups.get(&id).map(Arc::as_ref)
    }

    /// Returns the groups in the order of their IDs.
    pub fn groups(&self) -> impl Iterator<Item = &ScimGroupRow> {
        self.groups.values().map(Arc::as_ref)
    }

    /// Returns the group with this name in lower case.
    pub fn group_named(&self, name: &str) -> Option<&ScimGroupRow> {
        self.group(*self.groups_by_name.get(name.to_owned()).next()?)
    }

    /// Returns the IDs of the members of a group.
    pub fn members(&self, group: u64) -> impl Iterator<Item = u64> {
        self.members.get(group).copied()
    }

    /// Returns the last login of the user with this provider ID.
    pub fn login(&self, provider_id: &str) -> Option<&ScimLoginRow> {
        self.logins.get(provider_id).map(Arc::as_ref)
    }

    /// Returns the provider IDs of the logins that are linked to the user or have one of its keys.
    pub(crate) fn candidates(&self, user: &ScimUserRow) -> impl Iterator<Item = &String> {
        let matching = user_keys(user).into_iter().flat_map(|key| self.logins_by_key.get(key));
        matching.chain(self.logins_by_user.get(user.id))
    }

    /// Returns the SCIM user of a login. `is_fresh` is true if the provider has just confirmed it.
    pub(crate) fn find_link(&self, login: &ScimLoginRow, is_fresh: bool) -> Option<&ScimUserRow> {
        let ids = login_keys(login).flat_map(|key| self.users_by_key.get(key));
        let mut matching: Vec<&ScimUserRow> = ids.map(|id| self.users[id].as_ref()).collect();
        matching.sort_by_key(|user| std::cmp::Reverse((!user.deleted, user.id)));
        if let Some(user) = matching.iter().find(|user| has_subject(login, user)) {
            return Some(user);
        }
        // Once an `externalId` has been a subject, a different one belongs to another person. That
        // cannot be determined for a login with fewer subjects: imported users lack the `oid` of
        // Entra ID.
        let subjects =
            |row: &ScimLoginRow| row.identity.as_ref().map(|identity| identity.subjects.len());
        let proven = self.linked_by_subject.get_min().and_then(|id| self.login(id));
        let needs_subject = proven.is_some_and(|proven| subjects(login) >= subjects(proven));
        let mut free = matching.into_iter().filter(|user| {
            (user.external_id.is_empty() || !needs_subject)
                && !self.logins_by_user.contains_key(user.id)
        });
        match self.users.get(&login.user_id).map(Arc::as_ref) {
            None => free.next(),
            // The name may have gone to another person, so only a new login follows it.
            Some(old) if old.deleted && is_fresh => {
                free.find(|new| !new.deleted && new.name == old.name).or(Some(old))
            }
            Some(old) => Some(old),
        }
    }

    fn set_user(&mut self, id: u64, user: Option<ScimUserRow>) {
        for key in self.users.remove(&id).iter().flat_map(|old| user_keys(old)) {
            self.users_by_key.remove(key, id);
        }
        if let Some(user) = user {
            for key in user_keys(&user) {
                self.users_by_key.insert(key, id);
            }
            self.users.insert(id, Arc::new(user));
        }
    }

    fn set_group(&mut self, id: u64, group: Option<ScimGroupRow>) {
        if let Some(old) = self.groups.remove(&id) {
            self.groups_by_name.remove(old.name.clone(), id);
            for name in policy_names(&old) {
                self.groups_by_policy_name.remove(name, id);
            }
        }
        if let Some(group) = group {
            self.groups_by_name.insert(group.name.clone(), id);
            for name in policy_names(&group) {
                self.groups_by_policy_name.insert(name, id);
            }
            self.groups.insert(id, Arc::new(group));
        }
    }

    fn set_member(&mut self, group: u64, user: u64, is_member: bool) {
        if is_member {
            self.members.insert(group, user);
            self.groups_by_user.insert(user, group);
        } else {
            self.members.remove(group, user);
            self.groups_by_user.remove(user, group);
        }
    }

    fn set_login(&mut self, provider_id: &str, login: Option<ScimLoginRow>) {
        let id = || provider_id.to_owned();
        if let Some(old) = self.logins.remove(provider_id) {
            self.logins_by_user.remove(old.user_id, id());
            self.linked_by_subject.remove(provider_id);
            for key in login_keys(&old) {
                self.logins_by_key.remove(key, id());
            }
        }
        if let Some(login) = login {
            self.logins_by_user.insert(login.user_id, id());
            if login.linked_by_subject {
                self.linked_by_subject.insert(id());
            }
            for key in login_keys(&login) {
                self.logins_by_key.insert(key, id());
            }
            self.logins.insert(id(), Arc::new(login));
        }
    }
}

/// Returns the names of a group in [`crate::User::groups`]. Tokens of Entra ID name a group by the
/// value of its `externalId`.
pub(crate) fn policy_names(group: &ScimGroupRow) -> Vec<String> {
    let names =
        [&group.display_name, &group.external_id].into_iter().filter(|name| !name.is_empty());
    names.map(|name| provider_group(name, &group.provider)).collect()
}

pub(crate) fn has_subject(login: &ScimLoginRow, user: &ScimUserRow) -> bool {
    let mut identity = login.identity.iter();
    identity.any(|known| known.subjects.contains(&user.external_id))
}

fn user_keys(user: &ScimUserRow) -> [ScimKey; 2] {
    [ScimKey::Subject(user.external_id.clone()), ScimKey::Name(user.name.clone())]
}

fn login_keys(login: &ScimLoginRow) -> impl Iterator<Item = ScimKey> {
    login.identity.iter().flat_map(|identity| {
        let subjects = identity.subjects.iter().cloned().map(ScimKey::Subject);
        subjects.chain(identity.names.iter().cloned().map(ScimKey::Name))
    })
}

impl Storage for ScimUserRow {
    fn set(state: &mut State, (provider, id): Self::Key, row: Option<Self>) -> u64 {
        let old = row_bytes::<Self>(state.scim.of(&provider).users.get(&id).map(Arc::as_ref));
        state.scim.edit(&provider, |directory| directory.set_user(id, row));
        old
    }

    fn rows(state: &State) -> impl Iterator<Item = Row> {
        let users = state.scim.iter().flat_map(|(_, directory)| directory.users.values());
        users.map(|user| user.to_row())
    }
}

impl Storage for ScimGroupRow {
    fn set(state: &mut State, (provider, id): Self::Key, row: Option<Self>) -> u64 {
        let old = row_bytes(state.scim.of(&provider).group(id));
        state.scim.edit(&provider, |directory| directory.set_group(id, row));
        old
    }

    fn rows(state: &State) -> impl Iterator<Item = Row> {
        let groups = state.scim.iter().flat_map(|(_, directory)| directory.groups.values());
        groups.map(|group| group.to_row())
    }
}

impl Storage for ScimLoginRow {
    fn set(state: &mut State, (provider, id): Self::Key, row: Option<Self>) -> u64 {
        let old = row_bytes(state.scim.of(&provider).login(&id));
        state.scim.edit(&provider, |directory| directory.set_login(&id, row));
        old
    }

    fn rows(state: &State) -> impl Iterator<Item = Row> {
        let logins = state.scim.iter().flat_map(|(_, directory)| directory.logins.values());
        logins.map(|login| login.to_row())
    }
}

impl Storage for ScimMemberRow {
    fn set(state: &mut State, (provider, (group, user)): Self::Key, row: Option<Self>) -> u64 {
        let member = Self { provider: provider.clone(), group_id: group, user_id: user };
        let old =
            row_bytes(state.scim.of(&provider).members.contains(group, user).then_some(&member));
        state.scim.edit(&provider, |directory| directory.set_member(group, user, row.is_some()));
        old
    }

    fn rows(state: &State) -> impl Iterator<Item = Row> {
        state.scim.iter().flat_map(|(provider, directory)| {
            directory.members.iter().map(move |&(group_id, user_id)| {
                Self { provider: provider.to_owned(), group_id, user_id }.to_row()
            })
        })
    }
}

impl State {
    pub(crate) fn validate_scim_member(&self, member: &ScimMemberRow) -> Result<(), RowError> {
        let directory = self.scim.of(&member.provider);
        directory.group(member.group_id).ok_or(RowError::Missing("group_id"))?;
        directory.user(member.user_id).ok_or(RowError::Missing("user_id"))?;
        Ok(())
    }
}
