//! Hashes, signature checks and key derivation, with the parameters of clients.

use std::fmt;

use argon2::{Algorithm, Argon2, Params, Version};
use blake2::{Blake2s256, Digest};
use data_encoding::BASE32_NOPAD;
use ed25519_zebra::{Signature, VerificationKey};
use hydrascale_types::LockKey;

use super::error::LockError;

/// Hash of an update with its signatures (`tka.AUMHash`).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct UpdateHash(pub [u8; 32]);

impl UpdateHash {
    /// Parses the text form: base32 without padding.
    pub fn parse(text: &str) -> Option<Self> {
        let bytes = BASE32_NOPAD.decode(text.as_bytes()).ok()?;
        bytes.try_into().ok().map(Self)
    }
}

impl fmt::Display for UpdateHash {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&BASE32_NOPAD.encode(&self.0))
    }
}

pub(super) fn digest(bytes: &[u8]) -> [u8; 32] {
    Blake2s256::digest(bytes).into()
}

pub(super) fn verify(
    key: LockKey,
    digest: &[u8; 32],
    signature: &[u8; 64],
) -> Result<(), LockError> {
    VerificationKey::try_from(*key.as_bytes())
        .and_then(|key| key.verify(&Signature::from_bytes(signature), digest))
        .map_err(|_| LockError::Forged)
}

/// Derives the public value of a disablement secret; `None` if the secret is too long for Argon2.
/// This takes 16 MiB and tens of milliseconds.
pub fn disablement_value(secret: &[u8]) -> Option<[u8; 32]> {
    const SALT: &[u8] = b"tailscale network-lock disablement salt";
    let memory_kib = 16 * 1024;
    let passes = 4;
    let lanes = 4;
    let params = Params::new(memory_kib, passes, lanes, None).ok()?;
    let mut value = [0; 32];
    let argon2 = Argon2::new(Algorithm::Argon2i, Version::V0x13, params);
    argon2.hash_password_into(secret, SALT, &mut value).ok()?;
    Some(value)
}
