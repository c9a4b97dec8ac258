//! Raft log and vote on the storage engine.
//!
//! A write is an unsynced batch that is visible to readers at once. [`sync::SyncThread`] syncs it
//! together with all other pending writes and only then completes its callback. Votes go through
//! the same thread, so that no vote becomes durable before an earlier append. Any error on this
//! path terminates the process (see [`crate::fatal`]); nothing is retried.

pub(crate) mod cache;
mod reader;
pub(crate) mod sync;
#[cfg(test)]
mod tests;

use std::io;
use std::sync::Arc;

use openraft::LogState;
use openraft::storage::{IOFlushed, RaftLogStorage};
use parking_lot::Mutex;
use prost::Message;

use self::cache::EntryCache;
pub(crate) use self::reader::{LogReader, Tail, log_behind};
use self::sync::{SyncQueue, Waiter};
use crate::fatal::{IoErrorHandler, stopped};
use crate::log::codec::{self, Entry, LogId, Vote};
use crate::log::engine::{Engine, EngineError, Table, WriteBatch};
use crate::log::meta::{self, MetaError};
use crate::log::starts::Starts;
use crate::log::type_config::TypeConfig;

/// Implementation of openraft's log storage. Only openraft's core writes the log.
#[derive(Clone)]
pub(crate) struct LogStore {
    reader: LogReader,
    queue: SyncQueue,
    fatal: IoErrorHandler,
    sync_append: bool,
}

impl LogStore {
    /// Opens the log in `engine`. With `sync_append` every append waits for its fsync.
    pub(crate) fn open(
        engine: Arc<dyn Engine>,
        queue: SyncQueue,
        fatal: IoErrorHandler,
        sync_append: bool,
    ) -> Result<Self, MetaError> {
        let last_purged = meta::log_id(&*engine, meta::LAST_PURGED)?;
        let range = reader::range_from(last_purged.map_or(0, |id| id.index().saturating_add(1)));
        let last = match engine.last(Table::RaftLog, range)? {
            Some((key, row)) => Some(codec::decode_row(codec::log_index(&key)?, &row)?.log_id),
            None => last_purged,
        };
        let vote = meta::vote(&*engine)?;
        let tail = Tail { last_purged, last, cache: EntryCache::new(CACHE_BYTES), truncations: 0 };
        let reader = LogReader::new(engine, Arc::new(Mutex::new(tail)), Arc::new(Mutex::new(vote)));
        Ok(Self { reader, queue, fatal, sync_append })
    }

    /// Waits for a sync of the disk. With `writes` that sync has data, even if the log is idle,
    /// and stores what `starts` has seen of the other replicas.
    pub(crate) async fn check_disk(&self, writes: bool, starts: &Starts) -> io::Result<()> {
        if writes {
            let mut batch = WriteBatch::new();
            batch.put(Table::Meta, meta::DISK_CHECK, Vec::new());
            starts.flush(&mut batch);
            self.write("check the disk", batch)?;
        }
        self.queue.wait_synced().await
    }

    /// Writes a batch. An error terminates the process.
    fn write(&self, step: &'static str, batch: WriteBatch) -> io::Result<()> {
        if self.fatal.has_failed() {
            return Err(stopped());
        }
        self.reader.engine().write(batch).map_err(|error| self.fail(step, error))
    }

    fn fail(&self, step: &'static str, error: EngineError) -> io::Error {
        self.fatal.report(step, &error);
        error.into()
    }

    fn write_entries<I>(&self, entries: I) -> io::Result<()>
    where
        I: IntoIterator<Item = Entry>,
    {
        let mut batch = WriteBatch::new();
        let mut cached = Vec::new();
        for entry in entries {
            let row = codec::encode_row(&entry);
            cached.push((codec::compact(&entry), row.len().saturating_add(ENTRY_BYTES)));
            batch.put(Table::RaftLog, codec::log_key(entry.log_id.index()), row);
        }
        self.write("append to the log", batch)?;
        let mut tail = self.reader.tail().lock();
        for (entry, bytes) in cached {
            tail.last = Some(entry.log_id);
            tail.cache.push(entry, bytes);
        }
        Ok(())
    }

