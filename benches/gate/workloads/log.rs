//! Consensus layer of a single replica without storage: it applies each command at once.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use futures::FutureExt;
use futures::future::{BoxFuture, ready};
use hydrascale_cluster::{Consensus, Machine, ProposeError, ReadError};
use hydrascale_raft::{ApplyContext, FEATURE_LEVELS, Outage, Row, RowWrite, StateMachine, Status};
use hydrascale_types::Timestamp;
use parking_lot::Mutex;

/// Time of all commands and netmaps.
pub(super) const NOW: Timestamp = Timestamp::from_unix_ms(1_800_000_000_000);

/// State machine with the row writes of all commands so far.
#[derive(Default)]
pub(super) struct Log {
    pub(super) machine: Arc<Machine>,
    writes: Mutex<Vec<RowWrite>>,
}

impl Log {
    /// Returns the rows that a store would contain, in key order.
    pub(super) fn rows(&self) -> Vec<Row> {
        let mut rows = BTreeMap::new();
        for write in self.writes.lock().iter() {
            match write {
                RowWrite::Put(row) => rows.insert(row.key.clone(), row.clone()),
                RowWrite::Delete(key) => rows.remove(key),
            };
        }
        rows.into_values().collect()
    }

    /// Returns the size of all row writes so far, in bytes.
    pub(super) fn written_bytes(&self) -> usize {
        let len = |write: &RowWrite| match write {
            RowWrite::Put(row) => row.key.len() + row.value.len(),
            RowWrite::Delete(key) => key.len(),
        };
        self.writes.lock().iter().map(len).sum()
    }

    fn commit(&self, command: &[u8]) -> Result<Bytes, ProposeError> {
        let context = ApplyContext {
            index: self.machine.applied_index() + 1,
            now_ms: NOW.unix_ms(),
            level: FEATURE_LEVELS.max,
        };
        let applied = self.machine.apply(&context, command);
        let effects =
            applied.map_err(|error| ProposeError::Unavailable { reason: error.to_string() })?;
        self.writes.lock().extend(effects.writes);
        self.machine.publish(context.index);
        Ok(effects.outcome)
    }
}

impl Consensus for Log {
    fn propose(&self, command: Bytes, _level: u32) -> BoxFuture<'_, Result<Bytes, ProposeError>> {
        async move { self.commit(&command) }.boxed()
    }

    fn read_index(&self) -> BoxFuture<'_, Result<u64, ReadError>> {
        ready(Ok(self.machine.applied_index())).boxed()
    }

    fn status(&self) -> Status {
        Status { quorum: true, feature_level: Some(FEATURE_LEVELS.max), ..Status::default() }
    }

    fn now(&self) -> Timestamp {
        NOW
    }

    fn outage(&self) -> Option<Outage> {
        None
    }
}
