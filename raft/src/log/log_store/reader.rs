//! Reader of the log: reads from memory if the cache contains the range, else from the engine.

use std::fmt::Debug;
use std::io;
use std::ops::{Bound, RangeBounds};
use std::sync::Arc;

use futures::Stream;
use futures::stream::{self, BoxStream, StreamExt};
use openraft::alias::LeaderIdOf;
use openraft::errors::LeaderChanged;
use openraft::storage::{LeaderBoundedStreamError, LeaderBoundedStreamResult, RaftLogReader};
use parking_lot::Mutex;

use super::cache::EntryCache;
use crate::blocking;
use crate::log::codec::{self, Entry, LogId, Vote};
use crate::log::engine::{Engine, EngineError, KeyRange, KeyValue, Read, Table};
use crate::log::meta::MetaError;
use crate::log::type_config::TypeConfig;

/// Bounds and newest entries of the log, including entries that are not synced yet.
pub(crate) struct Tail {
    pub(crate) last_purged: Option<LogId>,
    pub(crate) last: Option<LogId>,
    pub(crate) cache: EntryCache,
    /// Number of truncations since the log was opened.
    pub(crate) truncations: u64,
}

/// Handle for reading the log. It is cheap to clone and sees every append at once.
#[derive(Clone)]
pub(crate) struct LogReader {
    engine: Arc<dyn Engine>,
    tail: Arc<Mutex<Tail>>,
    vote: Arc<Mutex<Option<Vote>>>,
}

impl LogReader {
    pub(crate) fn new(
        engine: Arc<dyn Engine>,
        tail: Arc<Mutex<Tail>>,
        vote: Arc<Mutex<Option<Vote>>>,
    ) -> Self {
        Self { engine, tail, vote }
    }

    pub(super) fn engine(&self) -> &Arc<dyn Engine> {
        &self.engine
    }

    pub(super) fn tail(&self) -> &Mutex<Tail> {
        &self.tail
    }

    pub(super) fn vote(&self) -> &Mutex<Option<Vote>> {
        &self.vote
    }

    /// Returns entries from `start` to `end` (excluded; `None`: to the newest), up to `bytes_max`
    /// bytes but at least one if any exists.
    async fn read(&self, start: u64, end: Option<u64>, bytes_max: usize) -> io::Result<Vec<Entry>> {
        if end.is_some_and(|end| start >= end) {
            return Ok(Vec::new());
        }
        if let Some(entries) = self.tail.lock().cache.range(start, end, bytes_max) {
            return Ok(entries);
        }
        let engine = Arc::clone(&self.engine);
        let read = move || read_rows(&*engine, start, end, bytes_max);
        blocking::run(read).await.map_err(io::Error::other)?
    }

    /// Like [`Self::read`], but returns no entries if `start` was purged or truncated, and an error if
    /// it is missing.
    ///
    /// A truncation can overtake openraft's replication: its tasks also run for a moment after this
    /// replica has lost the leadership. For an empty result they send a heartbeat, or they end.
    async fn read_from(&self, start: u64, end: u64) -> io::Result<Vec<Entry>> {
        let (last, truncations) = {
            let tail = self.tail.lock();
            (tail.last, tail.truncations)
        };
        if start >= end || last.is_none_or(|last| last.index() < start) {
            return Ok(Vec::new());
        }
        let entries = self.read(start, Some(end), APPEND_BYTES_MAX).await?;
        if entries.first().is_some_and(|entry| entry.log_id.index() == start) {
            return Ok(entries);
        }
        let tail = self.tail.lock();
        let is_purged = tail.last_purged.is_some_and(|purged| start <= purged.index());
        match is_purged || tail.truncations != truncations {
            true => Ok(Vec::new()),
            false => Err(missing_entry(start)),
        }
    }
}

impl RaftLogReader<TypeConfig> for LogReader {
    async fn try_get_log_entries<RB>(&mut self, range: RB) -> io::Result<Vec<Entry>>
    where
        RB: RangeBounds<u64> + Clone + Debug + Send,
    {
        let (start, end) = bounds(&range);
        self.read(start, end, usize::MAX).await
    }

    async fn read_vote(&mut self) -> io::Result<Option<Vote>> {
        Ok(*self.vote.lock())
    }

    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> io::Result<Vec<Entry>> {
        self.read_from(start, end).await
    }

    async fn entries_stream<RB>(
        &mut self,
        range: RB,
    ) -> impl Stream<Item = io::Result<Entry>> + Send
    where
        RB: RangeBounds<u64> + Clone + Debug + Send,
    {
        let (start, end) = bounds(&range);
        chunks(self.clone(), start, end).flat_map(|chunk| match chunk {
            Ok(entries) => stream::iter(entries).map(Ok).left_stream(),
            Err(error) => stream::iter([Err(error)]).right_stream(),
        })
    }

