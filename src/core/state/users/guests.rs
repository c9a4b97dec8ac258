//! Guests: invited users with an end date, whom only the rules with their names or groups cover.
//!
//! An invitation creates the user, without an account. The first sign-in through its link adds one.

#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use hydrascale_proto::state::v1::{Guest, InviteGuest, Refusal, RefusalCode, SyncUser};
use hydrascale_types::{Timestamp, UserId, format_duration};

use super::provider::apply::{check_account, is_email};
use crate::apply::result::{OpResult, done, invalid, refuse};
use crate::apply::txn::Txn;
use crate::{Entity, State, SuspendedBy, User, UserKey, UserRole, names, reason, storable_text};

/// Time for which the link of an invitation works, unless the access ends earlier.
const INVITATION_LIFE: Duration = Duration::from_hours(7 * 24);
/// Longest access, so that someone looks at each guest once a year.
const STAY_MAX: Duration = Duration::from_hours(366 * 24);
/// Maximum number of groups of a guest. They are stored in the user's row.
const GROUPS_MAX: usize = 32;

/// Returns the stored form of the secret in an invitation's link.
pub fn invitation_hash(secret: &str) -> Bytes {
    Bytes::copy_from_slice(blake3::hash(secret.as_bytes()).as_bytes())
}

pub(super) fn check_stay(stay: Duration) -> Result<(), Refusal> {
    match (Duration::from_secs(1)..=STAY_MAX).contains(&stay) {
        true => Ok(()),
        false => Err(invalid(reason::access_duration_invalid(format_duration(STAY_MAX)))),
    }
}

impl User {
    /// Returns true for a guest.
    pub const fn is_guest(&self) -> bool {
        self.guest.is_some()
    }

    /// Returns the groups of the policy that the invitation has given to a guest.
    pub fn guest_groups(&self) -> &[String] {
        self.guest.as_ref().map_or(&[], |guest| &guest.groups)
    }

    /// Returns the time until which a guest without an account can accept the invitation.
    pub fn invited_until(&self) -> Option<Timestamp> {
        let guest = self.guest.as_ref().filter(|_| self.provider_id.is_empty())?;
        Some(Timestamp::from_unix_ms(guest.invitation_until_ms))
    }

    /// Returns true if the invitation is unused, and has not expired or been revoked.
    pub fn can_accept_invitation(&self, now: Timestamp) -> bool {
        self.invited_until().is_some_and(|until| now < until) && !self.is_suspended()
    }

    pub(crate) fn refuse_if_guest(&self) -> Result<(), Refusal> {
        match self.is_guest() {
            true => Err(refuse(RefusalCode::Precondition, reason::user_is_guest(self.id))),
            false => Ok(()),
        }
    }

    /// Removes what a guest cannot have, whichever command or provider has sent it. A suspension
    /// revokes the invitation for good.
    pub(crate) fn confine_if_guest(&mut self) {
        let is_suspended = self.is_suspended();
        if let Some(guest) = &mut self.guest {
            self.role = UserRole::Member;
            self.groups.clear();
            if is_suspended {
                guest.invitation_until_ms = 0;
            }
        }
    }

    /// Leaves a guest without access until the next invitation.
    pub(crate) fn close_if_guest(&mut self) {
        if self.is_guest() {
            self.suspended_by.insert(SuspendedBy::EndDate);
            self.confine_if_guest();
        }
    }

    /// Keeps the earlier end date of two versions, and the groups and the invitation that both have.
    pub(crate) fn narrow_end_and_invitation(&mut self, old: &Self) {
        if old.ends_before(self) {
            self.end_date = old.end_date;
        }
        if old.has_ended() {
            self.suspended_by.insert(SuspendedBy::EndDate);
        }
        if let Some((guest, old)) = self.guest.as_mut().zip(old.guest.as_ref()) {
            guest.groups.retain(|group| old.groups.contains(group));
            if guest.invitation_hash != old.invitation_hash {
                guest.invitation_until_ms = 0;
            }
        }
    }
}

impl State {
    /// Returns all guests, in ID order.
    pub fn guests(&self) -> impl Iterator<Item = &User> {
        self.users.find(UserKey::Guest).map(AsRef::as_ref)
    }

    /// Returns the guest whose newest invitation has this hash, also if it is used or has expired.
    pub fn guest_by_invitation(&self, hash: &[u8]) -> Option<&User> {
        self.guests()
            .find(|user| user.guest.as_ref().is_some_and(|guest| guest.invitation_hash == hash))
    }

    /// Returns true if the link of a guest works. Like a key, it stops while its sponsor has no access.
    pub fn is_invitation_open(&self, guest: &User, now: Timestamp) -> bool {
        guest.can_accept_invitation(now)
            && !self.sponsor_of(guest.id).is_some_and(|id| self.has_left(id))
    }

