//! Verification of an open store: would the next start succeed, and find the same state?

use tokio_util::sync::CancellationToken;

use super::OpenError;
use crate::log::digest::{Digests, row_hash};
use crate::log::engine::{Engine, KeyRange, Read, Table};
use crate::log::load::Position;
use crate::log::meta;

/// Reads all rows from the disk with their checksums, and compares the state with its digest in
/// memory. Blocks; returns early once `stop` is cancelled.
///
/// # Errors
/// The files are damaged or cannot be read.
pub(crate) fn verify(
    engine: &dyn Engine,
    digests: &Digests,
    stop: &CancellationToken,
) -> Result<(), OpenError> {
    engine.check_files()?;
    let mut compared = Ok(());
    engine.reread(&mut |view| compared = compare(view, digests, stop))?;
    compared
}

fn compare(view: &dyn Read, digests: &Digests, stop: &CancellationToken) -> Result<(), OpenError> {
    let position = Position::read(view)?;
    let index = position.index();
    // During a snapshot install the state is incomplete.
    let is_complete = view.value(Table::Meta, meta::INSTALLING)?.is_none();
    let expected = digests.at(index).filter(|_| is_complete);
    let mut found = position.now_ms.cast_unsigned();
    for table in Table::ALL {
        for row in view.rows(table, KeyRange::all()) {
            let (key, value) = row?;
            if stop.is_cancelled() {
                return Ok(());
            }
            if matches!(table, Table::State | Table::Cluster) {
                found = found.wrapping_add(row_hash(table, &key, &value));
            }
        }
    }
    match expected {
        Some(expected) if expected != found => Err(OpenError::Digest { index }),
        Some(_) | None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::path::{Path, PathBuf};

    use tempfile::TempDir;

    use super::*;
    use crate::log::digest::Digest;
    use crate::log::engine::WriteBatch;
    use crate::log::engine::rocks::RocksEngine;

    fn put(engine: &RocksEngine, key: u32, value: Vec<u8>) {
        let mut batch = WriteBatch::new();
        batch.put(Table::State, key.to_be_bytes().to_vec(), value);
        engine.write(batch).unwrap();
    }

    /// Returns an open database with one row in a table file, and one in its write-ahead log.
    fn filled(dir: &Path) -> RocksEngine {
        let engine = RocksEngine::open(dir).unwrap();
        put(&engine, 1, (0..20_000).map(|_| rand::random()).collect());
        engine.close().unwrap();
        drop(engine);
        let engine = RocksEngine::open(dir).unwrap();
        put(&engine, 2, vec![2; 1000]);
        engine.sync().unwrap();
        engine
    }

    fn check(engine: &RocksEngine, digests: &Digests) -> Result<(), OpenError> {
        verify(engine, digests, &CancellationToken::new())
    }

    fn file(dir: &Path, part: &str) -> PathBuf {
        let paths = fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path());
        let named = paths.filter(|path| path.file_name().unwrap().to_str().unwrap().contains(part));
        named.max().unwrap()
    }

    #[test]
    fn a_flipped_byte_and_a_deleted_or_emptied_file_are_found_while_the_database_is_open() {
        let flip = |path: &Path| {
            let mut bytes = fs::read(path).unwrap();
            let middle = bytes.len() / 2;
            bytes[middle] ^= 1;
            fs::write(path, bytes).unwrap();
        };
        let delete = |path: &Path| fs::remove_file(path).unwrap();
        let empty = |path: &Path| fs::write(path, []).unwrap();
        for part in [".log", ".sst", "MANIFEST", "CURRENT"] {
            for (kind, damage) in [flip, delete, empty].into_iter().enumerate() {
                let dir = TempDir::new().unwrap();
                let engine = filled(dir.path());
                check(&engine, &Digests::default()).unwrap();
                damage(&file(dir.path(), part));
                let found = check(&engine, &Digests::default());
                assert!(
                    found.as_ref().is_err_and(OpenError::is_damage),
                    "{part} {kind}: {found:?}"
                );
            }
        }
    }

    #[test]
    fn rows_that_differ_from_the_state_in_memory_are_found() {
        let dir = TempDir::new().unwrap();
        let engine = RocksEngine::open(dir.path()).unwrap();
        let digests = Digests::default();
        put(&engine, 1, vec![1]);
        let value = row_hash(Table::State, &1_u32.to_be_bytes(), &[1]);
        digests.push(Digest { index: 0, value });
        check(&engine, &digests).unwrap();
        put(&engine, 1, vec![2]);
        assert!(check(&engine, &digests).unwrap_err().is_damage());
    }

    #[test]
    fn flushes_and_compactions_during_a_check_are_not_damage() {
        let dir = TempDir::new().unwrap();
        let engine = filled(dir.path());
        std::thread::scope(|scope| {
            let writer = scope.spawn(|| {
                for key in 0..1500 {
                    put(&engine, key % 100, vec![key as u8; 40_000]);
                }
            });
            while !writer.is_finished() {
                engine.sync().unwrap();
                let found = check(&engine, &Digests::default());
                assert!(!found.as_ref().is_err_and(OpenError::is_damage), "{found:?}");
            }
        });
    }
}
