//! Encryption of secrets in the replicated state.
//!
//! The key is derived from the cluster's Noise key, so a sealing key that protects the Noise key
//! protects these secrets too. Stored form: `nonce | AES-256-GCM(secret)`.

use aws_lc_rs::aead::{AES_256_GCM, Aad, NONCE_LEN, Nonce, RandomizedNonceKey};
use hydrascale_types::MachinePrivateKey;
use zeroize::Zeroizing;

/// Error of a secret that is damaged, or has another key or label.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("cannot encrypt or decrypt a stored secret with the cluster's Noise key")]
pub struct EncryptionError;

/// Encrypts a secret. `label` names its kind and its row, so that it is useless in another place.
///
/// # Errors
/// The system has no randomness.
pub fn encrypt(
    noise_key: &MachinePrivateKey,
    label: &str,
    secret: &[u8],
) -> Result<Vec<u8>, EncryptionError> {
    let mut buffer = secret.to_vec();
    let nonce = cipher(noise_key)?
        .seal_in_place_append_tag(Aad::from(label), &mut buffer)
        .map_err(|_| EncryptionError)?;
    Ok([nonce.as_ref().as_slice(), &buffer].concat())
}

/// Decrypts the result of [`encrypt`].
///
/// # Errors
/// The bytes are damaged, or were encrypted with another key or label.
pub fn decrypt(
    noise_key: &MachinePrivateKey,
    label: &str,
    stored: &[u8],
) -> Result<Zeroizing<Vec<u8>>, EncryptionError> {
    let parts = stored.split_first_chunk::<NONCE_LEN>();
    let (nonce, encrypted) = parts.ok_or(EncryptionError)?;
    let mut buffer = Zeroizing::new(encrypted.to_vec());
    let secret =
        cipher(noise_key)?.open_in_place(Nonce::from(nonce), Aad::from(label), &mut buffer);
    let len = secret.map_err(|_| EncryptionError)?.len();
    buffer.truncate(len);
    Ok(buffer)
}

fn cipher(noise_key: &MachinePrivateKey) -> Result<RandomizedNonceKey, EncryptionError> {
    let context = "hydrascale encryption of stored secrets";
    let key = Zeroizing::new(blake3::derive_key(context, noise_key.expose_bytes()));
    RandomizedNonceKey::new(&AES_256_GCM, key.as_slice()).map_err(|_| EncryptionError)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_secret_needs_its_key_and_its_label() {
        let [key, other] = [[1; 32], [2; 32]].map(MachinePrivateKey::from_bytes);
        let stored = encrypt(&key, "token of user 1", b"secret").unwrap();
        assert_eq!(*decrypt(&key, "token of user 1", &stored).unwrap(), b"secret");
        assert!(decrypt(&key, "token of user 2", &stored).is_err());
        assert!(decrypt(&other, "token of user 1", &stored).is_err());
        assert!(decrypt(&key, "token of user 1", &stored[..5]).is_err());
    }
}
