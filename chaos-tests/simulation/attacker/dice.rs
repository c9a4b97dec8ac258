//! Random choices of one step.

use std::cell::Cell;
use std::hash::{DefaultHasher, Hash, Hasher};

use crate::cluster::world::mix;

/// Source of choices that depend on the seed and the step, and not on earlier steps.
pub(super) struct Dice(Cell<u64>);

impl Dice {
    pub(super) const fn new(seed: u64, step: u64) -> Self {
        Self(Cell::new(mix(mix(seed, 0), step)))
    }

    pub(super) fn roll(&self) -> u64 {
        self.0.set(mix(self.0.get(), 1));
        self.0.get()
    }

    pub(super) fn chance(&self, percent: u64) -> bool {
        self.roll() % 100 < percent
    }

    /// Returns one of the items. It stays the same when other items are missing, so that most
    /// steps are unchanged when an earlier step is left out.
    pub(super) fn pick<T: Hash>(&self, items: impl IntoIterator<Item = T>) -> Option<T> {
        let roll = self.roll();
        items.into_iter().min_by_key(|item| {
            let mut hasher = DefaultHasher::new();
            (roll, item).hash(&mut hasher);
            hasher.finish()
        })
    }

    /// Returns one item of a list that is not empty.
    pub(super) fn of<T: Copy>(&self, items: &[T]) -> T {
        items[usize::try_from(self.roll() % items.len() as u64).unwrap()]
    }

    /// Returns each item with this chance.
    pub(super) fn some<T>(&self, percent: u64, items: impl IntoIterator<Item = T>) -> Vec<T> {
        let dice = Self(Cell::new(self.roll()));
        items.into_iter().filter(|_| dice.chance(percent)).collect()
    }
}
