//! Check of the records in RocksDB's write-ahead logs and manifest, before RocksDB reads them.
//!
//! RocksDB 11.8.1 does not return from opening a database in which one of these files has certain
//! kinds of damage (`db/log_reader.cc`). So these files are checked first.
//! Both kinds of file consist of blocks of 32 KiB, which no record crosses (`db/log_format.h`):
//!
//! ```text
//! record   masked crc32c of type and data u32le | length of data u16le | type u8 | data
//! ```

use std::fs::{self, DirEntry, File, TryLockError};
use std::io::{self, Read};
use std::path::Path;

use rustix::fs::{Mode, OFlags};

use super::error::{Damage, EngineError, FILE, InUse};

/// Locks the database in `folder`, and cuts each of its write-ahead logs at the first invalid
/// record, where RocksDB would stop too. The lock lasts as long as the returned file.
///
/// # Errors
/// The database is open already, a file cannot be read or cut, or the manifest is damaged.
pub(super) fn lock_and_check(folder: &Path) -> Result<File, EngineError> {
    let lock = lock(folder)?;
    let failed = |error| EngineError::new("check the files of the database", error);
    // RocksDB reports a database whose manifest is not named or is missing.
    let current = fs::read_to_string(folder.join("CURRENT")).unwrap_or_default();
    for entry in fs::read_dir(folder).map_err(failed)? {
        let entry = entry.map_err(failed)?;
        let path = entry.path();
        if is_write_ahead_log(&entry) {
            if let Some(offset) = first_invalid(&path, |_| true).map_err(failed)? {
                cut(&path, offset).map_err(failed)?;
            }
        } else if path.file_name() == Some(current.trim_end().as_ref()) {
            let damaged = first_invalid(&path, |rest| !is_unfinished(rest));
            if let Some(offset) = damaged.map_err(failed)? {
                let damage = Damage::Manifest { offset };
                return Err(EngineError::new("check the manifest", damage));
            }
        }
    }
    Ok(lock)
}

/// Only regular files with a name such as `000027.log` count, so that no other file is ever cut.
fn is_write_ahead_log(entry: &DirEntry) -> bool {
    let name = entry.file_name();
    let number = name.to_str().and_then(|name| name.strip_suffix(".log"));
    number.is_some_and(|number| number.parse::<u64>().is_ok())
        && entry.file_type().is_ok_and(|kind| kind.is_file())
}

/// RocksDB takes its own lock too late for the check, and not at all to read.
fn lock(folder: &Path) -> Result<File, EngineError> {
    const STEP: &str = "lock the database";
    let file = File::options()
        .append(true)
        .create(true)
        .open(folder.join(FILE));
    let file = file.map_err(|error| EngineError::new(STEP, error))?;
    file.try_lock().map_err(|error| match error {
        TryLockError::Error(error) => EngineError::new(STEP, error),
        TryLockError::WouldBlock => EngineError::new(STEP, InUse),
    })?;
    Ok(file)
}

/// Returns the position of the first invalid record that `counts`, which is given the rest of the
/// record's block. After another invalid record, the search continues with the next block.
fn first_invalid(path: &Path, counts: fn(&[u8]) -> bool) -> io::Result<Option<u64>> {
    let file = File::open(path)?;
    let mut block = Vec::new();
    let mut block_end = 0_u64;
    while (&file).take(BLOCK_BYTES).read_to_end(&mut block)? > 0 {
        block_end = block_end.saturating_add(block.len() as u64);
        if let Some(rest) = from_first_invalid(&block).filter(|rest| counts(rest)) {
            return Ok(Some(block_end.saturating_sub(rest.len() as u64)));
        }
        block.clear();
    }
    Ok(None)
}

/// Returns the block from its first record with a wrong length or checksum.
fn from_first_invalid(block: &[u8]) -> Option<&[u8]> {
    let mut rest = block;
    // Fewer bytes than a header are the padding of a block.
    while let [a, b, c, d, low, high, kind, behind @ ..] = rest {
        let sum = u32::from_le_bytes([*a, *b, *c, *d]);
        match behind.split_at_checked(u16::from_le_bytes([*low, *high]).into()) {
            Some((data, next)) if checksum(*kind, data) == sum => rest = next,
            _ => return Some(rest),
        }
    }
    None
}

/// Returns true for what a power loss leaves of a write: zeros, or the start of a record of a whole
/// write or of a fragment. RocksDB decides whether a manifest may have it at that position.
fn is_unfinished(rest: &[u8]) -> bool {
    match rest {
        [_, _, _, _, low, high, 1..=4, behind @ ..] => {
            behind.len() < u16::from_le_bytes([*low, *high]).into()
        }
        _ => rest.iter().all(|byte| *byte == 0),
    }
}

