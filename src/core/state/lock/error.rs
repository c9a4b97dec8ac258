//! Errors of updates and signatures.

use crate::reason::{self, Reason};

/// Reason why an update or a signature is not accepted.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{}", self.reason())]
pub enum LockError {
    /// The bytes are not what a client would write.
    Malformed,
    /// The update breaks this rule.
    Invalid(Reason),
    /// The signature was not made by the key that it names.
    Forged,
    /// The signature was made by a key that the lock does not trust.
    Untrusted,
    /// The update does not follow the update that it must follow.
    Outdated,
    /// Clients would prefer the existing update with the same parent.
    Outvoted,
    /// The chain has reached one of its limits.
    Full,
}

impl LockError {
    /// Returns the reason that a refused command stores.
    pub(crate) fn reason(&self) -> Reason {
        match self {
            Self::Malformed => reason::lock_message_malformed(),
            Self::Invalid(rule) => rule.clone(),
            Self::Forged => reason::lock_signature_forged(),
            Self::Untrusted => reason::lock_key_untrusted(),
            Self::Outdated => reason::lock_update_outdated(),
            Self::Outvoted => reason::lock_update_outvoted(),
            Self::Full => reason::lock_full(),
        }
    }
}