    /// Returns the guest with this address who has no account yet.
    pub fn invited_guest(&self, email: &str) -> Option<&User> {
        self.users.with_email(email).map(AsRef::as_ref).find(|user| user.invited_until().is_some())
    }

    /// Returns the person who is responsible for a guest: the inviter, or a successor.
    pub fn sponsor_of(&self, guest: UserId) -> Option<UserId> {
        self.person_of(&Entity::Guest(guest))
    }
}

impl Txn<'_> {
    pub(crate) fn invite_guest(&mut self, op: &InviteGuest) -> OpResult {
        let stay = Duration::from_millis(op.duration_ms);
        check_stay(stay)?;
        let groups = BTreeSet::from_iter(&op.groups);
        let is_group =
            |name: &&String| name.starts_with("group:") && names::check_text(name).is_ok();
        let is_hash = op.invitation_hash.len() == blake3::OUT_LEN;
        if !is_email(&op.email)
            || !is_hash
            || groups.len() > GROUPS_MAX
            || !groups.iter().all(is_group)
        {
            return Err(invalid(reason::invitation_invalid(GROUPS_MAX)));
        }
        let mut user = self.user_to_invite(&op.email)?;
        let now = self.now();
        let inviter = self.authority().user().and_then(|id| self.state.user(id));
        user.guest = Some(Guest {
            groups: groups.into_iter().cloned().collect(),
            invitation_hash: op.invitation_hash.to_vec().into(),
            invitation_until_ms: now.saturating_add(stay.min(INVITATION_LIFE)).unix_ms(),
            inviter: inviter.map(|person| storable_text(&person.login_name())).unwrap_or_default(),
        });
        user.set_end(Some(now.saturating_add(stay)), now);
        if user.is_suspended() && !user.is_signed_out() {
            return Err(refuse(RefusalCode::Precondition, reason::guest_suspended(user.id)));
        }
        let id = self.put_user_with_nodes(user);
        self.record_creation(&Entity::Guest(UserId(id)), None);
        Ok(done(id))
    }

    /// Returns the guest with an address, or a new user. The caller gives the rules that name it.
    fn user_to_invite(&mut self, email: &str) -> Result<User, Refusal> {
        self.work.add(self.state.users.rows.len());
        let has_address = |user: &&User| {
            [&user.email, &user.name, &user.claimed_email]
                .iter()
                .any(|own| own.eq_ignore_ascii_case(email))
        };
        let known = self
            .state
            .users()
            .map(AsRef::as_ref)
            .filter(has_address)
            .min_by_key(|user| !user.is_guest());
        let user = match known.cloned() {
            Some(user) if user.is_guest() => user,
            Some(user) => {
                return Err(refuse(RefusalCode::AlreadyExists, reason::guest_is_member(user.id)));
            }
            None => User {
                id: self.with_tailnet(|tailnet| {
                    tailnet.last_user_id += 1;
                    UserId(tailnet.last_user_id)
                })?,
                name: email.to_owned(),
                email: email.to_owned(),
                created_at: self.now(),
                ..User::default()
            },
        };
        self.give_user_name(&user.email, &user)?;
        Ok(user)
    }

    /// Stores the sign-in of a guest. The provider decides only the display name.
    pub(super) fn sync_guest(&mut self, op: &SyncUser) -> OpResult {
        let refused = || refuse(RefusalCode::Precondition, reason::invitation_not_valid());
        let hash =
            op.guest.as_ref().map(|guest| &guest.invitation_hash).filter(|hash| !hash.is_empty());
        let user = match (hash, self.state.user_by_provider_id(&op.provider_id)) {
            (None, Some(user)) if user.is_guest() => User::clone(user),
            (None, _) => return Err(refused()),
            (Some(_), Some(_)) => {
                return Err(refuse(RefusalCode::AlreadyExists, reason::invitation_account_taken()));
            }
            (Some(hash), None) => {
                self.work.add(self.state.users.rows.len());
                let invited = self.state.guest_by_invitation(hash).filter(|user| {
                    self.state.is_invitation_open(user, self.now())
                        && user.email.eq_ignore_ascii_case(&op.email)
                });
                let user = invited.ok_or_else(refused)?;
                check_account(&self.state, &op.provider_id, Some(user))?;
                User {
                    provider: "oidc".to_owned(),
                    provider_id: op.provider_id.clone(),
                    ..user.clone()
                }
            }
        };
        let display_name = names::stored_hostname(&op.display_name);
        Ok(done(self.put_changed_user(User { display_name, ..user })))
    }

    /// Revokes the access of a guest together with the credential or the person that gave it.
    pub(crate) fn end_guest_access(&mut self, id: UserId) -> OpResult {
        let mut user = self.existing_user(id)?;
        user.set_end(Some(self.now()), self.now());
        Ok(done(self.put_user_with_nodes(user)))
    }
}
