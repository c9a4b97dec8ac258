//! Sets of small numbers as bits: nodes by index in the node table, terms, routes.

use std::ops::Range;

const BITS: usize = 64;

/// A set of numbers. It has no words beyond its greatest number, so that equal sets compare equal
/// and a node table can grow without changing its sets.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct NodeSet(Vec<u64>);

impl NodeSet {
    pub(crate) fn of(numbers: impl IntoIterator<Item = usize>) -> Self {
        let mut set = Self::default();
        for number in numbers {
            set.insert(number);
        }
        set
    }

    /// Returns the set with these words, lowest numbers first.
    pub(crate) fn of_words(words: Vec<u64>) -> Self {
        let mut set = Self(words);
        set.trim();
        set
    }

    pub(crate) fn words(&self) -> &[u64] {
        &self.0
    }

    fn trim(&mut self) {
        while self.0.last() == Some(&0) {
            self.0.pop();
        }
    }

    pub(crate) fn insert(&mut self, number: usize) {
        let word = number / BITS;
        if word >= self.0.len() {
            self.0.resize(word + 1, 0);
        }
        if let Some(word) = self.0.get_mut(word) {
            *word |= 1 << (number % BITS);
        }
    }

    /// Inserts consecutive numbers, a word at a time.
    pub(crate) fn insert_range(&mut self, mut numbers: Range<usize>) {
        while !numbers.is_empty() {
            self.insert(numbers.start);
            let offset = numbers.start % BITS;
            let count = numbers.len().min(BITS - offset);
            if let Some(word) = self.0.get_mut(numbers.start / BITS) {
                *word |= (u64::MAX >> (BITS - count)) << offset;
            }
            numbers.start += count;
        }
    }

    pub(crate) fn remove(&mut self, number: usize) {
        if let Some(word) = self.0.get_mut(number / BITS) {
            *word &= !(1 << (number % BITS));
        }
        self.trim();
    }

    pub(crate) fn set(&mut self, number: usize, is_in: bool) {
        if is_in {
            self.insert(number);
        } else {
            self.remove(number);
        }
    }

    pub(crate) fn contains(&self, number: usize) -> bool {
        let word = self.0.get(number / BITS);
        word.is_some_and(|word| word >> (number % BITS) & 1 == 1)
    }

    pub(crate) const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn len(&self) -> usize {
        self.words().iter().map(|word| word.count_ones() as usize).sum()
    }

    pub(crate) fn add(&mut self, other: &Self) {
        if self.0.len() < other.0.len() {
            self.0.resize(other.0.len(), 0);
        }
        for (word, more) in self.0.iter_mut().zip(&other.0) {
            *word |= more;
        }
    }

    /// Adds the intersection of two other sets.
    pub(crate) fn add_intersection(&mut self, one: &Self, other: &Self) {
        self.add(&one.intersection(other));
    }

    pub(crate) fn intersects(&self, other: &Self) -> bool {
        let mut pairs = self.0.iter().zip(&other.0);
        pairs.any(|(word, other)| word & other != 0)
    }

    /// Returns [`Self::intersects`] for many other sets. It skips the empty words of this one.
    pub(crate) fn intersection_test(&self) -> impl Fn(&Self) -> bool {
        let words = self.0.iter().copied().enumerate();
        let occupied = Vec::from_iter(words.filter(|(_, word)| *word != 0));
        move |other: &Self| {
            let mut pairs =
                occupied.iter().map_while(|(index, word)| Some((word, other.0.get(*index)?)));
            pairs.any(|(word, other_word)| word & other_word != 0)
        }
    }

    pub(crate) fn intersection(&self, other: &Self) -> Self {
        let pairs = self.0.iter().zip(&other.0);
        Self::of_words(pairs.map(|(word, other)| word & other).collect())
    }

    pub(crate) fn without(&self, other: &Self) -> Self {
        let others = other.0.iter().chain(std::iter::repeat(&0));
        let pairs = self.0.iter().zip(others);
        Self::of_words(pairs.map(|(word, other)| word & !other).collect())
    }

    /// Adds the numbers that are in exactly one of two other sets.
    pub(crate) fn add_difference(&mut self, one: &Self, other: &Self) {
        if one != other {
            self.add(&one.without(other));
            self.add(&other.without(one));
        }
    }

    /// Returns the numbers in ascending order.
    pub(crate) fn iter(&self) -> impl Iterator<Item = usize> + '_ {
        self.0.iter().enumerate().flat_map(|(number, word)| {
            let mut left = *word;
            std::iter::from_fn(move || {
                if left == 0 {
                    return None;
                }
                let bit = left.trailing_zeros() as usize;
                left &= left - 1;
                Some(number * BITS + bit)
            })
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_range_equals_its_numbers() {
        for range in [5..5, 0..64, 3..9, 63..65, 70..300] {
            let mut set = NodeSet::default();
            set.insert_range(range.clone());
            assert_eq!(set, NodeSet::of(range));
        }
    }

    #[test]
    fn numbers_are_returned_in_ascending_order() {
        let set = NodeSet::of([130, 0, 63, 64]);
        assert_eq!(set.iter().collect::<Vec<_>>(), [0, 63, 64, 130]);
        assert!(set.contains(130) && !set.contains(131) && !set.contains(9_999));
    }

    #[test]
    fn sets_intersect_if_both_have_a_number() {
        let one = NodeSet::of([1, 99]);
        assert!(one.intersects(&NodeSet::of([99])));
        assert!(!one.intersects(&NodeSet::of([2, 500])));
        let others = [[2, 99], [2, 3], [2, 500]].map(NodeSet::of);
        assert_eq!(others.each_ref().map(one.intersection_test()), [true, false, false]);
        assert_eq!(one.intersection(&NodeSet::of([1, 2])), NodeSet::of([1]));
        assert_eq!(one.without(&NodeSet::of([1, 200])), NodeSet::of([99]));
    }

    #[test]
    fn equal_sets_compare_equal_after_any_operations() {
        let mut set = NodeSet::of([1, 5_000]);
        set.remove(5_000);
        assert_eq!(set, NodeSet::of([1]));
        set.remove(1);
        assert!(set.is_empty());
        set.add(&NodeSet::of([700]));
        assert_eq!(set, NodeSet::of([700]));
    }
}
