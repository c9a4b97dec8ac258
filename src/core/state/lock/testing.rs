//! Updates and signatures for tests. A key is named by the byte from which it is derived.

use ed25519_zebra::SigningKey;
use hydrascale_types::{LockKey, NodeKey};

use super::signature::{Layer, Origin};
use super::update::{Action, Checkpoint, Content, Key, Labels};
use super::{KeySignature, Update, cbor};

/// Returns a public key.
pub fn key(name: u8) -> LockKey {
    LockKey::from_bytes(SigningKey::from([name; 32]).verification_key().into())
}

/// Creates the first update of a lock, signed by the first key.
pub fn genesis(keys: &[u8], disablement_value: [u8; 32]) -> Update {
    update(None, checkpoint(keys, disablement_value), &keys[..1])
}

/// Creates an update that adds a key.
pub fn add(parent: &Update, name: u8, signers: &[u8]) -> Update {
    update(Some(parent), Action::AddKey(one_vote(name)), signers)
}

/// Creates an update that removes a key.
pub fn remove(parent: &Update, name: u8, signers: &[u8]) -> Update {
    update(Some(parent), Action::RemoveKey(key(name)), signers)
}

/// Creates a direct signature.
pub fn direct(signer: u8, node_key: NodeKey, rotation_key: u8) -> KeySignature {
    let origin = Origin::Key(key(signer));
    signature(&layer(signer, Some(node_key), origin, Some(rotation_key)))
}

/// Extends a signature to another node key.
pub fn rotated(inner: &KeySignature, signer: u8, node_key: NodeKey) -> KeySignature {
    let origin = Origin::Inner(Box::new(inner.outer.clone()));
    signature(&layer(signer, Some(node_key), origin, None))
}

/// Extends a signature with a rotation that is valid only if the check multiplies by the cofactor.
pub fn loosely_rotated(inner: &KeySignature, signer: u8, node_key: NodeKey) -> KeySignature {
    let mut neutral_point = [0; 32];
    neutral_point[0] = 1;
    let mut middle = rotated(inner, signer, node_key).outer;
    middle.rotation_key = Some(LockKey::from_bytes(neutral_point));
    middle.signature = sign(signer, &middle.digest());
    let mut outer = rotated(&signature(&middle), signer, node_key).outer;
    outer.signature = [0; 64];
    signature(&outer)
}

/// Creates the signature of a node that registers with a signed auth key.
pub fn by_auth_key(signer: u8, node_key: NodeKey) -> KeySignature {
    let delegate = u8::MAX;
    let credential = layer(signer, None, Origin::Key(key(signer)), Some(delegate));
    let origin = Origin::Inner(Box::new(credential));
    signature(&layer(delegate, Some(node_key), origin, None))
}

pub(super) fn one_vote(name: u8) -> Key {
    Key { public: key(name), votes: 1, labels: Labels::new() }
}

pub(super) fn checkpoint(keys: &[u8], disablement_value: [u8; 32]) -> Action {
    Action::Checkpoint(Checkpoint {
        disablement_values: vec![disablement_value],
        keys: keys.iter().copied().map(one_vote).collect(),
        lock_id: [disablement_value[0].into(), u64::MAX],
    })
}

pub(super) fn update(parent: Option<&Update>, action: Action, signers: &[u8]) -> Update {
    let parent = parent.map(Update::hash);
    let content = Content { parent, action };
    let by = |name: &u8| (key(*name), sign(*name, &content.digest()));
    let signatures: Vec<_> = signers.iter().map(by).collect();
    Update::decode(&content.encode(&signatures)).expect("the update is valid")
}

fn layer(signer: u8, node_key: Option<NodeKey>, origin: Origin, rotation_key: Option<u8>) -> Layer {
    let mut layer =
        Layer { node_key, origin, signature: [0; 64], rotation_key: rotation_key.map(key) };
    layer.signature = sign(signer, &layer.digest());
    layer
}

fn signature(outer: &Layer) -> KeySignature {
    KeySignature::decode(&cbor::encode(&outer.write(true))).expect("the signature is well-formed")
}

fn sign(name: u8, digest: &[u8; 32]) -> [u8; 64] {
    SigningKey::from([name; 32]).sign(digest).to_bytes()
}
