//! Pre-auth keys.

use bytes::Bytes;
use hydrascale_proto::state::v1;
use hydrascale_types::{Timestamp, UserId};

use crate::State;
use crate::tables::Codec;
use crate::tables::codec::{array, encode};
use crate::tables::convert::timestamp;
use crate::tables::load_error::RowError;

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
    /// True if an administrator expired the key: no clock makes it valid again.
    pub expired_on_request: bool,
    /// Time at which the key was created.
    pub created_at: Timestamp,
    /// Tags of the nodes that register with the key.
    pub tags: Vec<String>,
    /// Caller that created the key; empty if it is unknown.
    pub creator: String,
}

impl Codec for PreAuthKey {
    type Message = v1::PreAuthKeyRow;

    fn to_bytes(&self) -> Bytes {
        encode(&v1::PreAuthKeyRow {
            id: self.id,
            prefix: self.prefix.clone(),
            secret_hash: self.secret_hash.to_vec().into(),
            user_id: self.user_id.map(|id| id.0),
            reusable: self.reusable,
            ephemeral: self.ephemeral,
            preapproved: self.preapproved,
            requests_no_tags: self.requests_no_tags,
            used: self.used,
            ended_at_ms: self.ended_at.map(|at| at.unix_ms()),
            revoked: self.revoked,
            revoked_at_ms: self.revoked_at.map(|at| at.unix_ms()),
            description: self.description.clone(),
            creator: self.creator.clone(),
            imported_hash: self.imported_hash.clone(),
            encrypted_key: self.encrypted_key.clone().into(),
            expires_at_ms: self.expires_at.map(|at| at.unix_ms()),
            expired_on_request: self.expired_on_request,
            created_at_ms: self.created_at.unix_ms(),
            tags: self.tags.clone(),
        })
    }

    fn from_message(row: v1::PreAuthKeyRow) -> Result<Self, RowError> {
        Ok(Self {
            id: row.id,
            prefix: row.prefix,
            secret_hash: array("secret_hash", &row.secret_hash)?,
            user_id: row.user_id.map(UserId),
            reusable: row.reusable,
            ephemeral: row.ephemeral,
            preapproved: row.preapproved,
            requests_no_tags: row.requests_no_tags,
            used: row.used,
            ended_at: timestamp(row.ended_at_ms),
            revoked: row.revoked,
            revoked_at: timestamp(row.revoked_at_ms),
            description: row.description,
            creator: row.creator,
            imported_hash: row.imported_hash,
            encrypted_key: row.encrypted_key.into(),
            expires_at: timestamp(row.expires_at_ms),
            expired_on_request: row.expired_on_request,
            created_at: Timestamp::from_unix_ms(row.created_at_ms),
            tags: row.tags,
        })
    }
}

impl State {
    pub(crate) fn index_pre_auth_key(
        &mut self,
        id: &u64,
        old: Option<&PreAuthKey>,
        new: Option<&PreAuthKey>,
    ) {
        if let Some(old) = old {
            self.index.pre_auth_key_by_prefix.remove(&old.prefix);
        }
        if let Some(new) = new {
            self.index.pre_auth_key_by_prefix.insert(new.prefix.clone(), *id);
        }
        let user = |key: &PreAuthKey| key.user_id;
        self.index.pre_auth_keys_by_user.move_value(old.and_then(user), new.and_then(user), *id);
    }

    pub(crate) fn validate_pre_auth_key(&self, key: &PreAuthKey) -> Result<(), RowError> {
        if self.index.pre_auth_key_by_prefix.contains_key(&key.prefix) {
            return Err(RowError::Conflict("prefix"));
        }
        key.user_id.map_or(Ok(()), |id| self.require_user(id))
    }
}