fn checksum(kind: u8, data: &[u8]) -> u32 {
    let sum = crc32c::crc32c_append(crc32c::crc32c(&[kind]), data);
    sum.rotate_right(15).wrapping_add(CHECKSUM_MASK)
}

/// Cuts the file after the first byte of the record at `offset`. RocksDB then knows that the file
/// lost its end, and does not continue with a later write-ahead log behind a gap.
fn cut(path: &Path, offset: u64) -> io::Result<()> {
    let file = rustix::fs::open(path, OFlags::WRONLY | OFlags::NOFOLLOW, Mode::empty())?;
    File::from(file).set_len(offset.saturating_add(1))
}

const BLOCK_BYTES: u64 = 32 << 10;
/// Constant that RocksDB adds to a stored checksum (`util/crc32c.h`).
const CHECKSUM_MASK: u32 = 0xa282_ead8;

#[cfg(test)]
mod tests {
    use std::path::PathBuf;

    use super::super::rocks::RocksEngine;
    use super::super::{Engine, Table, WriteBatch, is_damage};
    use super::*;

    /// Opens a database whose write-ahead log has a record of several blocks and then a short one.
    /// Returns it with the position of the short record.
    fn written(folder: &Path) -> (RocksEngine, u64) {
        let engine = RocksEngine::open(folder).unwrap();
        let put = |bytes| {
            let mut batch = WriteBatch::new();
            batch.put(Table::State, "key", vec![1; bytes]);
            engine.write(batch).unwrap();
        };
        put(100_000);
        let last = length(&file(folder, ".log"));
        put(100);
        (engine, last)
    }

    fn file(folder: &Path, part: &str) -> PathBuf {
        let mut paths = fs::read_dir(folder).unwrap().map(|entry| entry.unwrap());
        let found = paths.find(|entry| entry.file_name().to_str().unwrap().contains(part));
        found.unwrap().path()
    }

    fn length(path: &Path) -> u64 {
        fs::metadata(path).unwrap().len()
    }

    fn flip_last_byte(path: &Path) {
        let mut bytes = fs::read(path).unwrap();
        *bytes.last_mut().unwrap() ^= 1;
        fs::write(path, bytes).unwrap();
    }

    #[test]
    fn a_start_cannot_hang_at_a_damaged_record_because_rocksdb_never_reads_it() {
        let folder = tempfile::tempdir().unwrap();
        let (_, last) = written(folder.path());
        let log = file(folder.path(), ".log");
        assert!(first_invalid(&log, |_| true).unwrap().is_none());
        flip_last_byte(&log);
        RocksEngine::read_only(folder.path(), &[Table::State]).unwrap();
        assert_eq!(length(&log), last + 1);
        assert_eq!(RocksEngine::open(folder.path()).unwrap().written(), 1);
    }

    #[test]
    fn the_files_of_an_open_database_are_not_cut() {
        let folder = tempfile::tempdir().unwrap();
        let (_engine, _) = written(folder.path());
        let log = file(folder.path(), ".log");
        let before = length(&log);
        flip_last_byte(&log);
        let refused = RocksEngine::open(folder.path()).err().unwrap();
        assert!(refused.is_in_use());
        assert_eq!(length(&log), before);
    }

    #[test]
    fn other_files_and_the_targets_of_links_are_not_cut() {
        let folder = tempfile::tempdir().unwrap();
        let notes = folder.path().join("notes.log");
        fs::write(&notes, "the notes of an operator").unwrap();
        std::os::unix::fs::symlink(&notes, folder.path().join("000001.log")).unwrap();
        lock_and_check(folder.path()).unwrap();
        assert_eq!(length(&notes), 24);
    }

    #[test]
    fn a_manifest_may_end_with_zeros_but_is_refused_with_a_wrong_checksum() {
        let folder = tempfile::tempdir().unwrap();
        drop(written(folder.path()));
        let manifest = file(folder.path(), "MANIFEST");
        let whole = fs::read(&manifest).unwrap();
        flip_last_byte(&manifest);
        let refused = RocksEngine::open(folder.path()).err().unwrap();
        assert!(is_damage(&*refused.source));
        fs::write(&manifest, [whole, vec![0; 40_000]].concat()).unwrap();
        assert_eq!(RocksEngine::open(folder.path()).unwrap().written(), 2);
    }

    #[test]
    fn a_manifest_that_ends_within_a_record_is_left_to_rocksdb() {
        let folder = tempfile::tempdir().unwrap();
        drop(written(folder.path()));
        let manifest = file(folder.path(), "MANIFEST");
        let torn = length(&manifest) - 1;
        cut(&manifest, torn - 1).unwrap();
        lock_and_check(folder.path()).unwrap();
        assert_eq!(length(&manifest), torn);
    }
}
