//! Versions of the policy.

use hydrascale_types::Timestamp;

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
}
