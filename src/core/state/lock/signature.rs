//! Signatures of node keys (`tka.NodeKeySignature`).
//!
//! A signature has layers. A trusted key signs the innermost one, which covers a node key (direct)
//! or none (the credential of a signed auth key), and can name a rotation key. The rotation key
//! signs each further layer, which covers a newer node key.

use bytes::Bytes;
use ciborium::Value;
use hydrascale_types::{LockKey, NodeKey};

use super::error::LockError;
use super::{cbor, crypto};

/// Maximum size of a signature, in bytes: the 16 layers that clients accept take about 2 KiB.
const SIGNATURE_BYTES_MAX: usize = 4096;
/// Bytes before a node key in its binary form.
const NODE_KEY_PREFIX: &[u8] = b"np";

const DIRECT: u8 = 1;
const ROTATION: u8 = 2;
const CREDENTIAL: u8 = 3;

/// Well-formed signature of a node key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeySignature {
    bytes: Bytes,
    node_key: NodeKey,
    signer: LockKey,
    pub(super) outer: Layer,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Layer {
    pub(super) node_key: Option<NodeKey>,
    pub(super) origin: Origin,
    pub(super) signature: [u8; 64],
    pub(super) rotation_key: Option<LockKey>,
}

/// Source of the key that signs a layer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Origin {
    Key(LockKey),
    Inner(Box<Layer>),
}

impl KeySignature {
    /// Decodes a signature without verifying it.
    ///
    /// # Errors
    /// Fails if it is malformed or covers no node key.
    pub fn decode(bytes: &[u8]) -> Result<Self, LockError> {
        let outer = cbor::decode(bytes, SIGNATURE_BYTES_MAX)
            .and_then(|value| Layer::read(&value))
            .filter(|outer| cbor::encode(&outer.write(true)) == bytes)
            .ok_or(LockError::Malformed)?;
        Ok(Self {
            bytes: Bytes::copy_from_slice(bytes),
            node_key: outer.node_key.ok_or(LockError::Malformed)?,
            signer: outer.signer(),
            outer,
        })
    }

    /// Verifies all layers. The caller checks that [`Self::signer`] is trusted.
    ///
    /// # Errors
    /// Fails if a layer was not signed by its key.
    pub fn verify(&self) -> Result<(), LockError> {
        self.outer.layers().try_for_each(|layer| {
            let key = match &layer.origin {
                Origin::Key(key) => *key,
                Origin::Inner(inner) => inner.next_key().ok_or(LockError::Forged)?,
            };
            crypto::verify(key, &layer.digest(), &layer.signature)
        })
    }

    /// Returns the key, the signed hash and the signature of each layer that a rotation key signed.
    pub fn rotations(&self) -> impl Iterator<Item = (LockKey, [u8; 32], [u8; 64])> {
        let pairs = self.outer.layers().zip(self.outer.layers().skip(1));
        pairs
            .filter_map(|(outer, inner)| Some((inner.next_key()?, outer.digest(), outer.signature)))
    }

    /// Returns the encoded form.
    pub const fn bytes(&self) -> &Bytes {
        &self.bytes
    }

    /// Returns the node key that is signed.
    pub const fn node_key(&self) -> NodeKey {
        self.node_key
    }

    /// Returns the key that signed the innermost layer.
    pub const fn signer(&self) -> LockKey {
        self.signer
    }

    /// Returns true if [`Self::signer`] signed the node key itself.
    pub const fn is_direct(&self) -> bool {
        matches!(self.outer.origin, Origin::Key(_))
    }

    /// Returns the key that can extend the signature to another node key.
    pub fn rotation_key(&self) -> Option<LockKey> {
        self.outer.next_key()
    }

    /// Returns the node keys of all layers, the newest first.
    pub fn node_keys(&self) -> impl Iterator<Item = NodeKey> {
        self.outer.layers().filter_map(|layer| layer.node_key)
    }
}

impl Layer {
    fn read(value: &Value) -> Option<Self> {
        let node_key = cbor::bytes_field::<34>(value, 2)
            .and_then(|bytes| NodeKey::from_slice(bytes.strip_prefix(NODE_KEY_PREFIX)?));
        let origin = match (cbor::field(value, 5), node_key) {
            (Some(inner), Some(_)) => Origin::Inner(Box::new(Self::read(inner)?)),
            (Some(_), None) => return None,
            (None, _) => Origin::Key(LockKey::from_bytes(cbor::bytes_field(value, 3)?)),
        };
        Some(Self {
            node_key,
            origin,
            signature: cbor::bytes_field(value, 4)?,
            rotation_key: cbor::bytes_field(value, 6).map(LockKey::from_bytes),
        })
    }

    pub(super) fn write(&self, with_signature: bool) -> Value {
        let (kind, signer, inner) = match &self.origin {
            Origin::Key(key) if self.node_key.is_some() => (DIRECT, Some(key), None),
            Origin::Key(key) => (CREDENTIAL, Some(key), None),
            Origin::Inner(inner) => (ROTATION, None, Some(inner)),
        };
        let prefixed = |key: NodeKey| Value::Bytes([NODE_KEY_PREFIX, key.as_bytes()].concat());
        cbor::record([
            (1, Some(kind.into())),
            (2, self.node_key.map(prefixed)),
            (3, signer.map(|key| cbor::bytes(key.as_bytes()))),
            (4, with_signature.then(|| cbor::bytes(&self.signature))),
            (5, inner.map(|inner| inner.write(true))),
            (6, self.rotation_key.map(|key| cbor::bytes(key.as_bytes()))),
        ])
    }

    /// Returns the hash that is signed.
    pub(super) fn digest(&self) -> [u8; 32] {
        crypto::digest(&cbor::encode(&self.write(false)))
    }

    fn layers(&self) -> impl Iterator<Item = &Self> {
        std::iter::successors(Some(self), |layer| match &layer.origin {
            Origin::Key(_) => None,
            Origin::Inner(inner) => Some(&**inner),
        })
    }

    fn signer(&self) -> LockKey {
        match &self.origin {
            Origin::Key(key) => *key,
            Origin::Inner(inner) => inner.signer(),
        }
    }

    /// Returns the key that signs the next layer. The zero key means none.
    fn next_key(&self) -> Option<LockKey> {
        let key = self.layers().find_map(|layer| layer.rotation_key);
        key.filter(|key| !key.is_zero())
    }
}
