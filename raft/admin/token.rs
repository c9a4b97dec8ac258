//! Text form of join tokens. A token names the cluster, contains the secret that authorizes the
//! join, and pins the cluster's certificate authority.

use std::fmt;
use std::str::FromStr;

use bytes::Bytes;
use data_encoding::BASE64URL_NOPAD;
use hydrascale_peer_proto::raft::v1::JoinTokenBody;
use prost::Message;
use sha2::{Digest, Sha256};

const PREFIX: &str = "hydra-join-";

/// Maximum length of the text in bytes. A token with dozens of addresses is far shorter.
const TEXT_BYTES_MAX: usize = 8 * 1024;

/// Length of a token's secret in bytes; too long to be guessed.
pub const SECRET_BYTES: usize = 32;

/// Token that admits one replica to a cluster. `Display` returns the text to pass on; `Debug` omits
/// the secret.
///
/// Text: `hydra-join-` and base64url of a protobuf body followed by its CRC-32C (4 bytes,
/// big-endian), so that a text truncated by a terminal is distinguished from a wrong one.
#[derive(Clone, PartialEq, Eq)]
pub struct JoinToken {
    /// Id of the cluster (UUID).
    pub cluster_id: String,
    /// Id of the token; not secret.
    pub token_id: String,
    /// Secret that authorizes the join.
    pub secret: [u8; SECRET_BYTES],
    /// SHA-256 of the certificate of the cluster's authority.
    pub ca_sha256: [u8; 32],
    /// Addresses (`host:port`) of replicas.
    pub addrs: Vec<String>,
    /// Key with which a setup token obtains the configuration and the sealing keys. The joining
    /// host never sends it.
    pub setup_key: Option<[u8; SECRET_BYTES]>,
}

impl JoinToken {
    /// Returns the id of the token's cluster (UUID).
    pub fn cluster_id(&self) -> &str {
        &self.cluster_id
    }

    /// Returns the token's id, which is not secret.
    pub fn id(&self) -> &str {
        &self.token_id
    }

    /// Returns the addresses (`host:port`) of the replicas that the token lists.
    pub fn addrs(&self) -> &[String] {
        &self.addrs
    }

    /// Returns the SHA-256 hash of the secret, which the cluster stores in its place.
    pub fn secret_hash(secret: &[u8]) -> Bytes {
        Bytes::copy_from_slice(&Sha256::digest(secret))
    }
}

impl fmt::Display for JoinToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut body = JoinTokenBody {
            cluster_id: self.cluster_id.clone(),
            token_id: self.token_id.clone(),
            secret: Bytes::copy_from_slice(&self.secret),
            ca_sha256: Bytes::copy_from_slice(&self.ca_sha256),
            addrs: self.addrs.clone(),
            setup_key: self.setup_key.map(|key| Bytes::copy_from_slice(&key)),
        }
        .encode_to_vec();
        body.extend_from_slice(&crc32c::crc32c(&body).to_be_bytes());
        write!(f, "{PREFIX}{}", BASE64URL_NOPAD.encode(&body))
    }
}

impl fmt::Debug for JoinToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("JoinToken")
            .field("cluster_id", &self.cluster_id)
            .field("token_id", &self.token_id)
            .finish_non_exhaustive()
    }
}

impl FromStr for JoinToken {
    type Err = JoinTokenError;

    fn from_str(text: &str) -> Result<Self, JoinTokenError> {
        let text = text.trim();
        if text.len() > TEXT_BYTES_MAX {
            return Err(JoinTokenError::TooLong { bytes: text.len() });
        }
        let encoded = text.strip_prefix(PREFIX).ok_or(JoinTokenError::Prefix)?;
        let bytes =
            BASE64URL_NOPAD.decode(encoded.as_bytes()).map_err(|_| JoinTokenError::Damaged)?;
        let (body, sum) = bytes.split_last_chunk::<4>().ok_or(JoinTokenError::Damaged)?;
        if crc32c::crc32c(body) != u32::from_be_bytes(*sum) {
            return Err(JoinTokenError::Damaged);
        }
        let body = JoinTokenBody::decode(body).map_err(|_| JoinTokenError::Damaged)?;
        let fixed = |bytes: &Bytes| {
            <[u8; 32]>::try_from(bytes.as_ref()).map_err(|_| JoinTokenError::Damaged)
        };
        Ok(Self {
            secret: fixed(&body.secret)?,
            ca_sha256: fixed(&body.ca_sha256)?,
            setup_key: body.setup_key.as_ref().map(fixed).transpose()?,
            cluster_id: body.cluster_id,
            token_id: body.token_id,
            addrs: body.addrs,
        })
    }
}

/// Error parsing a join token.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum JoinTokenError {
    /// The text does not start with the token prefix.
    #[error("invalid join token: it must start with `{PREFIX}`")]
    Prefix,
    /// The text is longer than any token.
    #[error("invalid join token: too long ({bytes} bytes)")]
    TooLong {
        /// Length of the text in bytes.
        bytes: usize,
    },
    /// The text is truncated or mistyped.
    #[error("the join token is damaged: copy the complete token again")]
    Damaged,
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn a_token_survives_its_text_and_hides_its_secret_from_debug() {
        let token = example();
        assert_eq!(token.to_string().parse(), Ok(token.clone()));
        assert!(!format!("{token:?}").contains("secret"));
    }

    #[test]
    fn a_truncated_token_and_other_text_have_different_errors() {
        let text = example().to_string();
        let cut = &text[..text.len() - 4];
        assert_eq!(cut.parse::<JoinToken>(), Err(JoinTokenError::Damaged));
        assert_eq!("tskey-auth-x".parse::<JoinToken>(), Err(JoinTokenError::Prefix));
    }

    proptest! {
        #[test]
        fn no_text_panics_the_parser(text in "(hydra-join-)?\\PC*") {
            let _ = text.parse::<JoinToken>();
        }
    }

    fn example() -> JoinToken {
        JoinToken {
            cluster_id: "7e57ab1e-0000-4000-8000-000000000001".to_owned(),
            token_id: "t1".to_owned(),
            secret: [7; SECRET_BYTES],
            ca_sha256: [9; 32],
            addrs: vec!["a:7443".to_owned(), "b:7443".to_owned()],
            setup_key: Some([8; SECRET_BYTES]),
        }
    }
}
