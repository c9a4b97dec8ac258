//! Links of users to other accounts: after a change of the identity provider, or for a user that was
//! created before its first login.

use hydrascale_proto::state::v1::{
    DeleteNode, DestroyUser, LinkUsers, MoveNode, RefreshTokenRow, Refusal, RefusalCode,
    SetUserSuspended, UserLink,
};
use hydrascale_types::{NodeId, UserId};

use super::provider::apply::check_account;
use crate::apply::result::{OpResult, done, invalid, refuse};
use crate::apply::txn::Txn;
use crate::apply::work::ITEM_STEPS;
use crate::rights::Rights;
use crate::{
    Approval, Authority, Entity, Leftover, State, SuspendedBy, User, UserRole, names, reason,
};

/// Maximum number of links in a command: each can move nodes, with rows of some KiB.
pub const LINKS_MAX: usize = 250;

impl User {
    /// Returns the account or the awaited issuer of the user's [`Entity::Link`], if there is one.
    pub(crate) fn revocable_link(&self) -> Option<&str> {
        let target =
            if self.has_unverified_link { &self.provider_id } else { &self.awaited_issuer };
        Some(target.as_str()).filter(|target| !target.is_empty())
    }

    /// Returns the user's e-mail address, even if another user holds it in the policy.
    pub fn address(&self) -> Option<&str> {
        [self.email.as_str(), self.claimed_email.as_str()].into_iter().find(|text| !text.is_empty())
    }

    /// Returns true if both users have the same e-mail address, verified or not.
    pub fn has_address_of(&self, other: &Self) -> bool {
        self.address()
            .zip(other.address())
            .is_some_and(|(own, theirs)| own.eq_ignore_ascii_case(theirs))
    }
}

impl State {
    /// Returns the user who has the e-mail address that the provider has sent for `user`, or the local
    /// user who has the name. The two are probably one person.
    pub fn namesake(&self, user: &User) -> Option<&User> {
        if user.claimed_email.is_empty() && user.claimed_name.is_empty() {
            return None;
        }
        let has = |other: &User, text: &str| {
            let mut names = [&other.name, &other.email].into_iter();
            !text.is_empty() && names.any(|name| name.eq_ignore_ascii_case(text))
        };
        let found = self.users().find(|other| {
            has(other, &user.claimed_email)
                || other.provider.is_empty() && has(other, &user.claimed_name)
        });
        found.map(AsRef::as_ref)
    }

    /// Returns the [`Self::namesake`] if the account's address shows that it is the same person.
    /// A name alone does not, because people can often choose theirs at the provider.
    pub fn verified_namesake(&self, user: &User) -> Option<&User> {
        let other = self.namesake(user)?;
        let address = user.address()?;
        let (mailbox, _) = address.split_once('@')?;
        let has_name = [address, mailbox].iter().any(|name| other.name.eq_ignore_ascii_case(name));
        let is_same = other.has_address_of(user) || other.address().is_none() && has_name;
        (is_same && other.issuer() != user.issuer() && !other.is_suspended()).then_some(other)
    }

    /// Returns the only user who waits for the issuer of an account, and has its e-mail address.
    pub(crate) fn user_awaiting(&self, provider_id: &str, email: &str) -> Option<&User> {
        let (issuer, _) = provider_id.rsplit_once('/').filter(|_| !email.is_empty())?;
        let waiting = self.users().filter(|user| !user.awaited_issuer.is_empty());
        let mut found = waiting
            .filter(|user| user.awaited_issuer == issuer && user.email.eq_ignore_ascii_case(email));
        let first = found.next().filter(|_| found.next().is_none());
        first.map(AsRef::as_ref)
    }

