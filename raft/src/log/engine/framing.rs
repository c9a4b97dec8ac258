//! Check of the records in RocksDB's write-ahead logs and manifest, before RocksDB reads them.
//!
//! RocksDB 11.8.1 does not return from opening a database in which one of these files has certain
//! kinds of damage (`db/log_reader.cc`). So it is never given a record whose checksum is wrong.
//! Both kinds of file consist of blocks of 32 KiB, which no record crosses (`db/log_format.h`):
//!
//! ```text
//! record   masked crc32c of type and data u32le | length of data u16le | type u8 | data
//! ```

use std::fs::{self, File};
use std::io::{self, Read};
use std::path::Path;

use super::error::{Damage, EngineError};

/// Locks the database in `folder`, and cuts each of its write-ahead logs at the first invalid
/// record, where RocksDB would stop too. The lock lasts as long as the returned file.
///
/// Returns `None` and does nothing if the database is open already, which RocksDB then reports.
///
/// # Errors
/// A file cannot be read or cut, or the manifest has other damage than an incomplete end.
pub(super) fn lock_and_check(folder: &Path) -> Result<Option<File>, EngineError> {
    let failed = |error| EngineError::new("check the files of the database", error);
    let lock = File::open(folder).map_err(failed)?;
    if lock.try_lock().is_err() {
        return Ok(None);
    }
    // RocksDB reports a database whose manifest is not named or is missing.
    let current = fs::read_to_string(folder.join("CURRENT")).unwrap_or_default();
    for entry in fs::read_dir(folder).map_err(failed)? {
        let path = entry.map_err(failed)?.path();
        let is_manifest = path.file_name() == Some(current.trim_end().as_ref());
        if !is_manifest && path.extension() != Some("log".as_ref()) {
            continue;
        }
        match first_invalid(&path).map_err(failed)? {
            Some(invalid) if is_manifest && !invalid.is_incomplete_end => {
                let offset = invalid.offset;
                let damage = Damage::Manifest { offset };
                return Err(EngineError::new("check the manifest", damage));
            }
            Some(invalid) => cut(&path, invalid.offset).map_err(failed)?,
            None => {}
        }
    }
    Ok(Some(lock))
}

/// Record whose length or checksum is wrong.
struct Invalid {
    /// Position in the file, in bytes.
    offset: u64,
    /// True if the file ends within the record or with zeros, as a power loss can leave it.
    is_incomplete_end: bool,
}

fn first_invalid(path: &Path) -> io::Result<Option<Invalid>> {
    let file = File::open(path)?;
    let length = file.metadata()?.len();
    let mut block = Vec::new();
    let mut block_end = 0_u64;
    loop {
        block.clear();
        if (&file).take(BLOCK_BYTES).read_to_end(&mut block)? == 0 {
            return Ok(None);
        }
        block_end = block_end.saturating_add(block.len() as u64);
        if let Some((rest, is_incomplete)) = first_invalid_in(&block) {
            return Ok(Some(Invalid {
                offset: block_end.saturating_sub(rest.len() as u64),
                is_incomplete_end: is_incomplete && block_end == length,
            }));
        }
    }
}

/// Returns the block from its first invalid record on, and whether that record is incomplete.
fn first_invalid_in(block: &[u8]) -> Option<(&[u8], bool)> {
    let mut rest = block;
    // Fewer bytes than a header are the padding of a block.
    while let [a, b, c, d, low, high, kind, behind @ ..] = rest {
        let length = usize::from(u16::from_le_bytes([*low, *high]));
        let Some((data, next)) = behind.split_at_checked(length) else {
            return Some((rest, true));
        };
        if checksum(*kind, data) != u32::from_le_bytes([*a, *b, *c, *d]) {
            return Some((rest, rest.iter().all(|byte| *byte == 0)));
        }
        rest = next;
    }
    None
}

fn checksum(kind: u8, data: &[u8]) -> u32 {
    let sum = crc32c::crc32c_append(crc32c::crc32c(&[kind]), data);
    sum.rotate_right(15).wrapping_add(CHECKSUM_MASK)
}

/// Cuts the file after the first byte of the record at `offset`. RocksDB then knows that the file
/// lost its end, and does not continue with a later write-ahead log behind a gap.
fn cut(path: &Path, offset: u64) -> io::Result<()> {
    let file = File::options().write(true).open(path)?;
    file.set_len(offset.saturating_add(1))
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
        assert!(first_invalid(&log).unwrap().is_none());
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
        assert!(RocksEngine::open(folder.path()).is_err());
        assert_eq!(length(&log), before);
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
        fs::write(&manifest, [whole, vec![0; 20]].concat()).unwrap();
        assert_eq!(RocksEngine::open(folder.path()).unwrap().written(), 2);
    }
}
