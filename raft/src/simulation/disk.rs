//! Disk of a replica. It reports votes, and can lose power during an install of a snapshot.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use bytes::Bytes;

use crate::log::engine::sim::SimEngine;
use crate::log::engine::synced::SyncedMark;
use crate::log::engine::{
    Engine, EngineError, KeyRange, KeyValue, Read, Rows, Table, Write, WriteBatch,
};
use crate::log::meta;
use crate::world::{chance, random, violation, voted};

/// Disk as used by one start of a replica.
pub(super) struct Disk {
    id: u64,
    disk: Arc<SimEngine>,
    /// Number of writes and syncs until the power fails.
    left: AtomicU64,
    /// True if the power may fail.
    is_armed: AtomicBool,
    synced: SyncedMark,
}

impl Disk {
    /// Opens the disk for a start of the replica. The marker of the newest synced write is in
    /// `folder`.
    pub(super) fn open(id: u64, disk: Arc<SimEngine>, folder: &Path) -> Self {
        let synced = SyncedMark::open(folder).expect("marker of synced writes can be opened");
        if let Err(error) = synced.check(disk.written()) {
            violation(format!("synced: replica {id}: {}", crate::chain(&error)));
        }
        Self {
            id,
            disk,
            left: AtomicU64::new(u64::MAX),
            is_armed: AtomicBool::new(false),
            synced,
        }
    }

    /// Allows power failures from now on; the start of the replica must complete without one.
    pub(super) fn arm(&self) {
        self.is_armed.store(true, Ordering::Relaxed);
    }

    pub(super) fn has_lost_power(&self) -> bool {
        self.left.load(Ordering::Relaxed) == 0
    }

    fn step(&self, step: &'static str) -> Result<(), EngineError> {
        match self.left.load(Ordering::Relaxed) {
            0 => Err(EngineError::new(step, io::Error::other("no power"))),
            u64::MAX => Ok(()),
            left => {
                self.left.store(left - 1, Ordering::Relaxed);
                Ok(())
            }
        }
    }

    fn look(&self, write: &Write) {
        match write {
            Write::Put(Table::Meta, key, _) if key.as_ref() == meta::VOTE => voted(self.id),
            // Only an install of a snapshot clears the state.
            Write::DeleteRange(Table::State, ..)
                if self.is_armed.load(Ordering::Relaxed) && chance(30) =>
            {
                self.left.store(random(1..8), Ordering::Relaxed);
            }
            Write::Put(..) | Write::Delete(..) | Write::DeleteRange(..) => {}
        }
    }
}

impl Read for Disk {
    fn value(&self, table: Table, key: &[u8]) -> Result<Option<Bytes>, EngineError> {
        self.disk.value(table, key)
    }

    fn rows(&self, table: Table, range: KeyRange) -> Rows<'_> {
        self.disk.rows(table, range)
    }

    fn last(&self, table: Table, range: KeyRange) -> Result<Option<KeyValue>, EngineError> {
        self.disk.last(table, range)
    }
}

impl Engine for Disk {
    fn write(&self, batch: WriteBatch) -> Result<(), EngineError> {
        self.step("write")?;
        let writes = batch.clone().into_writes();
        writes.iter().for_each(|write| self.look(write));
        self.disk.write(batch)
    }

    fn sync(&self) -> Result<(), EngineError> {
        self.step("sync")?;
        let written = self.disk.written();
        self.disk.sync()?;
        self.synced.note(written)
    }

    fn written(&self) -> u64 {
        self.disk.written()
    }

    fn synced(&self) -> u64 {
        self.disk.synced()
    }

    fn view(&self) -> Box<dyn Read + '_> {
        self.disk.view()
    }

    fn close(&self) -> Result<(), EngineError> {
        self.sync()
    }
}