    /// Checks that a link can be made.
    ///
    /// # Errors
    /// The account is invalid or barred, or its present user cannot be deleted without a decision.
    pub fn check_link(&self, user: &User, link: &UserLink) -> Result<(), Refusal> {
        let unable = |reason| Err(refuse(RefusalCode::Precondition, reason));
        user.refuse_if_guest()?;
        if link.provider_id.is_empty() {
            names::check_text(&link.issuer)?;
            return match !link.issuer.is_empty() && user.email.is_empty() {
                true => unable(reason::link_without_email()),
                false => Ok(()),
            };
        }
        check_account(self, &link.provider_id, Some(user))?;
        let holder = self.user_by_provider_id(&link.provider_id);
        let Some(holder) = holder.filter(|holder| holder.id != user.id) else {
            return Ok(());
        };
        holder.refuse_if_guest()?;
        if !holder.is_confirmed() {
            return unable(reason::link_target_suspended(holder.id));
        }
        // Off-boarding would no longer find these.
        let is_lost = |leftover: &&Leftover| {
            !leftover.is_personal && !matches!(leftover.entity, Entity::Link(_))
        };
        match self.leftovers(holder.id).iter().find(is_lost) {
            Some(leftover) => unable(reason::link_target_has_created(holder.id, &leftover.entity)),
            None => Ok(()),
        }
    }
}

