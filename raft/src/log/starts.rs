//! Starts of a data directory, and the progress that it has seen of the directories of other
//! replicas.
//!
//! A directory that is replaced by an older copy has lost votes and entries that its replica
//! acknowledged. The directory cannot notice that by itself, but a replica that saw it later can:
//! each directory records how far each of its starts got, and every message says how far the
//! receiver was last seen. Further starts of the copy do not hide the gap, because they only add
//! records.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::str::FromStr;
use std::sync::{Arc, Weak};

use bytes::Buf;
use parking_lot::Mutex;

use crate::log::codec::CodecError;
use crate::log::engine::{Engine, EngineError, KeyRange, Table, WriteBatch};
use crate::log::meta::{self, MetaError};

/// Number of starts that a directory records. A replica that last saw an older one cannot judge it.
const STARTS_KEPT: u64 = 10_000;

/// Point in the history of a data directory.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Progress {
    /// Number of the start.
    pub(crate) incarnation: u64,
    /// Random number of the start, which differs between copies that reach the same incarnation.
    pub(crate) nonce: u64,
    /// Number of the newest write that survives a power loss.
    pub(crate) synced: u64,
}

impl Progress {
    /// Returns true if both belong to the same start of the same copy.
    pub(crate) fn is_same_start(self, other: Self) -> bool {
        (self.incarnation, self.nonce) == (other.incarnation, other.nonce)
    }

    fn encode(self) -> Vec<u8> {
        [self.incarnation, self.nonce, self.synced].map(u64::to_be_bytes).concat()
    }

    fn decode(mut row: &[u8]) -> Result<Self, CodecError> {
        let mut next = || row.try_get_u64().or(Err(CodecError::Missing("progress")));
        Ok(Self { incarnation: next()?, nonce: next()?, synced: next()? })
    }
}

impl fmt::Display for Progress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}.{}", self.incarnation, self.nonce, self.synced)
    }
}

impl FromStr for Progress {
    type Err = ();

    fn from_str(text: &str) -> Result<Self, ()> {
        let mut parts = text.splitn(3, '.');
        let mut next = || parts.next().and_then(|part| part.parse().ok()).ok_or(());
        Ok(Self { incarnation: next()?, nonce: next()?, synced: next()? })
    }
}

/// Starts of this directory, and the progress seen of other replicas. The default has no directory.
#[derive(Debug, Default)]
pub(crate) struct Starts {
    /// Weak, so that the database can be closed.
    engine: Option<Weak<dyn Engine>>,
    /// This start, at its first sync.
    current: Progress,
    /// Earlier starts at their end, by incarnation.
    ended: BTreeMap<u64, Progress>,
    seen: Mutex<Seen>,
    /// Progress that others have seen of a copy of this directory.
    overruled: Mutex<Seen>,
}

#[derive(Debug, Default)]
struct Seen {
    by_replica: BTreeMap<u64, Progress>,
    /// Replicas whose row is outdated.
    changed: BTreeSet<u64>,
}

impl Seen {
    fn load(engine: &dyn Engine, prefix: &[u8]) -> Result<Self, MetaError> {
        Ok(Self { by_replica: read(engine, prefix)?, changed: BTreeSet::new() })
    }

    fn set(&mut self, replica: u64, progress: Progress) {
        if self.by_replica.insert(replica, progress) != Some(progress) {
            self.changed.insert(replica);
        }
    }

    fn forget(&mut self, removed: &BTreeSet<u64>) {
        for replica in removed {
            if self.by_replica.remove(replica).is_some() {
                self.changed.insert(*replica);
            }
        }
    }

    fn flush(&mut self, prefix: &[u8], batch: &mut WriteBatch) {
        while let Some(replica) = self.changed.pop_first() {
            let row = key(prefix, replica);
            match self.by_replica.get(&replica) {
                Some(progress) => batch.put(Table::Meta, row, progress.encode()),
                None => batch.delete(Table::Meta, row),
            }
        }
    }
}

