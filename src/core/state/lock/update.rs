//! Signed changes of the trusted keys (`tka.AUM`, authority update message).

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use ciborium::Value;
use hydrascale_types::LockKey;

use super::cbor;
use super::crypto::{self, UpdateHash};
use super::error::LockError;
use crate::reason::{self, Reason};

/// Maximum size of an update, in bytes: a checkpoint with the most keys and labels fits.
const UPDATE_BYTES_MAX: usize = 384 * 1024;
/// Maximum votes of a key, as in clients.
const VOTES_MAX: u64 = 4096;
/// Maximum size of the labels of a key, in bytes, as in clients.
const LABEL_BYTES_MAX: usize = 512;
/// Maximum number of disablement values, as in clients.
const DISABLEMENTS_MAX: usize = 32;

const ADD_KEY: u64 = 1;
const REMOVE_KEY: u64 = 2;
const NOTHING: u64 = 3;
const CHANGE_KEY: u64 = 4;
const CHECKPOINT: u64 = 5;
/// The only kind of key.
const ED25519: u8 = 1;

/// Well-formed update.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Update {
    bytes: Bytes,
    hash: UpdateHash,
    pub(super) content: Content,
    signatures: Vec<(LockKey, [u8; 64])>,
}

/// Signed part of an update.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Content {
    pub(super) parent: Option<UpdateHash>,
    pub(super) action: Action,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Action {
    AddKey(Key),
    RemoveKey(LockKey),
    Nothing,
    /// New votes, new labels, or both.
    ChangeKey(LockKey, Option<u64>, Labels),
    Checkpoint(Checkpoint),
}

