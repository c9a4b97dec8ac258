//! Links between users and SCIM users, and the groups, role and suspension that follow from them.

use std::collections::BTreeSet;

use hydrascale_proto::state::v1::{
    Refusal, ScimIdentity, ScimLoginRow, ScimProvider, ScimUserRow, SetUserSuspended, SyncUser,
};

use crate::apply::result::{OpResult, invalid};
use crate::apply::txn::Txn;
use crate::names::MAX_TEXT_BYTES;
use crate::tables::Record;
use crate::users::provider::apply::stored_groups;
use crate::users::scim::{has_subject, policy_names};
use crate::{SuspendedBy, User, UserRole, reason};

impl Txn<'_> {
    /// Stores a user whom the provider has just confirmed; `user` has the groups of the claim.
    pub(crate) fn put_confirmed_user(&mut self, user: User, op: &SyncUser) -> OpResult {
        let provider = check_provider(op.scim_provider.as_ref())?;
        let mut login = new_login(provider, &user, op.scim_identity.as_ref());
        // The first login of an imported user can change the provider ID.
        let stored = self.state.user(user.id).map_or(&user, |stored| stored);
        let directory = self.state.scim.of(&provider.name);
        if let Some(old) = directory.login(&stored.provider_id).cloned() {
            login.user_id = old.user_id;
            if old.provider_id != login.provider_id {
                self.delete_scim_login(&old);
            }
        }
        self.check_shared_subjects(&login)?;
        self.link(provider, &mut login, true)?;
        self.put_with_access(provider, &login, user)
    }

    /// Deletes the login of a destroyed user. A linked one stays: it ties the person to a
    /// deactivation.
    pub(crate) fn delete_unlinked_login(&mut self, provider_id: &str) {
        let directories = self.state.scim.iter();
        let logins = directories.filter_map(|(_, directory)| directory.login(provider_id));
        for login in Vec::from_iter(logins.filter(|login| login.user_id == 0).cloned()) {
            self.delete_scim_login(&login);
        }
    }

    /// Deletes the logins of an account that a user gives up, so that the next account can be linked.
    pub(crate) fn delete_logins(&mut self, provider_id: &str) {
        let directories = self.state.scim.iter();
        let logins = directories.filter_map(|(_, directory)| directory.login(provider_id));
        for login in Vec::from_iter(logins.cloned()) {
            self.delete_scim_login(&login);
        }
    }

    /// Updates the links and the users that a new or changed SCIM user concerns.
    pub(super) fn link_scim_user(
        &mut self,
        provider: &ScimProvider,
        user: &ScimUserRow,
        imported: &[ScimLoginRow],
    ) -> Result<(), Refusal> {
        for login in imported {
            let known = self.state.scim.of(&provider.name).login(&login.provider_id);
            let owner = self.state.user_by_provider_id(&login.provider_id);
            if let (None, Some(owner)) = (known, owner) {
                self.put_scim_login(&new_login(provider, owner, login.identity.as_ref()));
            }
        }
        let candidates = self.state.scim.of(&provider.name).candidates(user);
        let owner = |id: &String| self.state.user_by_provider_id(id).map(|account| account.id);
        let by_age: BTreeSet<_> = candidates.map(|id| (owner(id), id.clone())).collect();
        // Of several users with the same name, the newest is the one who has it now.
        for (_, id) in by_age.into_iter().rev() {
            if let Some(mut login) = self.state.scim.of(&provider.name).login(&id).cloned() {
                self.link(provider, &mut login, false)?;
                self.update_access(provider, &login)?;
            }
        }
        Ok(())
    }

    /// Updates the users that are linked to these SCIM users.
    pub(super) fn update_linked_users(
        &mut self,
        provider: &ScimProvider,
        users: BTreeSet<u64>,
    ) -> Result<(), Refusal> {
        for user in users {
            for login in self.logins_of(provider, user) {
                self.update_access(provider, &login)?;
            }
        }
        Ok(())
    }

    /// Updates the users who claimed an old or a new name of a group. A name that the group has
    /// lost is removed from the claims, which would otherwise count again.
    pub(super) fn update_claims(
        &mut self,
        provider: &ScimProvider,
        old: &[String],
        new: &[String],
    ) -> Result<(), Refusal> {
        self.work.add(self.state.scim.of(&provider.name).logins.len());
        let logins = self.state.scim.of(&provider.name).logins.values();
        let concerned = logins.filter(|login| {
            let mut names = old.iter().chain(new);
            names.any(|name| login.claimed_groups.binary_search(name).is_ok())
        });
        for mut login in Vec::from_iter(concerned.map(|login| (**login).clone())) {
            let stays = |name: &String| new.contains(name) || !old.contains(name);
            login.claimed_groups.retain(stays);
            self.put_scim_login(&login);
            self.update_access(provider, &login)?;
        }
        Ok(())
    }

    /// Stores a login with its link. A link by subject removes the links of others by name.
    fn link(
        &mut self,
        provider: &ScimProvider,
        login: &mut ScimLoginRow,
        is_fresh: bool,
    ) -> Result<(), Refusal> {
        let directory = self.state.scim.of(&provider.name);
        let user = directory.find_link(login, is_fresh).cloned();
        login.user_id = user.as_ref().map_or(0, |user| user.id);
        let proven = user.filter(|user| has_subject(login, user));
        login.linked_by_subject = proven.is_some();
        self.put_scim_login(login);
        let Some(user) = proven else {
            return Ok(());
        };
        for mut other in self.logins_of(provider, user.id) {
            if !has_subject(&other, &user) {
                (other.user_id, other.linked_by_subject) = (0, false);
                self.put_scim_login(&other);
                self.update_access(provider, &other)?;
            }
        }
        Ok(())
    }

    fn logins_of(&self, provider: &ScimProvider, user: u64) -> Vec<ScimLoginRow> {
        let directory = self.state.scim.of(&provider.name);
        let ids = directory.logins_by_user.get(user);
        ids.filter_map(|id| directory.login(id)).cloned().collect()
    }

    fn put_scim_login(&mut self, login: &ScimLoginRow) {
        let (provider, id) = (&login.provider, &login.provider_id);
        if self.state.scim.of(provider).login(id) != Some(login) {
            self.put(login.clone());
        }
    }

    fn delete_scim_login(&mut self, login: &ScimLoginRow) {
        self.delete::<ScimLoginRow>(login.key());
    }

    fn update_access(
        &mut self,
        provider: &ScimProvider,
        login: &ScimLoginRow,
    ) -> Result<(), Refusal> {
        if let Some(user) = self.state.user_by_provider_id(&login.provider_id) {
            self.put_with_access(provider, login, (**user).clone())?;
        }
        Ok(())
    }

    /// Stores a user with the groups, the role and the suspension that its login has now.
    fn put_with_access(
        &mut self,
        provider: &ScimProvider,
        login: &ScimLoginRow,
        mut user: User,
    ) -> OpResult {
        let directory = self.state.scim.of(&provider.name);
        let linked = directory.users.get(&login.user_id);
        let suspended = linked.map_or(provider.required, |linked| !linked.active);
        let mut groups = login.claimed_groups.clone();
        if linked.is_some() && provider.enabled {
            groups.retain(|name| !directory.groups_by_policy_name.contains_key(name.clone()));
            let ids = directory.groups_by_user.get(login.user_id);
            groups.extend(ids.filter_map(|id| directory.group(*id)).flat_map(policy_names));
        }
        if !provider.roles.is_empty() {
            let names = BTreeSet::from_iter(&groups);
            let mut roles = provider.roles.iter();
            let held = roles.find(|role| role.groups.iter().any(|name| names.contains(name)));
            let role = held.and_then(|held| UserRole::try_from(held.role).ok());
            user.role = role.unwrap_or(UserRole::Member);
        }
        self.work.add(groups.len());
        user.groups = stored_groups(&groups);
        let user_id = self.put_changed_user(user);
        self.set_user_suspended(&SetUserSuspended {
            user_id,
            by: SuspendedBy::Scim.into(),
            suspended,
        })
    }
}

fn new_login(
    provider: &ScimProvider,
    user: &User,
    identity: Option<&ScimIdentity>,
) -> ScimLoginRow {
    let mut identity = identity.cloned().unwrap_or_default();
    identity.subjects.retain(|subject| is_key(subject));
    identity.names.retain(|name| is_key(name));
    ScimLoginRow {
        provider: provider.name.clone(),
        provider_id: user.provider_id.clone(),
        identity: Some(identity),
        claimed_groups: user.groups.iter().cloned().collect(),
        ..ScimLoginRow::default()
    }
}

pub(super) fn check_provider(provider: Option<&ScimProvider>) -> Result<&ScimProvider, Refusal> {
    let provider = provider.filter(|provider| is_key(&provider.name));
    provider.ok_or_else(|| invalid(reason::scim_provider_invalid()))
}

pub(super) fn is_key(text: &str) -> bool {
    (1..=MAX_TEXT_BYTES).contains(&text.len()) && !text.contains(char::is_control)
}