impl Starts {
    /// Records a new start, durable on return. `written` is the number of the newest write at the
    /// time when the database was opened.
    pub(crate) fn begin(engine: &Arc<dyn Engine>, written: u64) -> Result<Self, MetaError> {
        let previous = match engine.value(Table::Meta, meta::INCARNATION)? {
            Some(row) => <[u8; 8]>::try_from(&row[..])
                .map(u64::from_le_bytes)
                .or(Err(CodecError::Missing("incarnation")))?,
            None => 0,
        };
        let incarnation = previous.saturating_add(1);
        let mut current =
            Progress { incarnation, nonce: uuid::Uuid::new_v4().as_u64_pair().1, synced: written };
        let mut ended = read(&**engine, meta::START_PREFIX)?;
        let mut batch = WriteBatch::new();
        if let Some(last) = ended.get_mut(&previous) {
            last.synced = written;
            batch.put(Table::Meta, key(meta::START_PREFIX, previous), last.encode());
        }
        if let Some(oldest) = incarnation.checked_sub(STARTS_KEPT) {
            ended.remove(&oldest);
            batch.delete(Table::Meta, key(meta::START_PREFIX, oldest));
        }
        let row = key(meta::START_PREFIX, incarnation);
        batch.put(Table::Meta, row, current.encode());
        let count = incarnation.to_le_bytes().to_vec();
        batch.put(Table::Meta, meta::INCARNATION, count);
        engine.write(batch)?;
        engine.sync()?;
        current.synced = engine.synced();
        let seen = Mutex::new(Seen::load(&**engine, meta::SEEN_PREFIX)?);
        let overruled = Mutex::new(Seen::load(&**engine, meta::OVERRULED_PREFIX)?);
        Ok(Self { engine: Some(Arc::downgrade(engine)), current, ended, seen, overruled })
    }

    /// Returns the number of starts of this directory, including this one.
    pub(crate) fn incarnation(&self) -> u64 {
        self.current.incarnation
    }

    /// Returns the progress of this directory.
    pub(crate) fn progress(&self) -> Progress {
        let synced = self.engine().map(|engine| engine.synced());
        Progress { synced: synced.unwrap_or(self.current.synced), ..self.current }
    }

    /// Returns false if this directory was seen at a point that is not part of its history.
    pub(crate) fn has_reached(&self, seen: Progress) -> bool {
        let Some(engine) = self.engine() else {
            // A closed directory acknowledges nothing.
            return true;
        };
        if seen.incarnation == 0 {
            // A request of `cluster recover`, which does not start the directory.
            return true;
        }
        if seen.is_same_start(self.current) {
            return seen.synced <= engine.synced();
        }
        match self.ended.get(&seen.incarnation) {
            Some(end) => end.is_same_start(seen) && seen.synced <= end.synced,
            None => seen.incarnation.saturating_add(STARTS_KEPT) <= self.incarnation(),
        }
    }

    /// Returns the furthest progress seen of another replica.
    pub(crate) fn seen(&self, replica: u64) -> Option<Progress> {
        self.seen.lock().by_replica.get(&replica).copied()
    }

    /// Returns the replicas whose progress is known.
    pub(crate) fn seen_replicas(&self) -> BTreeSet<u64> {
        self.seen.lock().by_replica.keys().copied().collect()
    }

    /// Records the progress of another replica. A later start replaces the known one only if
    /// `continues` returns true for the known one. Returns false if the progress is not accepted.
    pub(crate) fn observe(
        &self,
        replica: u64,
        progress: Progress,
        continues: impl FnOnce(Progress) -> bool,
    ) -> bool {
        let mut seen = self.seen.lock();
        match seen.by_replica.get(&replica).copied() {
            Some(known) if known.is_same_start(progress) => {
                if progress.synced <= known.synced {
                    return true;
                }
            }
            Some(known) if progress.incarnation <= known.incarnation || !continues(known) => {
                return false;
            }
            Some(_) | None => {}
        }
        seen.set(replica, progress);
        true
    }

    /// Records that a quorum accepts this directory, although `witness` has `seen` another history.
    pub(crate) fn overrule(&self, witness: u64, seen: Progress) {
        self.overruled.lock().set(witness, seen);
    }

    /// Returns true if this or an earlier start has overruled the claim, whoever made it then.
    pub(crate) fn is_overruled(&self, seen: Progress) -> bool {
        let overruled = self.overruled.lock();
        overruled.by_replica.values().any(|known| known.is_same_start(seen))
    }

    /// Deletes the progress of removed replicas.
    pub(crate) fn forget(&self, removed: &BTreeSet<u64>) {
        self.seen.lock().forget(removed);
        self.overruled.lock().forget(removed);
    }

