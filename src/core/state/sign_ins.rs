//! Sign-ins at identity providers that wait for a confirmation, and refresh tokens.

use std::time::Duration;

use hydrascale_proto::state::v1::{RefreshTokenRow, SignInRow};
use hydrascale_types::{Timestamp, UserId};

use super::State;
use super::deadline::Deadline;

/// Time that a user has at the provider, and again on the confirmation page.
pub const SIGN_IN_LIFE: Duration = Duration::from_secs(15 * 60);
/// Maximum number of sign-ins: one for each pending login and each SSH check.
pub(super) const SIGN_INS_MAX: usize = 2048;

impl State {
    /// Returns the sign-in with this ID, also if it is used.
    pub fn sign_in(&self, id: &str) -> Option<&SignInRow> {
        self.sign_ins.get(id)
    }

    /// Returns all sign-ins, by ID.
    pub fn sign_ins(&self) -> impl Iterator<Item = &SignInRow> {
        self.sign_ins.values()
    }

    /// Returns true if the next sign-in replaces another one.
    pub fn has_max_sign_ins(&self) -> bool {
        self.sign_ins.len() >= SIGN_INS_MAX
    }

    /// Returns the encrypted refresh token of a user.
    pub fn refresh_token(&self, user: UserId) -> Option<&RefreshTokenRow> {
        self.refresh_tokens.get(&user)
    }

    pub(super) fn set_sign_in(&mut self, row: SignInRow) {
        let at = Timestamp::from_unix_ms(row.expires_at_ms);
        self.index.deadlines.set(Deadline::SignIn(row.id.clone()), Some(at));
        self.sign_ins.insert(row.id.clone(), row);
    }

    pub(super) fn remove_sign_in(&mut self, id: &str) {
        self.index.deadlines.set(Deadline::SignIn(id.to_owned()), None);
        self.sign_ins.remove(id);
    }
}
