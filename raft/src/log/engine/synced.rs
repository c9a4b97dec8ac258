//! File beside the database with the number of the newest write that is known to be synced.
//!
//! RocksDB treats a damaged record of its newest write-ahead log like the torn end that a power
//! loss leaves, and discards all later records. These may contain entries that this replica has
//! acknowledged. The number of the newest synced write distinguishes the two cases: a power loss
//! loses no synced write.
//!
//! ```text
//! SYNCED   sequence number u64le | crc32c of it u32le
//! ```
//!
//! The file is synced once, before the first write of the database. Afterwards it is written after
//! each sync and not synced itself. A power loss can leave it older than the log, never newer, so
//! that it never causes a healthy directory to be rejected. An empty file, or one filled with
//! zeros, proves nothing: a log with an invalid record is then refused.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};

use super::error::{Damage, EngineError, FILE};

const BYTES: usize = 12;

/// Mark of the newest synced write of one database.
pub(crate) struct SyncedMark {
    file: File,
    noted: AtomicU64,
    is_blank: bool,
}

impl SyncedMark {
    /// Opens the mark of the database in `dir`. Without the file nothing is known to be synced.
    pub(crate) fn open(dir: &Path) -> Result<Self, EngineError> {
        let failed = |error: io::Error| EngineError::new("open the synced mark", error);
        let mut options = File::options();
        options.read(true).write(true).create(true).truncate(false);
        let file = options.open(dir.join(FILE)).map_err(failed)?;
        let mut text = [0; BYTES];
        if file.metadata().map_err(failed)?.len() > 0 {
            file.read_exact_at(&mut text, 0)
                .map_err(|_| EngineError::new("check the synced mark", Damage::Mark))?;
        }
        let is_blank = text == [0; BYTES];
        let noted = AtomicU64::new(if is_blank { 0 } else { decode(text)? });
        Ok(Self { file, noted, is_blank })
    }

    /// Returns true if the file had no number when it was opened.
    pub(super) fn is_blank(&self) -> bool {
        self.is_blank
    }

    /// Gives a blank file a number durably, so that no power loss leaves it blank from now on.
    pub(super) fn establish(&self) -> Result<(), EngineError> {
        if !self.is_blank {
            return Ok(());
        }
        let written = self.file.write_all_at(&encode(0), 0);
        let synced = written.and_then(|()| self.file.sync_all());
        synced.map_err(|error| EngineError::new("write the synced mark", error))
    }

    /// Returns an error if the database ends before the newest synced write.
    pub(crate) fn check(&self, found: u64) -> Result<(), EngineError> {
        if found < self.newest() {
            let damage = Damage::Short { found, synced: self.newest() };
            return Err(EngineError::new("check the synced mark", damage));
        }
        Ok(())
    }

    /// Returns the number of the newest write that is known to be synced.
    pub(crate) fn newest(&self) -> u64 {
        self.noted.load(Ordering::Acquire)
    }

    /// Records that all writes up to `synced` survive a power loss.
    pub(crate) fn note(&self, synced: u64) -> Result<(), EngineError> {
        // A sync that only checks the disk must not write.
        if self.noted.fetch_max(synced, Ordering::AcqRel) == synced {
            return Ok(());
        }
        let written = self.file.write_all_at(&encode(synced), 0);
        written.map_err(|error| EngineError::new("write the synced mark", error))
    }
}

fn encode(synced: u64) -> [u8; BYTES] {
    let number = synced.to_le_bytes();
    let sum = crc32c::crc32c(&number).to_le_bytes();
    let mut bytes = [0; BYTES];
    for (place, byte) in bytes.iter_mut().zip(number.into_iter().chain(sum)) {
        *place = byte;
    }
    bytes
}

fn decode(bytes: [u8; BYTES]) -> Result<u64, EngineError> {
    let (number, _) = bytes.split_first_chunk().unwrap_or((&[0; 8], &[]));
    let synced = u64::from_le_bytes(*number);
    if encode(synced) == bytes {
        Ok(synced)
    } else {
        Err(EngineError::new("check the synced mark", Damage::Mark))
    }
}

#[cfg(test)]
mod tests {
    use super::super::is_damage;
    use super::*;

    #[test]
    fn a_database_that_ends_before_what_was_synced_is_refused() {
        let dir = tempfile::tempdir().unwrap();
        let mark = SyncedMark::open(dir.path()).unwrap();
        mark.check(0).unwrap();
        mark.note(17).unwrap();
        let mark = SyncedMark::open(dir.path()).unwrap();
        mark.check(17).unwrap();
        mark.check(18).unwrap();
        let refused = mark.check(16).unwrap_err();
        assert!(is_damage(&*refused.source));
        assert!(refused.source.to_string().contains("replace this replica"));
    }

    #[test]
    fn a_mark_whose_bytes_a_power_loss_took_refuses_no_healthy_directory() {
        let dir = tempfile::tempdir().unwrap();
        for left in [&[0; BYTES][..], &[]] {
            std::fs::write(dir.path().join(FILE), left).unwrap();
            SyncedMark::open(dir.path()).unwrap().check(0).unwrap();
        }
    }

    #[test]
    fn a_damaged_mark_is_refused() {
        let dir = tempfile::tempdir().unwrap();
        SyncedMark::open(dir.path()).unwrap().note(17).unwrap();
        let path = dir.path().join(FILE);
        let whole = std::fs::read(&path).unwrap();
        for place in 0..BYTES {
            let mut bytes = whole.clone();
            bytes[place] ^= 4;
            std::fs::write(&path, bytes).unwrap();
            assert!(SyncedMark::open(dir.path()).is_err());
        }
        std::fs::write(&path, &whole[..5]).unwrap();
        assert!(SyncedMark::open(dir.path()).is_err());
    }
}
