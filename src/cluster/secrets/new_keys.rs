//! Replacement keys for a restore or a recovery whose sealing key is lost.

use std::sync::Arc;

use bytes::Bytes;
use hydrascale_raft::{RowWrite, SealingKeys, UnsealError};
use hydrascale_state::State;
use hydrascale_tailnets::Tailnets;
use hydrascale_types::{MachinePrivateKey, Timestamp};

use super::sealing::seal_noise_key;

/// Noise key for a new cluster that cannot unseal the stored one.
#[derive(Clone)]
pub struct NewKeys {
    sealing_keys: Arc<SealingKeys>,
    sealed_noise_key: Bytes,
    now: Timestamp,
}

impl NewKeys {
    /// Seals `noise_key` under the first of `sealing_keys`.
    ///
    /// # Errors
    /// There is no sealing key: data that was sealed must stay sealed.
    pub fn new(
        sealing_keys: Arc<SealingKeys>,
        noise_key: &MachinePrivateKey,
        now: Timestamp,
    ) -> Result<Self, NewKeysError> {
        if sealing_keys.current().is_none() {
            return Err(NewKeysError::NoSealingKey);
        }
        let sealed_noise_key = seal_noise_key(&sealing_keys, noise_key)?.into();
        Ok(Self { sealing_keys, sealed_noise_key, now })
    }

    /// Returns true if the key that seals the secrets of `state` is missing.
    pub fn are_needed(&self, state: &State) -> bool {
        state.noise_private_key().is_some_and(|stored| self.sealing_keys.check(stored).is_err())
    }

    /// Replaces the keys if that is needed, and returns the writes.
    pub(crate) fn install(&self, tailnets: &mut Tailnets) -> Vec<RowWrite> {
        if !self.are_needed(tailnets.first()) {
            return Vec::new();
        }
        tailnets.replace_noise_key(&self.sealed_noise_key, self.now)
    }
}

/// Reason why new keys cannot be sealed.
#[derive(Debug, thiserror::Error)]
pub enum NewKeysError {
    /// No sealing key is configured.
    #[error(
        "cannot seal new keys, because no sealing key is configured: create one with `hydrascale \
         generate sealing-key --file FILE`, and set cluster.sealing_key_file"
    )]
    NoSealingKey,
    /// The encryption failed.
    #[error(transparent)]
    Seal(#[from] UnsealError),
}
