//! Secrets in the replicated state: their encryption, and the verification of imported hashes.

pub mod encryption;
pub(crate) mod hash_queue;
pub mod imported_hash;
pub(crate) mod imported_secrets;
pub(crate) mod key_uses;
pub mod new_keys;
pub(crate) mod noise_key;
pub(crate) mod sealing;
