//! Map whose values are computed once and shared.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};

use parking_lot::Mutex;

/// Map that computes the value of a key on its first use. Concurrent callers for the same key wait
/// for the value; callers for other keys do not.
#[derive(Debug)]
pub(super) struct OnceMap<K, V> {
    cells: Mutex<BTreeMap<K, Arc<OnceLock<V>>>>,
}

impl<K, V> Default for OnceMap<K, V> {
    fn default() -> Self {
        Self { cells: Mutex::default() }
    }
}

impl<K: Ord, V: Clone> OnceMap<K, V> {
    /// Returns the value of a key; computes it on first use.
    pub(super) fn get_or_make(&self, key: K, make: impl FnOnce() -> V) -> V {
        let cell = Arc::clone(self.cells.lock().entry(key).or_default());
        cell.get_or_init(make).clone()
    }

    /// Returns the value of a key if it has been computed.
    pub(super) fn get(&self, key: &K) -> Option<V> {
        let cell = self.cells.lock().get(key).map(Arc::clone);
        cell?.get().cloned()
    }

    /// Returns the number of keys used so far.
    #[cfg(test)]
    pub(super) fn len(&self) -> usize {
        self.cells.lock().len()
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;
    use std::thread;

    use super::*;

    #[test]
    fn a_value_being_computed_does_not_block_other_keys() {
        let map = Arc::new(OnceMap::default());
        let (begun, has_begun) = mpsc::channel();
        let (go_on, may_go_on) = mpsc::channel::<()>();
        let slow = Arc::clone(&map);
        let slow = thread::spawn(move || {
            slow.get_or_make(1, || {
                begun.send(()).unwrap();
                may_go_on.recv().unwrap();
                "slow"
            })
        });
        has_begun.recv().unwrap();
        assert_eq!(map.get_or_make(2, || "fast"), "fast");
        assert_eq!((map.get(&1), map.get(&2)), (None, Some("fast")));
        go_on.send(()).unwrap();
        assert_eq!(slow.join().unwrap(), "slow");
        assert_eq!(map.get_or_make(1, || "computed again"), "slow");
    }
}