    fn write_purge(&self, upto: LogId) -> io::Result<()> {
        let first = {
            let mut tail = self.reader.tail().lock();
            let first = tail.last_purged.map_or(0, |id| id.index().saturating_add(1));
            tail.last_purged = Some(upto);
            if tail.last.is_none_or(|last| last.index() <= upto.index()) {
                tail.last = Some(upto);
            }
            tail.cache.purge(upto.index());
            first
        };
        let mut batch = WriteBatch::new();
        batch.put(Table::Meta, meta::LAST_PURGED, codec::log_id_to_proto(&upto).encode_to_vec());
        self.write("record the purge", batch)?;
        self.delete_rows(first, upto.index())
    }

    /// Deletes the existing rows from index `first` to `last`, both included, in bounded batches.
    ///
    /// Deletes each key: a range tombstone would slow down every later iterator over the log.
    fn delete_rows(&self, first: u64, last: u64) -> io::Result<()> {
        let engine = self.reader.engine();
        let mut batch = WriteBatch::new();
        let mut rows = 0_usize;
        for row in engine.rows(Table::RaftLog, reader::range(first, last.saturating_add(1))) {
            let (key, _) = row.map_err(|error| self.fail("read the log", error))?;
            batch.delete(Table::RaftLog, key);
            rows = rows.saturating_add(1);
            if rows == PURGE_STEP {
                rows = 0;
                self.write("purge the log", std::mem::take(&mut batch))?;
            }
        }
        if batch.is_empty() { Ok(()) } else { self.write("purge the log", batch) }
    }
}

impl RaftLogStorage<TypeConfig> for LogStore {
    type LogReader = LogReader;

    async fn get_log_state(&mut self) -> io::Result<LogState<TypeConfig>> {
        let tail = self.reader.tail().lock();
        Ok(LogState { last_purged_log_id: tail.last_purged, last_log_id: tail.last })
    }

    async fn get_log_reader(&mut self) -> LogReader {
        self.reader.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> io::Result<()> {
        let mut batch = WriteBatch::new();
        batch.put(Table::Meta, meta::VOTE, codec::vote_to_proto(vote).encode_to_vec());
        self.write("save the vote", batch)?;
        // Publish the vote before it is durable: readers that compare votes then stop early, never
        // late.
        *self.reader.vote().lock() = Some(*vote);
        self.queue.wait_synced().await
    }

    async fn save_committed(&mut self, committed: Option<LogId>) -> io::Result<()> {
        let Some(committed) = committed else {
            return Ok(());
        };
        let mut batch = WriteBatch::new();
        let value = codec::log_id_to_proto(&committed).encode_to_vec();
        batch.put(Table::Meta, meta::COMMITTED, value);
        self.write("save the committed index", batch)
    }

    async fn read_committed(&mut self) -> io::Result<Option<LogId>> {
        Ok(meta::log_id(&**self.reader.engine(), meta::COMMITTED)?)
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<TypeConfig>) -> io::Result<()>
    where
        I: IntoIterator<Item = Entry> + Send,
        I::IntoIter: Send,
    {
        if let Err(error) = self.write_entries(entries) {
            callback.io_completed(Err(io::Error::new(error.kind(), error.to_string())));
            return Err(error);
        }
        self.queue.send(Waiter::Append(callback)).await?;
        if self.sync_append { self.queue.wait_synced().await } else { Ok(()) }
    }

    async fn truncate_after(&mut self, last_log_id: Option<LogId>) -> io::Result<()> {
        let (first, last) = {
            let mut tail = self.reader.tail().lock();
            let keep = last_log_id.or(tail.last_purged);
            let first = keep.map_or(0, |id| id.index().saturating_add(1));
            let Some(last) = tail.last.map(|id| id.index()).filter(|last| *last >= first) else {
                return Ok(());
            };
            tail.last = keep;
            tail.truncations = tail.truncations.wrapping_add(1);
            tail.cache.truncate(first);
            (first, last)
        };
        // Use one batch, so that a crash leaves no gap; the next sync makes it durable.
        let mut batch = WriteBatch::new();
        for index in first..=last {
            batch.delete(Table::RaftLog, codec::log_key(index));
        }
        self.write("truncate the log", batch)
    }

    async fn purge(&mut self, log_id: LogId) -> io::Result<()> {
        self.write_purge(log_id)
    }
}

/// Size of a cached entry without its command, in bytes.
const ENTRY_BYTES: usize = size_of::<Entry>();
/// Size of the cache of the newest entries in bytes: replication to followers that keep up never
/// reads the disk.
const CACHE_BYTES: usize = 4 << 20;
/// Number of rows that a purge deletes per batch: limits the memory of one batch.
const PURGE_STEP: usize = 4096;
