//! Settings of this replica for webhooks and log streams, and access to their encrypted fields.

use bytes::Bytes;
use hydrascale_cluster::secrets::encryption;
use hydrascale_cluster::secrets::encryption::EncryptionError;
use hydrascale_cluster::{NoiseKeyError, NoiseKeySource};
use hydrascale_proto::state::v1::{
    InventoryRow, InventorySource, LogDestination, LogStreamRow, WebhookRow,
};
use hydrascale_state::State;
use prost::Message;
use zeroize::Zeroizing;

use super::destination::Destinations;
use super::transport::{Downloader, Http};

const DESTINATION_LABEL: &str = "destination of a log stream";
const SOURCE_LABEL: &str = "provider of an inventory";

/// Settings that the API and the delivery share.
#[derive(Clone)]
pub struct WebhookOptions {
    /// Addresses to which events can be sent.
    pub destinations: Destinations,
    /// Source of the key that protects URLs and secrets.
    pub noise_key: NoiseKeySource,
}

/// Encrypted field of a webhook.
#[derive(Clone, Copy, Debug)]
pub enum Field {
    /// URL of the endpoint. For chat services it is the credential.
    Url,
    /// Key of the signature.
    Secret,
}

impl Field {
    const fn label(self) -> &'static str {
        match self {
            Self::Url => "URL of a webhook",
            Self::Secret => "secret of a webhook",
        }
    }
}

/// Reason why an encrypted field cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum SecretError {
    /// This replica lacks the key.
    #[error(transparent)]
    Key(#[from] NoiseKeyError),
    /// The field is damaged, or has another key.
    #[error(transparent)]
    Encryption(#[from] EncryptionError),
}

impl WebhookOptions {
    /// Returns the stored form of a field.
    ///
    /// # Errors
    /// See [`SecretError`].
    pub fn encrypt(&self, state: &State, field: Field, text: &str) -> Result<Bytes, SecretError> {
        let key = (self.noise_key)(state)?;
        Ok(encryption::encrypt(&key, field.label(), text.as_bytes())?.into())
    }

    /// Returns the text of a field.
    ///
    /// # Errors
    /// See [`SecretError`].
    pub fn decrypt(
        &self,
        state: &State,
        field: Field,
        webhook: &WebhookRow,
    ) -> Result<Zeroizing<String>, SecretError> {
        let stored = match field {
            Field::Url => &webhook.encrypted_url,
            Field::Secret => &webhook.encrypted_secret,
        };
        let bytes = encryption::decrypt(&(self.noise_key)(state)?, field.label(), stored)?;
        Ok(String::from_utf8_lossy(&bytes).into_owned().into())
    }

    /// Returns the stored form of a stream's destination.
    ///
    /// # Errors
    /// See [`SecretError`].
    pub fn encrypt_destination(
        &self,
        state: &State,
        destination: &LogDestination,
    ) -> Result<Bytes, SecretError> {
        let bytes = Zeroizing::new(destination.encode_to_vec());
        Ok(encryption::encrypt(&(self.noise_key)(state)?, DESTINATION_LABEL, &bytes)?.into())
    }

    /// Returns the destination of a stream.
    ///
    /// # Errors
    /// See [`SecretError`].
    pub fn decrypt_destination(
        &self,
        state: &State,
        stream: &LogStreamRow,
    ) -> Result<LogDestination, SecretError> {
        let key = (self.noise_key)(state)?;
        let bytes = encryption::decrypt(&key, DESTINATION_LABEL, &stream.encrypted_destination)?;
        Ok(LogDestination::decode(&bytes[..]).unwrap_or_default())
    }

    /// Returns the stored form of an inventory's provider.
    ///
    /// # Errors
    /// See [`SecretError`].
    pub fn encrypt_source(
        &self,
        state: &State,
        source: &InventorySource,
    ) -> Result<Bytes, SecretError> {
        let bytes = Zeroizing::new(source.encode_to_vec());
        Ok(encryption::encrypt(&(self.noise_key)(state)?, SOURCE_LABEL, &bytes)?.into())
    }

    /// Returns the provider of an inventory.
    ///
    /// # Errors
    /// See [`SecretError`].
    pub fn decrypt_source(
        &self,
        state: &State,
        inventory: &InventoryRow,
    ) -> Result<InventorySource, SecretError> {
        let bytes = encryption::decrypt(
            &(self.noise_key)(state)?,
            SOURCE_LABEL,
            &inventory.encrypted_source,
        )?;
        Ok(InventorySource::decode(&bytes[..]).unwrap_or_default())
    }

    /// Returns a client that reaches the same addresses as webhooks.
    pub fn downloader(&self) -> Downloader {
        Downloader(Http::new(self.destinations.clone()))
    }

    /// Returns options with a fixed key that allow only public addresses.
    #[cfg(any(test, feature = "testing"))]
    pub fn for_tests() -> Self {
        use hydrascale_types::MachinePrivateKey;
        Self {
            destinations: Destinations::new(Vec::new().into()),
            noise_key: std::sync::Arc::new(|_| Ok(MachinePrivateKey::from_bytes([1; 32]))),
        }
    }
}
