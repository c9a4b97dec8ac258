//! Logins of the command line that have not been exchanged for an API key yet.

mod apply;

use std::time::Duration;

use hydrascale_proto::state::v1::CliLoginRow;
use hydrascale_types::Timestamp;

use crate::State;

/// Lifetime of a login: enough to sign in on another device.
pub const CLI_LOGIN_LIFETIME: Duration = Duration::from_secs(600);

impl State {
    /// Returns the logins of the command line that have not expired. They are polled, and are not
    /// part of a [`crate::Change`].
    pub fn cli_logins(&self, now: Timestamp) -> impl Iterator<Item = &CliLoginRow> {
        let logins = self.cli_logins.values().map(|login| &**login);
        logins.filter(move |login| now.unix_ms() < login.expires_at_ms)
    }

    /// Returns the login with this ID, unless it has expired.
    pub fn cli_login(&self, id: &str, now: Timestamp) -> Option<&CliLoginRow> {
        let login = self.cli_logins.get(id).map(|login| &**login);
        login.filter(|login| now.unix_ms() < login.expires_at_ms)
    }
}