/// Complete settings of a lock (`tka.State`).
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Checkpoint {
    pub(super) disablement_values: Vec<[u8; 32]>,
    pub(super) keys: Vec<Key>,
    /// Random ID, equal in all checkpoints of a lock.
    pub(super) lock_id: [u64; 2],
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Key {
    pub(super) public: LockKey,
    pub(super) votes: u64,
    pub(super) labels: Labels,
}

pub(super) type Labels = BTreeMap<String, String>;

impl Update {
    /// Decodes an update without verifying its signatures.
    ///
    /// # Errors
    /// Fails if it is malformed, or invalid whatever its parent is.
    pub fn decode(bytes: &[u8]) -> Result<Self, LockError> {
        let update = Self::read(bytes)
            .filter(|update| update.content.encode(&update.signatures) == bytes)
            .ok_or(LockError::Malformed)?;
        require(are_distinct(update.signers()), reason::lock_update_signers_invalid)?;
        update.content.action.validate()?;
        Ok(update)
    }

    fn read(bytes: &[u8]) -> Option<Self> {
        let value = cbor::decode(bytes, UPDATE_BYTES_MAX)?;
        let signature = |value: &Value| Some((key_field(value, 1)?, cbor::bytes_field(value, 2)?));
        Some(Self {
            bytes: Bytes::copy_from_slice(bytes),
            hash: UpdateHash(crypto::digest(bytes)),
            content: Content {
                parent: cbor::bytes_field(&value, 2).map(UpdateHash),
                action: Action::read(&value)?,
            },
            signatures: cbor::list_field(&value, 23, signature).unwrap_or_default(),
        })
    }

    /// Verifies all signatures. [`super::Authority`] checks that their keys are trusted.
    ///
    /// # Errors
    /// Fails if a signature was not made by its key.
    pub fn verify(&self) -> Result<(), LockError> {
        let digest = self.content.digest();
        let mut signatures = self.signatures.iter();
        signatures.try_for_each(|(key, signature)| crypto::verify(*key, &digest, signature))
    }

    /// Returns the encoded form.
    pub const fn bytes(&self) -> &Bytes {
        &self.bytes
    }

    /// Returns the hash by which other messages refer to the update.
    pub const fn hash(&self) -> UpdateHash {
        self.hash
    }

    /// Returns the hash of the previous update; `None` for the first one.
    pub const fn parent(&self) -> Option<UpdateHash> {
        self.content.parent
    }

    pub(super) fn signers(&self) -> impl Iterator<Item = LockKey> {
        self.signatures.iter().map(|(key, _)| *key)
    }
}

impl Content {
    /// Returns the hash that is signed.
    pub(super) fn digest(&self) -> [u8; 32] {
        crypto::digest(&self.encode(&[]))
    }

    pub(super) fn encode(&self, signatures: &[(LockKey, [u8; 64])]) -> Vec<u8> {
        let id = |key: &LockKey| Some(cbor::bytes(key.as_bytes()));
        let (kind, fields) = match &self.action {
            Action::AddKey(key) => (ADD_KEY, vec![(3, Some(key.write()))]),
            Action::RemoveKey(key) => (REMOVE_KEY, vec![(4, id(key))]),
            Action::Nothing => (NOTHING, vec![]),
            Action::ChangeKey(key, votes, labels) => {
                let votes = votes.map(Value::from);
                let labels = write_labels(labels);
                (CHANGE_KEY, vec![(4, id(key)), (6, votes), (7, labels)])
            }
            Action::Checkpoint(checkpoint) => (CHECKPOINT, vec![(5, Some(checkpoint.write()))]),
        };
        let parent = self.parent.map_or(Value::Null, |hash| cbor::bytes(&hash.0));
        let mut all = vec![(1, Some(kind.into())), (2, Some(parent))];
        all.extend(fields);
        if !signatures.is_empty() {
            let signatures = signatures.iter().map(|(key, signature)| {
                cbor::record([(1, id(key)), (2, Some(cbor::bytes(signature)))])
            });
            all.push((23, Some(Value::Array(signatures.collect()))));
        }
        cbor::encode(&cbor::record(all))
    }
}

impl Action {
    fn read(update: &Value) -> Option<Self> {
        Some(match cbor::integer_field(update, 1)? {
            ADD_KEY => Self::AddKey(Key::read(cbor::field(update, 3)?)?),
            REMOVE_KEY => Self::RemoveKey(key_field(update, 4)?),
            NOTHING => Self::Nothing,
            CHANGE_KEY => {
                let votes = cbor::integer_field(update, 6);
                Self::ChangeKey(key_field(update, 4)?, votes, labels_field(update, 7))
            }
            CHECKPOINT => Self::Checkpoint(Checkpoint::read(cbor::field(update, 5)?)?),
            _ => return None,
        })
    }

    fn validate(&self) -> Result<(), LockError> {
        match self {
            Self::AddKey(key) => validate_key(key.votes, &key.labels),
            Self::RemoveKey(_) | Self::Nothing => Ok(()),
            Self::ChangeKey(_, votes, labels) => {
                require(votes.is_some() || !labels.is_empty(), reason::lock_update_empty)?;
                validate_key(votes.unwrap_or(1), labels)
            }
            Self::Checkpoint(checkpoint) => checkpoint.validate(),
        }
    }
}

impl Checkpoint {
    fn read(value: &Value) -> Option<Self> {
        Some(Self {
            disablement_values: cbor::list_field(value, 2, cbor::as_bytes)?,
            keys: cbor::list_field(value, 3, Key::read)?,
            lock_id: [4, 5].map(|number| cbor::integer_field(value, number).unwrap_or(0)),
        })
    }

    fn write(&self) -> Value {
        let values = self.disablement_values.iter().map(|secret| cbor::bytes(secret));
        let keys = self.keys.iter().map(Key::write);
        let [first, second] = self.lock_id.map(|id| (id != 0).then(|| Value::from(id)));
        cbor::record([
            (1, Some(Value::Null)),
            (2, Some(Value::Array(values.collect()))),
            (3, Some(Value::Array(keys.collect()))),
            (4, first),
            (5, second),
        ])
    }

    fn validate(&self) -> Result<(), LockError> {
        let values = &self.disablement_values;
        require(
            are_distinct(values.iter()) && values.len() <= DISABLEMENTS_MAX,
            reason::lock_update_secrets_invalid,
        )?;
        let keys = self.keys.iter().map(|key| key.public);
        require(are_distinct(keys), reason::lock_update_keys_invalid)?;
        let mut keys = self.keys.iter();
        keys.try_for_each(|key| validate_key(key.votes, &key.labels))
    }
}

impl Key {
    fn read(value: &Value) -> Option<Self> {
        Some(Self {
            public: key_field(value, 3)?,
            votes: cbor::integer_field(value, 2)?,
            labels: labels_field(value, 12),
        })
    }

    fn write(&self) -> Value {
        cbor::record([
            (1, Some(ED25519.into())),
            (2, Some(self.votes.into())),
            (3, Some(cbor::bytes(self.public.as_bytes()))),
            (12, write_labels(&self.labels)),
        ])
    }
}

fn validate_key(votes: u64, labels: &Labels) -> Result<(), LockError> {
    require((1..=VOTES_MAX).contains(&votes), reason::lock_update_votes_invalid)?;
    let sizes = labels.iter().map(|(name, text)| name.len() + text.len());
    require(sizes.sum::<usize>() <= LABEL_BYTES_MAX, reason::lock_update_metadata_too_long)
}

fn key_field(record: &Value, number: u8) -> Option<LockKey> {
    cbor::bytes_field(record, number).map(LockKey::from_bytes)
}

fn labels_field(record: &Value, number: u8) -> Labels {
    let entries = cbor::field(record, number).and_then(Value::as_map);
    let label = |(name, text): &(Value, Value)| {
        Some((name.as_text()?.to_owned(), text.as_text()?.to_owned()))
    };
    entries.into_iter().flatten().filter_map(label).collect()
}

fn write_labels(labels: &Labels) -> Option<Value> {
    let mut sorted: Vec<_> = labels.iter().collect();
    // Canonical CBOR has shorter names first.
    sorted.sort_by_key(|(name, _)| name.len());
    let entry = |(name, text): (&String, &String)| (name.as_str().into(), text.as_str().into());
    (!labels.is_empty()).then(|| Value::Map(sorted.into_iter().map(entry).collect()))
}

/// Returns true if there is at least one item, and no two are equal.
fn are_distinct<T: Ord>(mut items: impl Iterator<Item = T>) -> bool {
    let mut seen = BTreeSet::new();
    items.all(|item| seen.insert(item)) && !seen.is_empty()
}

pub(super) fn require(holds: bool, problem: fn() -> Reason) -> Result<(), LockError> {
    holds.then_some(()).ok_or_else(|| LockError::Invalid(problem()))
}