    /// Adds the progress seen since the last call to a batch. Every vote and acknowledgement that
    /// has an effect is followed by an applied entry, whose batch is passed here.
    pub(crate) fn flush(&self, batch: &mut WriteBatch) {
        self.seen.lock().flush(meta::SEEN_PREFIX, batch);
        self.overruled.lock().flush(meta::OVERRULED_PREFIX, batch);
    }

    /// Records that this directory must never start again, durable on return. Blocks on the disk.
    pub(crate) fn refuse(&self, reason: &str) -> Result<(), EngineError> {
        let Some(engine) = self.engine() else {
            return Ok(());
        };
        let mut batch = WriteBatch::new();
        batch.put(Table::Meta, meta::REFUSED, reason.to_owned());
        engine.write(batch)?;
        engine.sync()
    }

    fn engine(&self) -> Option<Arc<dyn Engine>> {
        self.engine.as_ref()?.upgrade()
    }
}

/// Reads the rows with this prefix, by the number that follows it.
fn read(engine: &dyn Engine, prefix: &[u8]) -> Result<BTreeMap<u64, Progress>, MetaError> {
    let range = KeyRange { lower: key(prefix, 0), upper: Some(key(prefix, u64::MAX)) };
    let mut rows = BTreeMap::new();
    for row in engine.rows(Table::Meta, range) {
        let (key, value) = row?;
        let number = key
            .strip_prefix(prefix)
            .unwrap_or_default()
            .try_get_u64()
            .or(Err(CodecError::Missing("number of a progress row")))?;
        rows.insert(number, Progress::decode(&value)?);
    }
    Ok(rows)
}

fn key(prefix: &[u8], number: u64) -> Vec<u8> {
    [prefix, &number.to_be_bytes()].concat()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::log::engine::sim::SimEngine;

    /// Running start of a directory.
    struct Running {
        disk: Arc<SimEngine>,
        starts: Starts,
    }

    impl Running {
        fn start(disk: SimEngine) -> Self {
            let disk = Arc::new(disk);
            let engine: Arc<dyn Engine> = disk.clone();
            let starts = Starts::begin(&engine, disk.written()).unwrap();
            Self { disk, starts }
        }

        /// Starts a copy of what the directory has synced.
        fn restart(&self) -> Self {
            Self::start(self.disk.crash(0))
        }

        fn write(&self) -> Progress {
            let mut batch = WriteBatch::new();
            self.starts.flush(&mut batch);
            self.disk.write(batch).unwrap();
            self.disk.sync().unwrap();
            self.starts.progress()
        }
    }

    #[test]
    fn a_directory_has_reached_all_of_its_own_history() {
        let first = Running::start(SimEngine::default());
        let seen = first.write();
        first.disk.write(WriteBatch::new()).unwrap();
        assert!(first.starts.has_reached(seen));
        assert!(first.restart().restart().starts.has_reached(seen));
    }

    #[test]
    fn a_damaged_start_counter_does_not_begin_anew() {
        for damaged in [&b"short"[..], b"longer than it is"] {
            let engine: Arc<dyn Engine> = Arc::new(SimEngine::default());
            let mut batch = WriteBatch::new();
            batch.put(Table::Meta, meta::INCARNATION, damaged);
            engine.write(batch).unwrap();
            assert!(Starts::begin(&engine, 0).is_err());
        }
    }

    #[test]
    fn an_old_copy_is_recognised_however_often_it_starts() {
        let first = Running::start(SimEngine::default());
        let mut copy = first.restart();
        let in_same_start = first.write();
        let in_later_start = first.restart().write();
        for _ in 0..5 {
            copy.write();
            copy.write();
            assert!(!copy.starts.has_reached(in_same_start));
            assert!(!copy.starts.has_reached(in_later_start));
            copy = copy.restart();
        }
    }

    #[test]
    fn the_progress_seen_of_others_survives_a_restart() {
        let witness = Running::start(SimEngine::default());
        let other = Running::start(SimEngine::default());
        let seen = other.write();
        let next = other.restart().write();
        assert!(witness.starts.observe(3, seen, |_| false));
        witness.write();
        let witness = witness.restart();
        assert_eq!(witness.starts.seen(3), Some(seen));
        assert!(!witness.starts.observe(3, next, |_| false));
        assert!(witness.starts.observe(3, next, |known| known == seen));
        assert!(!witness.starts.observe(3, seen, |_| true), "an older start");
        assert_eq!(next.to_string().parse(), Ok(next));
    }
}
