//! Versions of the policy.

pub(crate) mod apply;

use std::sync::Arc;

use bytes::Bytes;
use hydrascale_proto::state::v1;
use hydrascale_types::Timestamp;

use crate::tables::Codec;
use crate::tables::codec::encode;
use crate::tables::load_error::RowError;

/// Version of the policy.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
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
    /// True if e-mail addresses match in any ASCII case. A policy from version 0.1.0 needs the
    /// exact spelling, so that an upgrade gives no user more access.
    pub ignores_email_case: bool,
}

impl crate::State {
    /// Returns true unless the policy in force matches e-mail addresses only in their exact spelling.
    pub fn ignores_email_case(&self) -> bool {
        self.policy().is_none_or(|policy| policy.ignores_email_case)
    }

    /// Returns a copy in which to validate the next policy: it matches e-mail addresses as a policy
    /// will that is set now, or as a rollback to the version `restores`.
    #[must_use]
    pub fn for_next_policy(&self, restores: Option<u64>) -> Self {
        let ignores_email_case = !self.restores_exact_emails(restores);
        let mut copy = self.clone();
        if ignores_email_case != self.ignores_email_case() {
            let current = self.policy().map(Arc::as_ref).cloned().unwrap_or_default();
            let policy = PolicyVersion { ignores_email_case, ..current };
            copy.policies.insert(policy.version, Arc::new(policy));
        }
        copy
    }

    /// Returns true for a rollback to a version that needs the exact spelling of e-mail addresses.
    fn restores_exact_emails(&self, restores: Option<u64>) -> bool {
        let restored = restores.and_then(|version| self.policy_version(version));
        restored.is_some_and(|policy| !policy.ignores_email_case)
    }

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
            ignores_email_case: self.ignores_email_case,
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
            ignores_email_case: row.ignores_email_case,
            created_at: Timestamp::from_unix_ms(row.created_at_ms),
        })
    }
}
