//! Value by which a probe recognises the replica that has answered it.

use data_encoding::HEXLOWER;
use hydrascale_types::ReplicaId;
use sha2::{Digest, Sha256};

/// Public identity of a relay. It detects mistakes in addresses, and authenticates nothing.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Identity(pub(crate) [u8; 8]);

impl Identity {
    /// Returns the identity of a replica's relay. The key alone would not do: its file may have been
    /// copied to other replicas.
    pub fn of(replica: ReplicaId, relay_key: &[u8; 32]) -> Self {
        let digest =
            Sha256::new().chain_update(relay_key).chain_update(replica.0.to_be_bytes()).finalize();
        Self(std::array::from_fn(|at| digest[at]))
    }

    pub(crate) fn to_hex(self) -> String {
        HEXLOWER.encode(&self.0)
    }

    pub(crate) fn from_hex(text: &[u8]) -> Option<Self> {
        HEXLOWER.decode(text).ok()?.try_into().ok().map(Self)
    }
}