    async fn leader_bounded_stream<RB>(
        &mut self,
        leader: LeaderIdOf<TypeConfig>,
        range: RB,
    ) -> impl Stream<Item = LeaderBoundedStreamResult<TypeConfig>> + Send
    where
        RB: RangeBounds<u64> + Clone + Debug + Send,
    {
        let (start, end) = bounds(&range);
        let vote = Arc::clone(&self.vote);
        let changed = move || {
            let vote = *vote.lock();
            let same = vote.is_some_and(|vote| vote.leader_id == leader && vote.committed);
            if same { None } else { Some(LeaderChanged::new(leader, vote)) }
        };
        if let Some(error) = changed() {
            return stream::iter([Err(LeaderBoundedStreamError::from(error))]).boxed();
        }
        leader_entries(chunks(self.clone(), start, end), changed)
    }
}

/// Returns the chunks' entries until the vote changes to another leader.
///
/// The vote is compared after each read. If it still names the leader then, it did so during the
/// whole read: votes never return to an earlier leader, and the log is truncated only after a vote
/// for another leader.
fn leader_entries(
    chunks: BoxStream<'static, io::Result<Vec<Entry>>>,
    changed: impl Fn() -> Option<LeaderChanged<TypeConfig>> + Send + 'static,
) -> BoxStream<'static, LeaderBoundedStreamResult<TypeConfig>> {
    let items = chunks.map(move |chunk| match (chunk, changed()) {
        (_, Some(error)) => vec![Err(error.into())],
        (Err(error), None) => vec![Err(error.into())],
        (Ok(entries), None) => entries.into_iter().map(Ok).collect(),
    });
    let mut failed = false;
    items
        .flat_map(stream::iter)
        .take_while(move |item| {
            let take = !failed;
            failed = failed || item.is_err();
            std::future::ready(take)
        })
        .boxed()
}

/// Returns the entries of a range in chunks of bounded size. Ends at the end of the range or of the
/// log, or after an error.
fn chunks(
    reader: LogReader,
    start: u64,
    end: Option<u64>,
) -> BoxStream<'static, io::Result<Vec<Entry>>> {
    stream::unfold(Some(start), move |next| {
        let reader = reader.clone();
        async move {
            let start = next?;
            match reader.read(start, end, READ_BYTES_MAX).await {
                Ok(entries) => {
                    let last = entries.last()?.log_id.index();
                    Some((Ok(entries), last.checked_add(1)))
                }
                Err(error) => Some((Err(error), None)),
            }
        }
    })
    .boxed()
}

fn read_rows(
    engine: &dyn Engine,
    start: u64,
    end: Option<u64>,
    bytes_max: usize,
) -> io::Result<Vec<Entry>> {
    let range = end.map_or_else(|| range_from(start), |end| range(start, end));
    let mut entries: Vec<Entry> = Vec::new();
    let mut total = 0_usize;
    for row in engine.rows(Table::RaftLog, range) {
        let (key, row) = row?;
        let index = codec::log_index(&key)?;
        let previous = entries.last().map(|entry| entry.log_id.index());
        if previous.is_some_and(|previous| previous.checked_add(1) != Some(index)) {
            return Err(missing_entry(index));
        }
        total = total.saturating_add(row.len());
        if total > bytes_max && !entries.is_empty() {
            break;
        }
        entries.push(codec::decode_row(index, &row)?);
    }
    Ok(entries)
}

fn missing_entry(index: u64) -> io::Error {
    let message = format!("the log has a gap: an entry before or at index {index} is missing");
    io::Error::new(io::ErrorKind::InvalidData, message)
}

/// Returns the key range of the indices from `start` to `end` (excluded).
pub(super) fn range(start: u64, end: u64) -> KeyRange {
    KeyRange { lower: start.to_be_bytes().to_vec(), upper: Some(end.to_be_bytes().to_vec()) }
}

/// Returns the key range of all indices from `start`.
pub(super) fn range_from(start: u64) -> KeyRange {
    KeyRange { lower: start.to_be_bytes().to_vec(), upper: None }
}

fn bounds(range: &impl RangeBounds<u64>) -> (u64, Option<u64>) {
    let start = match range.start_bound() {
        Bound::Included(start) => *start,
        Bound::Excluded(start) => start.saturating_add(1),
        Bound::Unbounded => 0,
    };
    let end = match range.end_bound() {
        Bound::Included(end) => end.checked_add(1),
        Bound::Excluded(end) => Some(*end),
        Bound::Unbounded => None,
    };
    (start, end)
}

/// Maximum size in bytes of entries read at once.
const READ_BYTES_MAX: usize = 1 << 20;

/// Maximum size of an append request with several entries. None of them is stored before all have
/// arrived, which takes two seconds at 1 Mbit/s.
const APPEND_BYTES_MAX: usize = 256 << 10;

/// Returns the log's entries after `after`, in order.
pub(crate) fn log_behind(
    log: &dyn Read,
    after: Option<LogId>,
) -> impl Iterator<Item = Result<Entry, MetaError>> + '_ {
    let first = after.map_or(0, |id| id.index().saturating_add(1));
    let range = KeyRange { lower: codec::log_key(first).to_vec(), upper: None };
    let entry = |row: Result<KeyValue, EngineError>| -> Result<Entry, MetaError> {
        let (key, row) = row?;
        Ok(codec::decode_row(codec::log_index(&key)?, &row)?)
    };
    log.rows(Table::RaftLog, range).map(entry)
}
