//! Table of tasks that wait for one value each.

use std::collections::BTreeMap;

use parking_lot::Mutex;
use tokio::sync::oneshot;

/// Waiting tasks by key. An entry lasts no longer than the task waits.
pub(super) struct Pending<K, T>(Mutex<BTreeMap<K, oneshot::Sender<T>>>);

/// Entry of a waiting task; dropping it removes the entry.
pub(super) struct Waiter<'a, K: Ord, T> {
    table: &'a Pending<K, T>,
    key: K,
    pub(super) value: oneshot::Receiver<T>,
}

impl<K: Ord + Copy, T> Pending<K, T> {
    pub(super) fn new() -> Self {
        Self(Mutex::default())
    }

    pub(super) fn enter(&self, key: K) -> Waiter<'_, K, T> {
        let (sender, value) = oneshot::channel();
        self.0.lock().insert(key, sender);
        Waiter { table: self, key, value }
    }

    /// Passes a value to the task that waits for it; returns false if there is none.
    pub(super) fn complete(&self, key: K, value: T) -> bool {
        let sender = self.0.lock().remove(&key);
        sender.is_some_and(|sender| sender.send(value).is_ok())
    }
}

impl<K: Ord, T> Drop for Waiter<'_, K, T> {
    fn drop(&mut self) {
        self.table.0.lock().remove(&self.key);
    }
}
