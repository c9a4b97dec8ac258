//! Node key of a relay client.

use std::net::SocketAddr;

use anyhow::{Result, ensure};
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
        Self {
            secret: SecretKey::from_bytes(rand::random()),
        }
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

    /// Returns the NaCl box between this node and the owner of `key`.
    pub fn shared_box(&self, key: [u8; 32]) -> SalsaBox {
        SalsaBox::new(&key.into(), &self.secret)
    }
}
