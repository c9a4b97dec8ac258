//! Digests of the replicated state, which replicas compare at equal log index.
//!
//! The digest is the sum of the hashes of all rows, so a write changes it in constant time, and a
//! state that was loaded has the same digest as one that was built by commands. It detects faults,
//! not forgery: replicas trust each other.

use std::collections::{HashMap, VecDeque};

use bytes::Buf;
use parking_lot::Mutex;

use crate::RowWrite;
use crate::log::engine::Table;

/// Number of log entries whose digests are kept: more than are applied between two probes.
const DIGESTS_KEPT: usize = 16_384;

/// Digest of the rows of the application and of the cluster's records.
#[derive(Debug, Default)]
pub(crate) struct RowDigest {
    /// Hash of each row, by the hash of its key.
    rows: HashMap<[u64; 2], u64>,
    sum: u64,
}

impl RowDigest {
    /// Adds a row, in place of an existing one with the same key.
    pub(crate) fn put(&mut self, table: Table, key: &[u8], value: &[u8]) {
        let key = key_hash(table, key);
        let hash = value_hash(key, value);
        let replaced = self.rows.insert(shortened(key), hash).unwrap_or(0);
        self.sum = self.sum.wrapping_sub(replaced).wrapping_add(hash);
    }

    /// Follows the writes of a command.
    pub(crate) fn write(&mut self, table: Table, writes: &[RowWrite]) {
        for write in writes {
            match write {
                RowWrite::Put(row) => self.put(table, &row.key, &row.value),
                RowWrite::Delete(key) => {
                    let deleted = self.rows.remove(&shortened(key_hash(table, key)));
                    self.sum = self.sum.wrapping_sub(deleted.unwrap_or(0));
                }
            }
        }
    }

    /// Returns the digest of all rows.
    pub(crate) fn value(&self) -> u64 {
        self.sum
    }
}

/// Returns what a row adds to the digest.
pub(crate) fn row_hash(table: Table, key: &[u8], value: &[u8]) -> u64 {
    value_hash(key_hash(table, key), value)
}

fn value_hash(key: blake3::Hash, value: &[u8]) -> u64 {
    let hash = blake3::keyed_hash(key.as_bytes(), value);
    hash.as_bytes().as_slice().get_u64()
}

fn key_hash(table: Table, key: &[u8]) -> blake3::Hash {
    let mut hasher = blake3::Hasher::new();
    hasher.update(&[table as u8]).update(key).finalize()
}

fn shortened(hash: blake3::Hash) -> [u64; 2] {
    let mut bytes = hash.as_bytes().as_slice();
    [bytes.get_u64(), bytes.get_u64()]
}

/// Digest of the state after the entry at a log index.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Digest {
    pub(crate) index: u64,
    pub(crate) value: u64,
}

/// Digests after the most recently applied entries, in log order.
#[derive(Debug, Default)]
pub(crate) struct Digests(Mutex<VecDeque<Digest>>);

impl Digests {
    /// Adds the digest of the newest entry. It replaces the digests of the same or a later index,
    /// which a snapshot has replaced.
    pub(crate) fn push(&self, digest: Digest) {
        let mut digests = self.0.lock();
        while digests.back().is_some_and(|newest| newest.index >= digest.index) {
            digests.pop_back();
        }
        if digests.len() == DIGESTS_KEPT {
            digests.pop_front();
        }
        digests.push_back(digest);
    }

    /// Returns the digest after the newest entry.
    pub(crate) fn newest(&self) -> Digest {
        self.0.lock().back().copied().unwrap_or_default()
    }

    /// Returns the digest after the entry at `index`, if it is kept.
    pub(crate) fn at(&self, index: u64) -> Option<u64> {
        let digests = self.0.lock();
        let place = digests.binary_search_by_key(&index, |digest| digest.index).ok()?;
        digests.get(place).map(|digest| digest.value)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn digest_of(rows: &[(&str, &str)]) -> RowDigest {
        let mut digest = RowDigest::default();
        for (key, value) in rows {
            digest.put(Table::State, key.as_bytes(), value.as_bytes());
        }
        digest
    }

    #[test]
    fn the_digest_depends_on_the_rows_and_not_on_their_history() {
        let loaded = digest_of(&[("a", "1"), ("b", "2")]).value();
        let mut built = digest_of(&[("b", "0"), ("c", "3"), ("b", "2"), ("a", "1")]);
        assert_ne!(built.value(), loaded);
        let deletions = ["c", "absent"].map(|key| RowWrite::Delete(key.into()));
        built.write(Table::State, &deletions);
        assert_eq!(built.value(), loaded);
        assert_ne!(digest_of(&[("a", "2"), ("b", "1")]).value(), loaded);
    }

    #[test]
    fn only_the_newest_digests_are_kept() {
        let digests = Digests::default();
        for index in 0..=DIGESTS_KEPT as u64 {
            digests.push(Digest { index, value: 7 });
        }
        assert_eq!([digests.at(0), digests.at(1)], [None, Some(7)]);
    }
}