impl Txn<'_> {
    pub(crate) fn link_users(&mut self, op: &LinkUsers) -> OpResult {
        if op.links.len() > LINKS_MAX {
            return Err(invalid(reason::too_many_links(LINKS_MAX)));
        }
        op.links.iter().try_for_each(|link| self.link_user(link))?;
        Ok(done(op.links.len() as u64))
    }

    fn link_user(&mut self, link: &UserLink) -> Result<(), Refusal> {
        let user = self.existing_user(UserId(link.user_id))?;
        if self.state.user_by_provider_id(&link.provider_id).is_some() {
            self.work.add(self.state.creators.rows.len());
        }
        self.state.check_link(&user, link)?;
        // A login at the next provider would lift a suspension by the former one.
        let has_target = !link.provider_id.is_empty() || !link.issuer.is_empty();
        if has_target && user.is_suspended() && !user.is_signed_out() {
            self.suspend_as_admin(user.id)?;
        }
        self.share_role(link)?;
        let mut user = self.existing_user(user.id)?;
        if link.provider_id.is_empty() {
            user.awaited_issuer.clone_from(&link.issuer);
        } else if link.provider_id != user.provider_id {
            user = self.with_account(&user, &link.provider_id)?;
            let holder = self.state.user_by_provider_id(&link.provider_id).cloned();
            let is_verified = holder.as_ref().is_some_and(|holder| holder.has_address_of(&user));
            user.has_unverified_link |= !is_verified;
            if let Some(holder) = holder {
                self.absorb(&mut user, &holder)?;
            }
        }
        let is_revocable = has_target && user.revocable_link().is_some();
        self.put_changed_user(user);
        if is_revocable {
            self.record_creation(&Entity::Link(UserId(link.user_id)), None);
        }
        Ok(())
    }

    /// Cancels a link that waits. After an unverified one, the wrong person may have signed in, so the
    /// user is suspended until an administrator has looked at it.
    pub(crate) fn revoke_link(&mut self, id: UserId) -> OpResult {
        if self.existing_user(id)?.has_unverified_link {
            self.suspend_as_admin(id)?;
        }
        let user = self.existing_user(id)?;
        self.put_user(User { awaited_issuer: String::new(), has_unverified_link: false, ..user });
        Ok(done(id.0))
    }

    pub(super) fn suspend_as_admin(&mut self, id: UserId) -> OpResult {
        let by = SuspendedBy::Admin.into();
        self.set_user_suspended(&SetUserSuspended { user_id: id.0, by, suspended: true })
    }

    /// Gives two users that a link merges the higher of their roles. Their nodes are thus checked
    /// before they move, while it is still known which of them each user has added.
    fn share_role(&mut self, link: &UserLink) -> Result<(), Refusal> {
        let found = self.state.user_by_provider_id(&link.provider_id).cloned();
        if !link.provider_id.is_empty()
            && let Some(holder) = found.filter(|holder| holder.id.0 != link.user_id)
        {
            let user = self.existing_user(UserId(link.user_id))?;
            let is_higher = Rights::of_role(holder.role).covers(Rights::of_role(user.role));
            let role = if is_higher { holder.role } else { user.role };
            for merged in [user, User::clone(&holder)] {
                self.put_user(User { role, is_linked: true, ..merged });
            }
        }
        Ok(())
    }

    /// Makes nodes of linked users wait for approval if those who added them could not do so now. Call
    /// this when the user's role rises, often only at the next login, and when a node returns to its user.
    pub(crate) fn hold_nodes_beyond_creators(&mut self, nodes: &[NodeId]) {
        let mut approvals = Vec::new();
        for node in nodes.iter().filter_map(|id| self.state.node(*id)) {
            let owner = node.user_id.and_then(|id| self.state.user(id));
            let Some(user) = owner.filter(|user| user.is_linked && user.role != UserRole::Member)
            else {
                continue;
            };
            self.work.add(self.state.givers_of(node.id).len() * ITEM_STEPS);
            if !Authority::givers_cover(&self.state, node, user.role) {
                approvals.push(Entity::Approval(node.id, Approval::Device));
            }
        }
        self.revoke_approvals(&approvals);
    }

    /// Revokes approvals by a rule, which is not a decision of the caller.
    pub(super) fn revoke_approvals(&mut self, approvals: &[Entity]) {
        let caller = self.caller.take();
        // It fails only if the work limit is reached, which refuses the whole command.
        let _ = self.revoke_entities(approvals);
        self.caller = caller;
    }

    /// Returns a user with another account, and deletes what belongs to the former one.
    pub(crate) fn with_account(&mut self, user: &User, provider_id: &str) -> Result<User, Refusal> {
        if !user.provider_id.is_empty() {
            self.check_room_for_account(&user.provider_id)?;
            self.cancel_sign_ins(user);
        }
        self.delete_refresh_token(user.id);
        self.delete_logins(&user.provider_id);
        // Whoever has one of these would get the role and the groups of the new account.
        for key in self.state.keys_acting_as(user.id, self.now()) {
            self.revoke_entity(&key)?;
        }
        let mut linked = User {
            provider: "oidc".to_owned(),
            provider_id: provider_id.to_owned(),
            imported: false,
            awaited_issuer: String::new(),
            is_linked: true,
            ..user.clone()
        };
        linked.remember(user);
        self.cancel_cli_logins(user.id);
        self.reserve_former_account(user, provider_id);
        // The new account may be that of the approver.
        linked.revoke_access(self.now(), |_| true);
        Ok(linked)
    }

    /// Deletes the user that a login has created for the account, and gives its nodes and the links
    /// that it has made to `user`.
    fn absorb(&mut self, user: &mut User, holder: &User) -> Result<(), Refusal> {
        for node in Vec::from_iter(self.state.nodes_by_user(holder.id).cloned()) {
            // The client now uses the keys of the later login.
            let former = self.state.node_by_machine_and_user(node.machine_key, Some(user.id));
            if let Some(node_id) = former.map(|former| former.id.0) {
                self.delete_node(&DeleteNode { node_id })?;
            }
            let node_id = node.id.0;
            let user_id = user.id.0;
            self.move_node(&MoveNode { node_id, user_id })?;
        }
        if let Some(row) = self.state.refresh_token(holder.id).cloned() {
            let user_id = user.id.0;
            self.put(RefreshTokenRow { user_id, ..row });
        }
        for leftover in self.state.leftovers(holder.id) {
            if matches!(leftover.entity, Entity::Link(_)) {
                self.edit_creation(&leftover.entity, |row| row.person_id = Some(user.id.0));
            }
        }
        user.groups.clone_from(&holder.groups);
        if user.email.is_empty() {
            user.email.clone_from(&holder.email);
        }
        user.remember(holder);
        // Without its account, the deletion leaves the account's SCIM login.
        self.put_user_row(User { provider_id: String::new(), ..holder.clone() });
        let user_id = holder.id.0;
        self.destroy_user(&DestroyUser { user_id }).map(drop)
    }
}

#[cfg(test)]
mod tests;
