//! API keys.

use bytes::Bytes;
use hydrascale_proto::state::v1;
use hydrascale_types::{Timestamp, UserId};

use crate::State;
use crate::tables::Codec;
use crate::tables::codec::{array, encode};
use crate::tables::convert::timestamp;
use crate::tables::load_error::RowError;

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
    /// True if an administrator expired the key: no clock makes it valid again.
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

impl Codec for ApiKey {
    type Message = v1::ApiKeyRow;

    fn to_bytes(&self) -> Bytes {
        encode(&v1::ApiKeyRow {
            id: self.id,
            prefix: self.prefix.clone(),
            secret_hash: self.secret_hash.to_vec().into(),
            expires_at_ms: self.expires_at.map(|at| at.unix_ms()),
            expired_on_request: self.expired_on_request,
            created_at_ms: self.created_at.unix_ms(),
            last_used_at_ms: self.last_used_at.map(|at| at.unix_ms()),
            scopes: self.scopes.clone(),
            description: self.description.clone(),
            creator: self.creator.clone(),
            is_session: self.is_session,
            is_link: self.is_link,
            imported_hash: self.imported_hash.clone(),
            owner_id: self.owner_id.map(|id| id.0),
            user_id: self.user_id.map(|id| id.0),
        })
    }

    fn from_message(row: v1::ApiKeyRow) -> Result<Self, RowError> {
        Ok(Self {
            id: row.id,
            prefix: row.prefix,
            secret_hash: array("secret_hash", &row.secret_hash)?,
            expires_at: timestamp(row.expires_at_ms),
            expired_on_request: row.expired_on_request,
            created_at: Timestamp::from_unix_ms(row.created_at_ms),
            last_used_at: timestamp(row.last_used_at_ms),
            scopes: row.scopes,
            description: row.description,
            creator: row.creator,
            is_session: row.is_session,
            is_link: row.is_link,
            imported_hash: row.imported_hash,
            owner_id: row.owner_id.map(UserId),
            user_id: row.user_id.map(UserId),
        })
    }
}

impl State {
    pub(crate) fn index_api_key(&mut self, id: &u64, old: Option<&ApiKey>, new: Option<&ApiKey>) {
        if let Some(old) = old {
            self.index.api_key_by_prefix.remove(&old.prefix);
        }
        if let Some(new) = new {
            self.index.api_key_by_prefix.insert(new.prefix.clone(), *id);
        }
        let user = |key: &ApiKey| key.user_id;
        self.index.api_keys_by_user.move_value(old.and_then(user), new.and_then(user), *id);
    }

    pub(crate) fn validate_api_key(&self, key: &ApiKey) -> Result<(), RowError> {
        if self.index.api_key_by_prefix.contains_key(&key.prefix) {
            return Err(RowError::Conflict("prefix"));
        }
        Ok(())
    }
}
