//! Difference between two lists of rules.

/// Two lists, split into their common start and end, and the parts between these.
pub(super) struct Edit<'a, T> {
    /// Rules of the common parts, as each list has them.
    pub(super) kept: Vec<(&'a T, &'a T)>,
    /// Other rules of the old list, and of the new one.
    pub(super) changed: [&'a [T]; 2],
}

impl<'a, T> Edit<'a, T> {
    pub(super) fn of(
        mut old: &'a [T],
        mut new: &'a [T],
        are_alike: impl Fn(&T, &T) -> bool,
    ) -> Self {
        let mut kept = Vec::with_capacity(old.len());
        for split in [<[T]>::split_first, <[T]>::split_last] {
            while let Some(((one, old_rest), (other, new_rest))) = split(old).zip(split(new))
                && are_alike(one, other)
            {
                kept.push((one, other));
                (old, new) = (old_rest, new_rest);
            }
        }
        Self { kept, changed: [old, new] }
    }
}
