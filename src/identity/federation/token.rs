//! Signed tokens (RFC 7515) and the public keys that verify them (RFC 7517). Pure.

use jsonwebtoken::dangerous::insecure_decode;
use jsonwebtoken::jwk::{Jwk, PublicKeyUse};
use jsonwebtoken::{AlgorithmFamily, DecodingKey, Header, TokenData, crypto};
use serde_json::Value;

use super::Refusal;
use super::claims::Claims;

/// Maximum number of keys of an issuer; further ones are ignored. A token without a key ID is tried
/// with each. Large issuers publish about ten.
const KEYS_MAX: usize = 64;

/// Decoded token whose signature has not been verified.
pub(super) struct Token<'a> {
    header: Header,
    claims: Claims,
    signed: &'a str,
    signature: &'a str,
}

impl<'a> Token<'a> {
    pub(super) fn parse(text: &'a str) -> Result<Self, Refusal> {
        let (signed, signature) = text.rsplit_once('.').ok_or(Refusal::Malformed)?;
        let TokenData { header, claims } = insecure_decode(text).map_err(|_| Refusal::Malformed)?;
        // Any reader of a published HMAC key could sign. No critical extension is supported.
        if header.alg.family() == AlgorithmFamily::Hmac || header.crit.is_some() {
            return Err(Refusal::Malformed);
        }
        Ok(Self { header, claims, signed, signature })
    }

    pub(super) const fn claims(&self) -> &Claims {
        &self.claims
    }

    /// Returns true if one of `keys` has signed the token. Keys and URLs in its header are ignored.
    pub(super) fn is_signed_by(&self, keys: &[Key]) -> bool {
        let (id, algorithm) = (&self.header.kid, self.header.alg);
        let mut candidates =
            keys.iter().filter(|key| id.is_none() || key.id.is_none() || key.id == *id);
        candidates.any(|key| {
            crypto::verify(self.signature, self.signed.as_bytes(), &key.key, algorithm)
                .unwrap_or(false)
        })
    }
}

/// Public key of an issuer.
pub(super) struct Key {
    id: Option<String>,
    key: DecodingKey,
}

/// Returns the signature keys of a key set. Keys of unknown kinds are skipped (RFC 7517, section 5).
pub(super) fn read_keys(set: &Value) -> Vec<Key> {
    let read = |value: &Value| {
        let jwk: Jwk = serde_json::from_value(value.clone()).ok()?;
        let key = DecodingKey::from_jwk(&jwk).ok()?;
        let purpose = jwk.common.public_key_use;
        let can_sign = purpose.is_none_or(|purpose| purpose == PublicKeyUse::Signature);
        (can_sign && key.family() != AlgorithmFamily::Hmac)
            .then_some(Key { id: jwk.common.key_id, key })
    };
    let keys = set["keys"].as_array().into_iter().flatten();
    keys.filter_map(read).take(KEYS_MAX).collect()
}
