//! Guests and end dates.

use hydrascale_proto::state::v1;

use super::draw::{Draw, Drawn};
use super::users::{account, email};

/// The last one is often a member.
const GUESTS: [&str; 3] = ["hal", "ida", "gus"];

impl Draw<'_> {
    pub(super) fn invite_guest(&self) -> Drawn<v1::InviteGuest> {
        Ok(v1::InviteGuest {
            email: email(self.one_of(GUESTS)),
            groups: self.texts(40, &["group:build", "group:run"]),
            duration_ms: self.lifetime_ms(),
            invitation_hash: self.bytes(),
        })
    }

    pub(super) fn set_end_date(&self) -> Drawn<v1::SetEndDate> {
        let ending = self.state.users().filter(|user| user.end_date.is_some());
        let user_id = match self.pick(ending).filter(|_| self.chance(70)) {
            Some(user) => user.id.0,
            None => self.user_id()?,
        };
        Ok(v1::SetEndDate { user_id, at_ms: self.maybe(70, || self.expiry_ms()) })
    }

    /// Returns a sign-in with the invitation of a guest, rarely by someone else or a second time.
    pub(super) fn guest_profile(&self) -> Option<v1::SyncUser> {
        let user = self.pick(self.state.guests())?;
        let own = user.email.split('@').next().unwrap_or_default();
        let person = self.maybe(10, || self.one_of(GUESTS)).unwrap_or(own);
        let has_link = user.invited_until().is_some() || self.chance(20);
        let link = user.guest.as_ref().filter(|_| has_link);
        let invitation_hash = link.map(|guest| guest.invitation_hash.clone()).unwrap_or_default();
        let guest = Some(Box::new(v1::GuestSignIn { invitation_hash }));
        Some(v1::SyncUser { guest, ..self.profile(&account(person)) })
    }
}
