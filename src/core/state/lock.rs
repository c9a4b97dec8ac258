//! Tailnet Lock: the keys that clients trust, and the signatures of node keys (`tka` of
//! tailscale/tailscale).
//!
//! Decoding checks only the form. `verify` checks the cryptography and needs no state, because the
//! ID of a key is the public key itself. [`Authority`] decides which keys are trusted. Invariants
//! and design decisions: `lock/DESIGN.md`.

mod apply;
mod authority;
mod cbor;
mod crypto;
mod error;
mod signature;
pub(crate) mod state;
mod update;

#[cfg(any(test, feature = "lock-client"))]
pub mod testing;
#[cfg(test)]
mod tests;

pub use self::authority::Authority;
pub use self::crypto::{UpdateHash, disablement_value};
pub use self::error::LockError;
pub use self::signature::KeySignature;
pub use self::update::Update;

/// Node attribute without which a client neither starts nor joins a lock.
pub const LOCK_ATTRIBUTE: &str = "https://tailscale.com/cap/tailnet-lock";
