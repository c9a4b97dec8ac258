//! Secrets in text form, and the keyed hash that the state stores.
//!
//! Generated secrets have 256 random bits, so a fast keyed hash is safe. The key of the hash, the
//! tailnet's pepper, prevents offline tests against a leaked copy of the rows. Randomness is an
//! argument.

use std::fmt;
use std::str::FromStr;

use data_encoding::HEXLOWER;
use subtle::ConstantTimeEq;
use zeroize::Zeroizing;

use crate::reason;

/// Stored hash of an imported credential until its first use. No secret has this hash.
pub const UNVERIFIED: [u8; 32] = [0; 32];

/// Purpose of a secret; part of its hash, so that a secret of one kind is never valid as another.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum SecretKind {
    /// `hskey-api-…`: key for the REST API.
    ApiKey = 1,
    /// `hskey-auth-…`: key with which nodes register.
    PreAuthKey = 2,
    /// `hskey-client-…`: secret of an OAuth client.
    OauthClient = 3,
    /// `hskey-oauthtok-…`: access token of an OAuth client.
    OauthToken = 4,
}

impl SecretKind {
    /// Returns the text before the public part.
    pub const fn prefix(self) -> &'static str {
        match self {
            Self::ApiKey => "hskey-api-",
            Self::PreAuthKey => "hskey-auth-",
            Self::OauthClient => "hskey-client-",
            Self::OauthToken => "hskey-oauthtok-",
        }
    }

    pub(super) fn from_number(number: u32) -> Option<Self> {
        let all = [Self::ApiKey, Self::PreAuthKey, Self::OauthClient, Self::OauthToken];
        all.into_iter().find(|kind| *kind as u32 == number)
    }

    /// Returns the text after the kind's prefix. `tailscale lock sign` recognises an auth key, and
    /// `tailscale up` a client secret, only by Tailscale's prefix.
    fn strip_from(self, text: &str) -> Option<&str> {
        text.strip_prefix(self.prefix()).or_else(|| match self {
            Self::PreAuthKey => text.strip_prefix("tskey-auth-"),
            Self::OauthClient => text.strip_prefix("tskey-client-"),
            Self::ApiKey | Self::OauthToken => None,
        })
    }
}

/// Hashes the secret part of a key: BLAKE3 keyed with the tailnet's pepper, over the kind and the
/// secret.
pub fn hash_secret(pepper: &[u8; 32], kind: SecretKind, secret: &[u8]) -> [u8; 32] {
    let mut hasher = blake3::Hasher::new_keyed(pepper);
    hasher.update(&[kind as u8]);
    hasher.update(secret);
    *hasher.finalize().as_bytes()
}

/// Compares two hashes in constant time.
pub fn same_hash(a: &[u8], b: &[u8]) -> bool {
    a.ct_eq(b).into()
}

