//! API keys.

use hydrascale_types::{Timestamp, UserId};

/// Key for the REST API.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ApiKey {
    /// Unique ID, never reused.
    pub id: u64,
    /// Public part, 12 hex digits unless the key was imported.
    pub prefix: String,
    /// Hash of the secret part, or [`crate::secret::UNVERIFIED`].
    pub secret_hash: [u8; 32],
    /// headscale's hash of an imported key; empty for other keys.
    pub imported_hash: String,
    /// Time at which the key expires; `None` means never.
    pub expires_at: Option<Timestamp>,
    /// True if an administrator ended the key: it is expired at any time.
    pub expired_on_request: bool,
    /// Time at which the key was created.
    pub created_at: Timestamp,
    /// Time of the last recorded request with the key.
    pub last_used_at: Option<Timestamp>,
    /// Scopes that limit the key; empty means all rights except those on secrets.
    pub scopes: Vec<String>,
    /// User of an imported key, who owns the untagged pre-auth keys that it creates in API v2.
    pub owner_id: Option<UserId>,
    /// User whose current role limits the key.
    pub user_id: Option<UserId>,
    /// Purpose of the key; for a session, the address and host that signed in.
    pub description: String,
    /// Caller that created the key; empty if it is unknown.
    pub creator: String,
    /// True if a sign-in issued the key.
    pub is_session: bool,
    /// True if the key is a sign-in link: it works once, to get a session with its rights.
    pub is_link: bool,
}
