//! Sign-ins at identity providers that wait for a confirmation, and refresh tokens.

mod apply;

use std::sync::Arc;
use std::time::Duration;

use hydrascale_proto::state::v1::{RefreshTokenRow, SignInRow};
use hydrascale_types::{Timestamp, UserId};

use crate::State;
use crate::deadline::Deadline;
use crate::tables::load_error::RowError;

/// Time that a user has at the provider, and again on the confirmation page.
pub const SIGN_IN_LIFE: Duration = Duration::from_secs(15 * 60);
/// Account under which test sign-ins are stored, so that many of them replace only each other.
pub const TEST_SIGN_IN_ACCOUNT: &str = "test";
/// Maximum number of sign-ins: one for each pending login and each SSH check.
pub(crate) const SIGN_INS_MAX: usize = 2048;

impl State {
    /// Returns the sign-in with this ID, also if it is used.
    pub fn sign_in(&self, id: &str) -> Option<&SignInRow> {
        self.sign_ins.get(id).map(Arc::as_ref)
    }

    /// Returns all sign-ins, by ID.
    pub fn sign_ins(&self) -> impl Iterator<Item = &SignInRow> {
        self.sign_ins.values().map(Arc::as_ref)
    }

    /// Returns true if the next sign-in replaces another one.
    pub fn has_max_sign_ins(&self) -> bool {
        self.sign_ins.len() >= SIGN_INS_MAX
    }

    /// Returns the encrypted refresh token of a user.
    pub fn refresh_token(&self, user: UserId) -> Option<&RefreshTokenRow> {
        self.refresh_tokens.get(&user)
    }

    pub(crate) fn index_sign_in(
        &mut self,
        id: &str,
        _old: Option<&SignInRow>,
        new: Option<&SignInRow>,
    ) {
        let at = new.map(|row| Timestamp::from_unix_ms(row.expires_at_ms));
        self.index.deadlines.set(Deadline::SignIn(id.to_owned()), at);
    }

    pub(crate) fn validate_refresh_token(&self, token: &RefreshTokenRow) -> Result<(), RowError> {
        self.require_user(UserId(token.user_id))
    }
}