/// Error of parsing the text of a key. It never contains the text, which may be a secret.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SecretParseError {
    /// The text does not start with the prefix of this kind of key.
    #[error("invalid key: must start with {0:?}")]
    Prefix(&'static str),
    /// The rest is not 12 characters, a dash and 64 characters.
    #[error("invalid key: {0:?} must be followed by 12 characters, a dash and 64 characters")]
    Form(&'static str),
}

/// Key in clear text, `<kind><12 hex>-<64 hex>`, as its owner uses it.
#[derive(Clone, PartialEq, Eq)]
pub struct SecretText {
    kind: SecretKind,
    prefix: String,
    secret: Zeroizing<String>,
}

impl SecretText {
    /// Creates a key from random bytes.
    pub fn from_random(kind: SecretKind, prefix: [u8; 6], secret: &[u8; 32]) -> Self {
        Self::with_prefix(kind, &HEXLOWER.encode(&prefix), secret)
    }

    /// Creates a new secret for the credential with this public part.
    pub fn with_prefix(kind: SecretKind, prefix: &str, secret: &[u8; 32]) -> Self {
        Self { kind, prefix: prefix.to_owned(), secret: Zeroizing::new(HEXLOWER.encode(secret)) }
    }

    /// Parses the text of a key, in the format of any version of headscale.
    ///
    /// # Errors
    /// Fails if the text is not a key of this kind.
    pub fn parse(kind: SecretKind, text: &str) -> Result<Self, SecretParseError> {
        let Some(rest) = kind.strip_from(text) else {
            return Self::parse_old(kind, text)
                .ok_or_else(|| SecretParseError::Prefix(kind.prefix()));
        };
        // The prefix of an imported key may contain a dash.
        rest.split_at_checked(PREFIX_DIGITS)
            .and_then(|(prefix, rest)| Self::from_parts(kind, prefix, rest.strip_prefix('-')?))
            .filter(|key| key.secret.len() == SECRET_DIGITS)
            .ok_or_else(|| SecretParseError::Form(kind.prefix()))
    }

    /// Parses the formats of headscale up to 0.27. Any text can be one of its pre-auth keys. They
    /// have no public part, so one is derived.
    fn parse_old(kind: SecretKind, text: &str) -> Option<Self> {
        match kind {
            SecretKind::ApiKey => {
                let (prefix, secret) = text.split_once('.')?;
                Self::from_parts(kind, prefix, secret)
            }
            SecretKind::PreAuthKey if !text.is_empty() => {
                let hash = blake3::derive_key("hydrascale prefix of a key", text.as_bytes());
                Some(Self {
                    kind,
                    prefix: HEXLOWER.encode(&hash[..PREFIX_DIGITS / 2]),
                    secret: Zeroizing::new(text.to_owned()),
                })
            }
            SecretKind::PreAuthKey | SecretKind::OauthClient | SecretKind::OauthToken => None,
        }
    }

    /// The limits on length and alphabet ensure that only one secret matches a bcrypt hash.
    fn from_parts(kind: SecretKind, prefix: &str, secret: &str) -> Option<Self> {
        let is_valid = |part: &str| {
            (1..=SECRET_DIGITS).contains(&part.len())
                && part.bytes().all(|b| b.is_ascii_alphanumeric() || b == b'-' || b == b'_')
        };
        (is_valid(prefix) && is_valid(secret)).then(|| Self {
            kind,
            prefix: prefix.to_owned(),
            secret: Zeroizing::new(secret.to_owned()),
        })
    }

    /// Returns the purpose of the key.
    pub const fn kind(&self) -> SecretKind {
        self.kind
    }

    /// Returns the secret part, which headscale hashes.
    pub fn expose_secret(&self) -> &[u8] {
        self.secret.as_bytes()
    }

    /// Returns the public part, by which the key is looked up.
    pub fn prefix(&self) -> &str {
        &self.prefix
    }

    /// Returns the hash that the state stores.
    pub fn hash(&self, pepper: &[u8; 32]) -> [u8; 32] {
        hash_secret(pepper, self.kind, self.secret.as_bytes())
    }

    /// Returns the whole key, which is shown only once, after its creation.
    pub fn expose(&self) -> Zeroizing<String> {
        Zeroizing::new(format!("{}{}-{}", self.kind.prefix(), self.prefix, self.secret.as_str()))
    }
}

impl fmt::Debug for SecretText {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&masked(self.kind, &self.prefix))
    }
}

/// Returns the form in which listings show a key: `<kind><12 hex>-***`, or `<prefix>***` for an API
/// key of headscale up to 0.27.
pub fn masked(kind: SecretKind, prefix: &str) -> String {
    if prefix.len() != PREFIX_DIGITS {
        return format!("{prefix}***");
    }
    format!("{}{prefix}-***", kind.prefix())
}

/// ID of an interactive login: `hskey-authreq-` and 24 hex digits.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct AuthId(String);

/// Error of parsing a text that is not an [`AuthId`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{}", reason::auth_id_invalid())]
pub struct AuthIdParseError;

impl AuthId {
    /// Text before the digits.
    pub const PREFIX: &'static str = "hskey-authreq-";

    /// Creates an ID from random bytes.
    pub fn from_random(bytes: [u8; 12]) -> Self {
        Self(format!("{}{}", Self::PREFIX, HEXLOWER.encode(&bytes)))
    }

