//! Storage engine with injected disk failures and crashes.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use bytes::Bytes;

use super::{Engine, EngineError, KeyRange, KeyValue, Read, Rows, Table, WriteBatch};

/// Wrapper that forwards all calls to another engine until a fault is due.
pub(crate) struct FaultEngine {
    inner: Arc<dyn Engine>,
    fail_writes: AtomicBool,
    fail_syncs: AtomicBool,
    panic_in_views: AtomicBool,
    steps: AtomicU64,
    steps_max: AtomicU64,
    on_sync: Box<dyn Fn(SyncPhase) + Send + Sync>,
}

/// Phase of a sync, for observers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SyncPhase {
    /// The sync starts.
    Starts,
    /// The sync succeeded, but has not returned yet.
    Done,
}

impl FaultEngine {
    /// Creates a wrapper without faults.
    pub(crate) fn new(inner: Arc<dyn Engine>) -> Self {
        Self::observed(inner, Box::new(|_| ()))
    }

    /// Creates a wrapper without faults. `on_sync` is called before and after every sync.
    pub(crate) fn observed(
        inner: Arc<dyn Engine>,
        on_sync: Box<dyn Fn(SyncPhase) + Send + Sync>,
    ) -> Self {
        Self {
            inner,
            fail_writes: AtomicBool::new(false),
            fail_syncs: AtomicBool::new(false),
            panic_in_views: AtomicBool::new(false),
            steps: AtomicU64::new(0),
            steps_max: AtomicU64::new(u64::MAX),
            on_sync,
        }
    }

    /// Makes every later write fail.
    pub(crate) fn fail_writes(&self) {
        self.fail_writes.store(true, Ordering::SeqCst);
    }

    /// Makes every later sync fail, or succeed again.
    pub(crate) fn fail_syncs(&self, fail: bool) {
        self.fail_syncs.store(fail, Ordering::SeqCst);
    }

    /// Makes every later view panic.
    pub(crate) fn panic_in_views(&self) {
        self.panic_in_views.store(true, Ordering::SeqCst);
    }

    /// Simulates a crash after `steps` more writes and syncs: later ones have no effect.
    pub(crate) fn die_after(&self, steps: u64) {
        self.steps.store(0, Ordering::SeqCst);
        self.steps_max.store(steps, Ordering::SeqCst);
    }

    /// Returns the number of writes and syncs since the last [`Self::die_after`], including those
    /// without effect.
    pub(crate) fn steps(&self) -> u64 {
        self.steps.load(Ordering::SeqCst)
    }

    fn step(&self, step: &'static str, fail: &AtomicBool) -> Result<(), EngineError> {
        let done = self.steps.fetch_add(1, Ordering::SeqCst);
        if done >= self.steps_max.load(Ordering::SeqCst) || fail.load(Ordering::SeqCst) {
            return Err(EngineError::new(step, io::Error::other("injected fault")));
        }
        Ok(())
    }
}

impl Read for FaultEngine {
    fn value(&self, table: Table, key: &[u8]) -> Result<Option<Bytes>, EngineError> {
        self.inner.value(table, key)
    }

    fn rows(&self, table: Table, range: KeyRange) -> Rows<'_> {
        self.inner.rows(table, range)
    }

    fn last(&self, table: Table, range: KeyRange) -> Result<Option<KeyValue>, EngineError> {
        self.inner.last(table, range)
    }
}

impl Engine for FaultEngine {
    fn write(&self, batch: WriteBatch) -> Result<(), EngineError> {
        self.step("write", &self.fail_writes)?;
        self.inner.write(batch)
    }

    fn sync(&self) -> Result<(), EngineError> {
        (self.on_sync)(SyncPhase::Starts);
        self.step("sync", &self.fail_syncs)?;
        self.inner.sync()?;
        (self.on_sync)(SyncPhase::Done);
        Ok(())
    }

    fn written(&self) -> u64 {
        self.inner.written()
    }

    fn synced(&self) -> u64 {
        self.inner.synced()
    }

    fn view(&self) -> Box<dyn Read + '_> {
        assert!(!self.panic_in_views.load(Ordering::SeqCst), "injected panic");
        self.inner.view()
    }

    fn close(&self) -> Result<(), EngineError> {
        self.inner.close()
    }
}
