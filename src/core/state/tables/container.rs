//! Containers that keep the rows of a table in memory.

use std::borrow::Borrow;
use std::sync::Arc;

use hydrascale_machine::Row;
use imbl::OrdMap;

use super::Record;

/// Rows by key; the usual choice.
pub(super) type Map<R> = OrdMap<<R as Record>::Key, Arc<R>>;
/// Rows by key, without an allocation for each. For small rows: a write copies their neighbours.
pub(super) type InlineMap<R> = OrdMap<<R as Record>::Key, R>;
/// One row, which is absent until it is written.
pub(super) type Optional<R> = Option<Arc<R>>;
/// One row, which always exists in memory. It is stored only while its message is not empty.
pub(super) type Single<R> = Arc<R>;

pub(super) trait Container<R: Record> {
    /// `R` or `Arc<R>`.
    type Value;

    /// Inserts, replaces or removes a row, and returns the old one.
    fn set(&mut self, key: R::Key, new: Option<Self::Value>) -> Option<Self::Value>;

    /// Returns the encoded rows in key order.
    fn rows(&self) -> impl Iterator<Item = Row>;

    /// Returns false if [`Self::rows`] omits an empty message.
    fn stores_empty_row(&self) -> bool {
        true
    }
}

/// Returns the row inside a [`Container::Value`].
pub(super) fn row<R>(value: &Option<impl Borrow<R>>) -> Option<&R> {
    value.as_ref().map(Borrow::borrow)
}

impl<R: Record, V: Borrow<R> + Clone> Container<R> for OrdMap<R::Key, V> {
    type Value = V;

    fn set(&mut self, key: R::Key, new: Option<V>) -> Option<V> {
        match new {
            Some(new) => self.insert(key, new),
            None => self.remove(&key),
        }
    }

    fn rows(&self) -> impl Iterator<Item = Row> {
        self.iter()
            .map(|(key, row)| Row { key: R::stored_key(key), value: R::to_bytes(row.borrow()) })
    }
}

impl<R: Record<Key = ()>> Container<R> for Optional<R> {
    type Value = Arc<R>;

    fn set(&mut self, (): (), new: Self) -> Self {
        std::mem::replace(self, new)
    }

    fn rows(&self) -> impl Iterator<Item = Row> {
        self.as_deref().map(R::to_row).into_iter()
    }
}

impl<R: Record<Key = ()> + Default> Container<R> for Single<R> {
    type Value = Self;

    fn set(&mut self, (): (), new: Option<Self>) -> Option<Self> {
        Some(std::mem::replace(self, new.unwrap_or_default()))
    }

    fn rows(&self) -> impl Iterator<Item = Row> {
        std::iter::once(R::to_row(self)).filter(|row| !row.value.is_empty())
    }

    fn stores_empty_row(&self) -> bool {
        false
    }
}
