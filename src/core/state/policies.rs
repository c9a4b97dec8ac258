//! Versions of the policy.

pub(crate) mod apply;

use bytes::Bytes;
use hydrascale_proto::state::v1;
use hydrascale_types::Timestamp;

use crate::tables::Codec;
use crate::tables::codec::encode;
use crate::tables::load_error::RowError;

/// Version of the policy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PolicyVersion {
    /// Version number, counting from 1; the greatest is in force.
    pub version: u64,
    /// Text as written, including comments.
    pub text: String,
    /// User or program that set the policy.
    pub author: String,
    /// Time at which the version was set.
    pub created_at: Timestamp,
    /// Reason for the change; may be empty.
    pub comment: String,
    /// Version to which this one is a rollback; 0 stands for no policy.
    pub restores: Option<u64>,
}

impl crate::State {
    /// Returns true if the policy in force is a rollback to `version`, directly or through other rollbacks.
    pub fn is_rolled_back_to(&self, version: u64) -> bool {
        let restored_by = |newer: &u64| {
            self.policy_version(*newer)?.restores.filter(|older| (1..*newer).contains(older))
        };
        std::iter::successors(restored_by(&self.current_policy_version()), restored_by)
            .any(|restored| restored == version)
    }
}

impl PolicyVersion {
    /// Returns true if this version is a rollback that takes back `version`.
    pub fn reverts(&self, version: u64) -> bool {
        self.restores.is_some_and(|restored| restored < version && version < self.version)
    }
}

impl Codec for PolicyVersion {
    type Message = v1::PolicyRow;

    fn to_bytes(&self) -> Bytes {
        encode(&v1::PolicyRow {
            version: self.version,
            text: self.text.clone(),
            author: self.author.clone(),
            comment: self.comment.clone(),
            restores: self.restores,
            created_at_ms: self.created_at.unix_ms(),
        })
    }

    fn from_message(row: v1::PolicyRow) -> Result<Self, RowError> {
        Ok(Self {
            version: row.version,
            text: row.text,
            author: row.author,
            comment: row.comment,
            restores: row.restores,
            created_at: Timestamp::from_unix_ms(row.created_at_ms),
        })
    }
}
