//! Errors of updates and signatures.

/// Reason why an update or a signature is not accepted. The texts become stored refusals, so they
/// never change (`state/apply/result.rs`).
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LockError {
    /// The bytes are not what a client would write.
    #[error("not a supported message of Tailnet Lock in canonical CBOR")]
    Malformed,
    /// The update breaks this rule.
    #[error("invalid update: {0}")]
    Invalid(&'static str),
    /// The signature was not made by the key that it names.
    #[error("a signature does not match its key")]
    Forged,
    /// The signature was made by a key that the lock does not trust.
    #[error("the signing key is not trusted: sign on a node that `tailscale lock status` lists")]
    Untrusted,
    /// The update does not follow the update that it must follow.
    #[error("the trusted keys were changed in the meantime: try again")]
    Outdated,
    /// Clients would prefer the existing update with the same parent.
    #[error(
        "the update has too few votes to replace earlier ones: add signatures with \
         `tailscale lock revoke-keys --cosign`, or use `tailscale lock remove`"
    )]
    Outvoted,
    /// The chain has reached one of its limits.
    #[error("the lock has too many updates: run `tailscale lock disable`, then `init` again")]
    Full,
}
