//! SCIM users and groups.

mod limits;
mod links;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;

use hydrascale_proto::state::v1::{
    DeleteScimGroup, PutScimGroup, PutScimUser, Refusal, RefusalCode, ScimGroupRow, ScimMemberRow,
    ScimProvider, ScimUserRow,
};

use self::links::{check_provider, is_key};
use super::{ScimKey, policy_names};
use crate::apply::result::{OpResult, done, invalid, refuse};
use crate::apply::txn::Txn;
use crate::names::MAX_TEXT_BYTES;
use crate::reason::{self, Reason};
use crate::tables::Record;

/// Size of the attributes of a user. A full profile of Entra ID has about 1 KiB.
const ATTRIBUTES_BYTES_MAX: usize = 8 * 1024;
/// Users of a provider, including deleted ones. All rows are in the memory of every replica.
const USERS_MAX: usize = 100_000;
/// Groups of a provider.
const GROUPS_MAX: usize = 20_000;
/// Members of all groups of a provider.
const MEMBERSHIPS_MAX: usize = 1_000_000;

impl Txn<'_> {
    pub(crate) fn put_scim_user(&mut self, op: &PutScimUser) -> OpResult {
        let provider = check_provider(op.provider.as_ref())?;
        let user = op
            .user
            .as_ref()
            .filter(|user| user.id != 0)
            .ok_or_else(|| invalid(reason::scim_user_without_id()))?;
        let user = self.next_scim_user(provider, user)?;
        if user.deleted {
            let groups = &self.state.scim.of(&provider.name).groups_by_user;
            for group in Vec::from_iter(groups.get(user.id).copied()) {
                self.set_scim_member(provider, group, user.id, false);
            }
        }
        self.put(user.clone());
        self.link_scim_user(provider, &user, &op.imported)?;
        Ok(done(user.id))
    }

    /// Validates a user and returns its next row.
    fn next_scim_user(
        &self,
        provider: &ScimProvider,
        user: &ScimUserRow,
    ) -> Result<ScimUserRow, Refusal> {
        let directory = self.state.scim.of(&provider.name);
        let old = directory.users.get(&user.id);
        if old.map_or(0, |old| old.version) != user.version {
            return Err(refuse(RefusalCode::Precondition, reason::scim_user_outdated()));
        }
        check_names("userName", &user.name, &user.external_id)?;
        let size = user.attributes_json.len();
        check_limit(size, ATTRIBUTES_BYTES_MAX, reason::scim_user_too_long)?;
        let count = directory.users.len() + usize::from(old.is_none());
        check_limit(count, USERS_MAX, reason::too_many_scim_users)?;
        let mut namesakes = directory.users_with(ScimKey::Name(user.name.clone()));
        if namesakes.any(|other| other.id != user.id) {
            return Err(taken("userName", &user.name));
        }
        let now = self.now().unix_ms();
        Ok(ScimUserRow {
            provider: provider.name.clone(),
            version: user.version + 1,
            active: user.active && !user.deleted,
            created_at_ms: old.map_or(now, |old| old.created_at_ms),
            modified_at_ms: now,
            ..user.clone()
        })
    }

    pub(crate) fn put_scim_group(&mut self, op: &PutScimGroup) -> OpResult {
        let provider = check_provider(op.provider.as_ref())?;
        let mut group = self.next_scim_group(provider, op)?;
        let directory = self.state.scim.of(&provider.name);
        let old = directory.group(op.id).cloned();
        let is_member = |user: &u64| directory.members.contains(op.id, *user);
        let mut added: BTreeSet<u64> = op.add.iter().copied().collect();
        let mut removed: BTreeSet<u64> = op.remove.iter().copied().filter(is_member).collect();
        if op.remove_others {
            removed.extend(directory.members(op.id).filter(|user| !added.contains(user)));
        }
        added.retain(|user| !is_member(user) && directory.user(*user).is_some());
        let count = directory.members.len() + added.len() - removed.len();
        check_limit(count, MEMBERSHIPS_MAX, reason::too_many_scim_members)?;
        let is_renamed = old.as_ref() != Some(&group);
        let mut affected = &added | &removed;
        if is_renamed {
            affected.extend(directory.members(op.id));
        } else if affected.is_empty() {
            return Ok(done(op.id));
        }
        self.check_group_change(provider, &(&affected - &removed))?;
        group.modified_at_ms = self.now().unix_ms();
        self.put(group.clone());
        for user in added.union(&removed) {
            self.set_scim_member(provider, op.id, *user, added.contains(user));
        }
        if is_renamed {
            let old = old.as_ref().map(policy_names).unwrap_or_default();
            self.update_claims(provider, &old, &policy_names(&group))?;
        }
        self.update_linked_users(provider, affected)?;
        Ok(done(op.id))
    }

    /// Validates the names of a group and returns its row with them.
    fn next_scim_group(
        &self,
        provider: &ScimProvider,
        op: &PutScimGroup,
    ) -> Result<ScimGroupRow, Refusal> {
        let directory = self.state.scim.of(&provider.name);
        let mut group = match (directory.group(op.id), op.create) {
            (Some(group), false) => group.clone(),
            (Some(_), true) => return Err(taken("id", &format!("{:016x}", op.id))),
            (None, false) => return Err(no_group(op.id)),
            (None, true) => ScimGroupRow {
                provider: provider.name.clone(),
                id: op.id,
                created_at_ms: self.now().unix_ms(),
                ..ScimGroupRow::default()
            },
        };
        if let Some(name) = op.name.clone() {
            (group.display_name, group.name) = (name.text, name.lowercase);
        }
        group.external_id = op.external_id.clone().unwrap_or(group.external_id);
        check_names("displayName", &group.display_name, &group.external_id)?;
        let count = directory.groups.len() + usize::from(op.create);
        check_limit(count, GROUPS_MAX, reason::too_many_scim_groups)?;
        match directory.group_named(&group.name) {
            Some(other) if other.id != op.id => Err(taken("displayName", &group.display_name)),
            _ => Ok(group),
        }
    }

    pub(crate) fn delete_scim_group(&mut self, op: &DeleteScimGroup) -> OpResult {
        let provider = check_provider(op.provider.as_ref())?;
        let directory = self.state.scim.of(&provider.name);
        let group = directory.group(op.id).ok_or_else(|| no_group(op.id))?;
        let key = group.key();
        let names = policy_names(group);
        let members: BTreeSet<u64> = directory.members(op.id).collect();
        for user in &members {
            self.set_scim_member(provider, op.id, *user, false);
        }
        self.delete::<ScimGroupRow>(key);
        self.update_claims(provider, &names, &[])?;
        self.update_linked_users(provider, members)?;
        Ok(done(op.id))
    }

    fn set_scim_member(&mut self, provider: &ScimProvider, group: u64, user: u64, is_member: bool) {
        let row = ScimMemberRow { provider: provider.name.clone(), group_id: group, user_id: user };
        if is_member {
            self.put(row);
        } else {
            self.delete::<ScimMemberRow>(row.key());
        }
    }
}

fn check_names(attribute: &str, name: &str, external_id: &str) -> Result<(), Refusal> {
    let attribute = match (is_key(name), is_key(external_id) || external_id.is_empty()) {
        (true, true) => return Ok(()),
        (true, false) => "externalId",
        (false, _) => attribute,
    };
    Err(invalid(reason::scim_name_invalid(attribute, MAX_TEXT_BYTES)))
}

fn check_limit(count: usize, max: usize, reason: fn(usize) -> Reason) -> Result<(), Refusal> {
    if count > max {
        return Err(invalid(reason(max)));
    }
    Ok(())
}

fn taken(attribute: &str, value: &str) -> Refusal {
    refuse(RefusalCode::AlreadyExists, reason::scim_value_taken(attribute, value))
}

fn no_group(id: u64) -> Refusal {
    refuse(RefusalCode::NotFound, reason::scim_group_not_found(format_args!("{id:016x}")))
}
