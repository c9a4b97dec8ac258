//! Node key of a relay client.

use std::net::SocketAddr;

use anyhow::{Result, ensure};
use crypto_box::aead::Aead as _;
use crypto_box::{SalsaBox, SecretKey};

use crate::limit::{DIAL_LIMIT, SILENCE_LIMIT, within};
use crate::noise::{CAPVER, Connection, Identity, Registration, fetch_server_key};

/// Node with a private node key, which a relay requires.
#[derive(Clone, Debug)]
pub struct Node {
    secret: SecretKey,
}

impl Node {
    /// Generates a new key.
    pub fn generate() -> Self {
        Self { secret: SecretKey::from_bytes(rand::random()) }
    }

    /// Returns the node whose private key repeats this byte.
    pub fn from_seed(seed: u8) -> Self {
        Self { secret: SecretKey::from_bytes([seed; 32]) }
    }

    /// Registers the node with a control server, for a relay that admits only registered nodes.
    pub async fn register(&self, server: SocketAddr, auth_key: &str) -> Result<()> {
        let identity = Identity::generate(&mut rand::rng()).with_node_key(self.key());
        let server_key = within(DIAL_LIMIT, fetch_server_key(server)).await?;
        let opening = Connection::open(server, &server_key, &identity, CAPVER);
        let mut connection = within(DIAL_LIMIT, opening).await?;
        let registration = Registration {
            auth_key: auth_key.to_owned(),
            hostname: format!("relay-client-{:x}", rand::random::<u64>()),
            ..Registration::default()
        };
        let answer = within(SILENCE_LIMIT, connection.register(&registration)).await?;
        ensure!(answer.authorized, "registration refused: {}", answer.error);
        Ok(())
    }

    /// Returns the public node key.
    pub fn key(&self) -> [u8; 32] {
        self.secret.public_key().to_bytes()
    }

    /// Returns the payload of a `ClientInfo` frame with this JSON.
    pub fn client_info(&self, relay_key: [u8; 32], json: &[u8]) -> Vec<u8> {
        [&self.key()[..], &self.seal(relay_key, json)].concat()
    }

    /// Returns a nonce and a NaCl box for the owner of `key`.
    pub fn seal(&self, key: [u8; 32], content: &[u8]) -> Vec<u8> {
        let nonce: [u8; 24] = rand::random();
        let sealed = SalsaBox::new(&key.into(), &self.secret).encrypt(&nonce.into(), content);
        [&nonce[..], &sealed.expect("a box in memory can be sealed")].concat()
    }

    /// Returns the content of a nonce and a NaCl box, if the owner of `key` has sealed it.
    pub(super) fn unseal(&self, key: [u8; 32], sealed: &[u8]) -> Option<Vec<u8>> {
        let (nonce, sealed) = sealed.split_first_chunk::<24>()?;
        let shared = SalsaBox::new(&key.into(), &self.secret);
        shared.decrypt(nonce.into(), sealed).ok()
    }
}
