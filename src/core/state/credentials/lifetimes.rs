//! Maximum lifetimes of credentials. They do not depend on the lifetime of the caller's credential.

use std::time::Duration;

use hydrascale_proto::state::v1::{self, Interface};
use serde::Serialize;

use crate::Settings;
use crate::secret::SecretKind;

/// Maximum lifetimes; `None` means no limit. A key must meet the limit of its kind, and that of the
/// interface through which it is created.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub struct MaxLifetimes {
    /// Pre-auth keys (`max_lifetime.auth_key`).
    pub auth_key: Option<Duration>,
    /// API keys (`max_lifetime.api_key`).
    pub api_key: Option<Duration>,
    /// Secrets of OAuth clients, from their creation or rotation (`max_lifetime.client_secret`).
    pub client_secret: Option<Duration>,
    /// Keys that are created through API v2 (`max_lifetime.api_v2`).
    pub api_v2: Option<Duration>,
    /// Keys that are created in the console, or with the key of a sign-in (`max_lifetime.console`).
    pub console: Option<Duration>,
}

impl Default for MaxLifetimes {
    fn default() -> Self {
        Settings::default().max_lifetimes()
    }
}

impl Settings {
    /// Returns the settings under `max_lifetime`.
    pub const fn max_lifetimes(&self) -> MaxLifetimes {
        MaxLifetimes {
            auth_key: self.auth_key_lifetime_max,
            api_key: self.api_key_lifetime_max,
            client_secret: self.client_secret_lifetime_max,
            api_v2: self.api_v2_lifetime_max,
            console: self.console_lifetime_max,
        }
    }
}

/// Maximum lifetime, and the key of the configuration that sets it.
pub type LifetimeLimit = (Duration, &'static str);

impl MaxLifetimes {
    /// Returns the limit for all secrets of a kind.
    pub fn of_kind(&self, kind: SecretKind) -> Option<LifetimeLimit> {
        let (max, key) = match kind {
            SecretKind::PreAuthKey => (self.auth_key, "max_lifetime.auth_key"),
            SecretKind::ApiKey => (self.api_key, "max_lifetime.api_key"),
            SecretKind::OauthClient => (self.client_secret, "max_lifetime.client_secret"),
            // All tokens have one lifetime.
            SecretKind::OauthToken => return None,
        };
        Some((max?, key))
    }

    /// Returns the limit for keys that are created through an interface.
    pub fn of_interface(&self, interface: Interface) -> Option<LifetimeLimit> {
        match interface {
            Interface::V1 => None,
            Interface::V2 => Some((self.api_v2?, "max_lifetime.api_v2")),
            Interface::Console => Some((self.console?, "max_lifetime.console")),
        }
    }

    pub(crate) fn from_proto(stored: Option<v1::MaxLifetimes>) -> Self {
        let max = |ms| (ms != 0).then(|| Duration::from_millis(ms));
        stored.map_or_else(Self::default, |stored| Self {
            auth_key: max(stored.auth_key_ms),
            api_key: max(stored.api_key_ms),
            client_secret: max(stored.client_secret_ms),
            api_v2: max(stored.api_v2_ms),
            console: max(stored.console_ms),
        })
    }

    pub(crate) fn to_proto(self) -> Option<v1::MaxLifetimes> {
        let ms = |max: Option<Duration>| max.map_or(0, crate::tables::convert::millis);
        (self != Self::default()).then(|| v1::MaxLifetimes {
            auth_key_ms: ms(self.auth_key),
            api_key_ms: ms(self.api_key),
            client_secret_ms: ms(self.client_secret),
            api_v2_ms: ms(self.api_v2),
            console_ms: ms(self.console),
        })
    }
}

/// Formats a lifetime in the largest unit that divides it.
pub fn lifetime_text(lifetime: Duration) -> String {
    let seconds = lifetime.as_secs();
    let units = [(86_400, "days"), (3600, "hours"), (60, "minutes")];
    let unit = units.into_iter().find(|(size, _)| seconds > *size && seconds.is_multiple_of(*size));
    let (size, name) = unit.unwrap_or((1, "seconds"));
    format!("{} {name}", seconds / size)
}
