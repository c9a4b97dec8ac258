//! Restore of users. What an identity provider has decided is always taken from the newer state,
//! because the provider does not send it again.

use hydrascale_proto::state::v1::{
    AccessRequest, DestroyUser, RefreshTokenRow, ScimGroupRow, ScimLoginRow, ScimMemberRow,
    ScimUserRow,
};
use hydrascale_types::{Timestamp, UserId};

use super::merge::{Merge, Restorable, has_lost, plain_writes};
use crate::apply::old_rules;
use crate::apply::txn::Txn;
use crate::rights::Rights;
use crate::users::access::is_open;
use crate::{State, SuspendedBy, User, UserRole};

impl Restorable for User {
    const OLD_MERGE: Option<fn(Self, Self) -> Self> = Some(old_rules::restore::merged_user);

    fn find(state: &State, id: &UserId) -> Option<Self> {
        state.user(*id).map(|user| Self::clone(user))
    }

    fn find_deleted(state: &State, id: &UserId) -> Option<Self> {
        state.returning_user(*id, Timestamp::default())
    }

    fn merged(older: Option<Self>, newer: Option<Self>, merge: &mut Merge<'_>) -> Option<Self> {
        match (older, newer) {
            (None, Some(new)) => {
                // Without its row, a suspended account could sign up again.
                let is_banned = new.is_suspended() && !new.provider_id.is_empty();
                merge.revoked_if(&new, &[(is_banned, "suspended")]);
                let has_old_node = merge
                    .newer
                    .nodes_by_user(new.id)
                    .any(|node| merge.older.node(node.id).is_some());
                let mut member = Self { role: UserRole::Member, access: Vec::new(), ..new };
                member.close_if_guest();
                (is_banned || has_old_node).then_some(member)
            }
            (older, newer) => {
                let revived = merge.revivals.users.get(&older.as_ref()?.id).cloned();
                let (old, new) = merge.both_or_revived(older, newer, revived)?;
                Some(narrowed(old, new, merge))
            }
        }
    }

    fn restore(mut self, txn: &mut Txn<'_>) -> bool {
        let id = self.id;
        let assigned = txn.state.id().object_ids().start..=txn.state.last_ids().user;
        let is_valid = assigned.contains(&id.0) && !is_taken(&self, &txn.state);
        if !is_valid {
            let Some(current) = Self::find(&txn.state, &id) else { return false };
            self.name = current.name;
            self.provider = current.provider;
            self.provider_id = current.provider_id;
        }
        txn.put_user(self);
        let is_suspended = txn.state.is_suspended(Some(id));
        let nodes = txn.state.nodes_by_user(id).filter(|node| node.owner_suspended != is_suspended);
        let outdated = nodes.map(|node| node.id).collect();
        txn.follow_suspension(outdated);
        is_valid
    }

    fn remove(self, txn: &mut Txn<'_>) -> bool {
        txn.destroy_user(&DestroyUser { user_id: self.id.0 }).is_ok()
    }

    fn title(&self) -> Option<String> {
        Some(self.audit_name())
    }
}

/// Returns a user with the rights that both versions have.
fn narrowed(old: User, mut user: User, merge: &mut Merge<'_>) -> User {
    let is_demoted = !Rights::of_role(user.role).covers(Rights::of_role(old.role));
    let has_lost_access =
        has_lost(&Vec::from_iter(old.temporary_groups()), &Vec::from_iter(user.temporary_groups()));
    let changes = [
        (!user.suspended_by.is_subset(&old.suspended_by), "suspended"),
        (is_demoted, "role reduced"),
        (!old.groups.is_subset(&user.groups), "removed from groups"),
        (has_lost_access, "temporary access ended"),
        (user.ends_before(&old), "end date brought forward"),
        (old.provider_id != user.provider_id, "account replaced"),
    ];
    merge.revoked_if(&old, &changes);
    if !is_demoted {
        user.role = old.role;
    } else if !Rights::of_role(old.role).covers(Rights::of_role(user.role)) {
        user.role = UserRole::Member;
    }
    if old.suspended_by.contains(&SuspendedBy::Admin) {
        user.suspended_by.insert(SuspendedBy::Admin);
    }
    user.access.retain(|request: &AccessRequest| !is_open(request) || old.access.contains(request));
    user.narrow_end_and_invitation(&old);
    if user.provider.is_empty() && old.provider.is_empty() {
        user.name = old.name;
    }
    user
}

/// Returns true if another user has the same local name or the same account.
fn is_taken(user: &User, state: &State) -> bool {
    if user.provider.is_empty() {
        state
            .users_by_name(&user.name)
            .any(|other| other.provider.is_empty() && other.id != user.id)
    } else {
        state.user_by_provider_id(&user.provider_id).is_some_and(|other| other.id != user.id)
    }
}

impl Restorable for RefreshTokenRow {
    fn find(state: &State, id: &UserId) -> Option<Self> {
        state.refresh_tokens.get(id).cloned()
    }

    fn merged(_: Option<Self>, newer: Option<Self>, _: &mut Merge<'_>) -> Option<Self> {
        newer
    }

    plain_writes!();
}

impl Restorable for ScimUserRow {
    fn find(state: &State, (provider, id): &Self::Key) -> Option<Self> {
        state.scim.of(provider).users.get(id).map(|user| Self::clone(user))
    }

    fn merged(older: Option<Self>, newer: Option<Self>, merge: &mut Merge<'_>) -> Option<Self> {
        let is_active = |user: &Self| user.active && !user.deleted;
        if let Some(old) = older.filter(is_active) {
            merge.revoked_if(&old, &[(!newer.as_ref().is_some_and(is_active), "deprovisioned")]);
        }
        newer
    }

    plain_writes!();

    fn title(&self) -> Option<String> {
        Some(format!("SCIM user {}", self.name))
    }
}

impl Restorable for ScimGroupRow {
    fn find(state: &State, (provider, id): &Self::Key) -> Option<Self> {
        state.scim.of(provider).group(*id).cloned()
    }

    fn merged(_: Option<Self>, newer: Option<Self>, _: &mut Merge<'_>) -> Option<Self> {
        newer
    }

    plain_writes!();
}

impl Restorable for ScimMemberRow {
    fn find(state: &State, (provider, (group, user)): &Self::Key) -> Option<Self> {
        let is_member = state.scim.of(provider).members.contains(*group, *user);
        is_member.then(|| Self { provider: provider.clone(), group_id: *group, user_id: *user })
    }

    fn merged(_: Option<Self>, newer: Option<Self>, _: &mut Merge<'_>) -> Option<Self> {
        newer
    }

    plain_writes!();
}

impl Restorable for ScimLoginRow {
    fn find(state: &State, (provider, account): &Self::Key) -> Option<Self> {
        state.scim.of(provider).login(account).cloned()
    }

    fn merged(_: Option<Self>, newer: Option<Self>, _: &mut Merge<'_>) -> Option<Self> {
        newer
    }

    plain_writes!();
}
