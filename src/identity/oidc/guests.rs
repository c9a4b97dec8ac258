//! Admission of an account as a member or as a guest. Pure.

use hydrascale_config::{Guests, ProviderConfig};
use hydrascale_proto::state::v1::{GuestSignIn, SyncUser};
use hydrascale_state::{State, User, invitation_hash};
use hydrascale_types::Timestamp;

use super::claims::Claims;
use super::failure::{Failure, Reason};

/// Length of the secret in the link of an invitation, in hex digits.
const SECRET_DIGITS: usize = 32;

pub(super) fn is_invitation_secret(text: &str) -> bool {
    text.len() == SECRET_DIGITS && text.bytes().all(|byte| byte.is_ascii_hexdigit())
}

/// Returns the guest whose link has this secret, if the link still works.
pub(super) fn invited<'a>(
    state: &'a State,
    secret: &str,
    now: Timestamp,
) -> Result<&'a User, Failure> {
    let guest = state.guest_by_invitation(&invitation_hash(secret));
    if let Some(guest) = guest.filter(|guest| state.is_invitation_open(guest, now)) {
        return Ok(guest);
    }
    let sponsor = guest.and_then(|guest| state.sponsor_of(guest.id));
    let person = match sponsor {
        Some(id) if state.has_left(id) => Some("an administrator".to_owned()),
        Some(id) => state.user(id).map(|user| user.login_name()),
        None => guest.and_then(|guest| Some(guest.guest.as_ref()?.inviter.clone())),
    };
    let person = person
        .filter(|name| !name.is_empty())
        .unwrap_or_else(|| "the person who sent it".to_owned());
    Err(Reason::Invitation.because(
        match guest.is_some_and(|guest| guest.invited_until().is_none()) {
            true => {
                format!("this invitation was already accepted; if that was not you, tell {person}")
            }
            false => {
                format!("this invitation has expired or was withdrawn; ask {person} for a new one")
            }
        },
    ))
}

impl Claims {
    /// Checks that the account may log in, and returns the operation that stores it. `invitation` is
    /// the secret of the link through which it has come.
    pub(super) fn admit(
        &self,
        config: &ProviderConfig,
        state: &State,
        invitation: Option<&str>,
    ) -> Result<SyncUser, Failure> {
        let profile = self.sync_user(config);
        let is_guest =
            state.user_by_provider_id(&profile.provider_id).is_some_and(|user| user.is_guest());
        if invitation.is_none() && !is_guest {
            if config.guests != Guests::Never
                && state.invited_guest(&profile.email).is_some()
                && state.user_by_provider_id(&profile.provider_id).is_none()
            {
                return Err(Reason::NotAllowed.because(
                    "this address was invited as a guest: open the link of your invitation first, or ask \
                     an administrator for a new link, or to delete the guest",
                ));
            }
            if config.guests == Guests::Only {
                return Err(Reason::NotAllowed.because("this provider admits only invited guests"));
            }
            return self.check_allowed(config).map(|()| profile);
        }
        if config.guests == Guests::Never {
            return Err(
                Reason::NotAllowed.because("this provider admits no guests (setting `guests`)")
            );
        }
        let hash = invitation.map(invitation_hash).unwrap_or_default();
        let email = self.trusted_email(config).unwrap_or_default();
        if invitation.is_some()
            && !state
                .guest_by_invitation(&hash)
                .is_some_and(|guest| guest.email.eq_ignore_ascii_case(email))
        {
            return Err(Reason::NotAllowed.because(match email.is_empty() {
                true => "the account has no verified email address",
                false => "the invitation is for another email address",
            }));
        }
        Ok(SyncUser {
            provider_id: profile.provider_id,
            display_name: profile.display_name,
            email: email.to_owned(),
            guest: Some(Box::new(GuestSignIn { invitation_hash: hash })),
            ..SyncUser::default()
        })
    }
}