    /// Returns the ID as text.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl fmt::Display for AuthId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl FromStr for AuthId {
    type Err = AuthIdParseError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let digits = text.strip_prefix(Self::PREFIX).ok_or(AuthIdParseError)?;
        if !is_hex(digits, AUTH_ID_DIGITS) {
            return Err(AuthIdParseError);
        }
        Ok(Self(text.to_owned()))
    }
}

/// Number of hex digits in the public part of a key.
pub const PREFIX_DIGITS: usize = 12;
const SECRET_DIGITS: usize = 64;
const AUTH_ID_DIGITS: usize = 24;

/// Returns true if the text is exactly this number of lower-case hex digits.
pub(super) fn is_hex(text: &str, digits: usize) -> bool {
    text.len() == digits && text.bytes().all(|b| matches!(b, b'0'..=b'9' | b'a'..=b'f'))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn key_texts_round_trip_and_debug_hides_the_secret() {
        let key = SecretText::from_random(SecretKind::PreAuthKey, [0xab; 6], &[0xcd; 32]);
        let text = key.expose();
        assert_eq!(text.as_str(), format!("hskey-auth-abababababab-{}", "cd".repeat(32)));
        assert_eq!(SecretText::parse(SecretKind::PreAuthKey, &text), Ok(key.clone()));
        assert_eq!(format!("{key:?}"), "hskey-auth-abababababab-***");
    }

    #[test]
    fn malformed_keys_are_refused_without_echo() {
        let api = SecretKind::ApiKey;
        let refused = [
            ("", SecretParseError::Prefix("hskey-api-")),
            ("hskey-auth-abababababab-00", SecretParseError::Prefix("hskey-api-")),
            ("hskey-api-abababababab", SecretParseError::Form("hskey-api-")),
            ("hskey-api-abababababab-cdcd", SecretParseError::Form("hskey-api-")),
            ("hskey-api-\u{e9}babababab-cd", SecretParseError::Form("hskey-api-")),
        ];
        for (text, error) in refused {
            assert_eq!(SecretText::parse(api, text), Err(error), "{text}");
        }
    }

    #[test]
    fn older_formats_of_headscale_are_parsed() {
        for (start, prefix, length) in [
            ("hskey-api-A-b_cdefghi--", "A-b_cdefghi-", 64),
            ("-Abcde_.", "-Abcde_", 32),
            ("Abcde-ghij.", "Abcde-ghij", 43),
        ] {
            let secret = "Z".repeat(length);
            let key = SecretText::parse(SecretKind::ApiKey, &format!("{start}{secret}")).unwrap();
            assert_eq!((key.prefix(), key.expose_secret()), (prefix, secret.as_bytes()));
        }
        let text = "ab".repeat(24);
        let key = SecretText::parse(SecretKind::PreAuthKey, &text).unwrap();
        assert!(is_hex(key.prefix(), PREFIX_DIGITS) && !text.contains(key.prefix()));
    }

    #[test]
    fn hash_depends_on_pepper_kind_and_secret() {
        let hash = hash_secret(&[1; 32], SecretKind::ApiKey, b"secret");
        assert_ne!(hash, hash_secret(&[2; 32], SecretKind::ApiKey, b"secret"));
        assert_ne!(hash, hash_secret(&[1; 32], SecretKind::PreAuthKey, b"secret"));
        assert_ne!(hash, hash_secret(&[1; 32], SecretKind::ApiKey, b"secreT"));
        assert!(same_hash(&hash, &hash_secret(&[1; 32], SecretKind::ApiKey, b"secret")));
        assert!(!same_hash(&hash, &hash[..31]));
    }

    #[test]
    fn auth_ids_parse_only_in_their_exact_form() {
        let id = AuthId::from_random([7; 12]);
        let parsed: AuthId = id.as_str().parse().unwrap();
        assert_eq!(parsed, id);
        for text in ["", "hskey-authreq-07", "hskey-authreq-0707070707070707070707ZZ"] {
            assert_eq!(text.parse::<AuthId>(), Err(AuthIdParseError));
        }
    }
}
