//! Cache of the newest log entries, limited in bytes.

use std::collections::VecDeque;

use crate::log::codec::Entry;

/// Consecutive entries up to the log's newest.
pub(crate) struct EntryCache {
    entries: VecDeque<(Entry, usize)>,
    bytes: usize,
    bytes_max: usize,
}

impl EntryCache {
    /// Creates a cache for up to `bytes_max` bytes of encoded entries.
    pub(crate) fn new(bytes_max: usize) -> Self {
        Self { entries: VecDeque::new(), bytes: 0, bytes_max }
    }

    /// Adds the log's new last entry of `bytes` encoded bytes, and removes the oldest entries if
    /// the cache is full.
    pub(crate) fn push(&mut self, entry: Entry, bytes: usize) {
        let index = entry.log_id.index();
        if self.last_index().is_some_and(|last| last.checked_add(1) != Some(index)) {
            self.entries.clear();
            self.bytes = 0;
        }
        self.entries.push_back((entry, bytes));
        self.bytes = self.bytes.saturating_add(bytes);
        while self.bytes > self.bytes_max {
            self.pop_front();
        }
    }

    /// Removes the entries from index `first`.
    pub(crate) fn truncate(&mut self, first: u64) {
        while self.last_index().is_some_and(|last| last >= first) {
            if let Some((_, bytes)) = self.entries.pop_back() {
                self.bytes = self.bytes.saturating_sub(bytes);
            }
        }
    }

    /// Removes the entries up to index `last`, included.
    pub(crate) fn purge(&mut self, last: u64) {
        while self.first_index().is_some_and(|first| first <= last) {
            self.pop_front();
        }
    }

    /// Returns entries from `start` to `end` (excluded; `None`: to the newest), up to `bytes_max`
    /// bytes but at least one; `None` if `start` is older than the cache.
    pub(crate) fn range(
        &self,
        start: u64,
        end: Option<u64>,
        bytes_max: usize,
    ) -> Option<Vec<Entry>> {
        let skip = usize::try_from(start.checked_sub(self.first_index()?)?).ok()?;
        let mut found = Vec::new();
        let mut total = 0_usize;
        for (entry, bytes) in self.entries.iter().skip(skip) {
            if end.is_some_and(|end| entry.log_id.index() >= end) {
                break;
            }
            total = total.saturating_add(*bytes);
            if total > bytes_max && !found.is_empty() {
                break;
            }
            found.push(entry.clone());
        }
        Some(found)
    }

    fn first_index(&self) -> Option<u64> {
        self.entries.front().map(|(entry, _)| entry.log_id.index())
    }

    fn last_index(&self) -> Option<u64> {
        self.entries.back().map(|(entry, _)| entry.log_id.index())
    }

    fn pop_front(&mut self) {
        if let Some((_, bytes)) = self.entries.pop_front() {
            self.bytes = self.bytes.saturating_sub(bytes);
        }
    }
}
