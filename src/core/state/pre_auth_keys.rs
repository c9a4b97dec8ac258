//! Pre-auth keys.

use hydrascale_types::{Timestamp, UserId};

/// Key with which nodes register without interaction of a user.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PreAuthKey {
    /// Unique ID, never reused.
    pub id: u64,
    /// Public part, 12 hex digits unless the key was imported.
    pub prefix: String,
    /// Hash of the secret part, or [`crate::secret::UNVERIFIED`].
    pub secret_hash: [u8; 32],
    /// headscale's hash of an imported key; empty for other keys.
    pub imported_hash: String,
    /// Owner of the nodes that register with the key. For a tagged key, the user who created it, if
    /// any.
    pub user_id: Option<UserId>,
    /// True if more than one node can register with the key.
    pub reusable: bool,
    /// True if nodes that register with the key are ephemeral.
    pub ephemeral: bool,
    /// True if nodes that register with the key need no device approval.
    pub preapproved: bool,
    /// True if its nodes cannot request the tags that its user owns, because its creator may not
    /// give them.
    pub requests_no_tags: bool,
    /// True if a node registered with the key; always false for reusable keys.
    pub used: bool,
    /// Time of that registration, or of the import of a key that was already used or expired.
    pub ended_at: Option<Timestamp>,
    /// True if an administrator revoked the key.
    pub revoked: bool,
    /// Time of the revocation; `None` if it is not known.
    pub revoked_at: Option<Timestamp>,
    /// Text for administrators; may be empty.
    pub description: String,
    /// Encrypted text of a key that headscale stored as plaintext, for the export; otherwise empty.
    pub encrypted_key: Vec<u8>,
    /// Time at which the key expires; `None` means at once, as in headscale's API.
    pub expires_at: Option<Timestamp>,
    /// True if an administrator ended the key: it is expired at any time.
    pub expired_on_request: bool,
    /// Time at which the key was created.
    pub created_at: Timestamp,
    /// Tags of the nodes that register with the key.
    pub tags: Vec<String>,
    /// Caller that created the key; empty if it is unknown.
    pub creator: String,
}
