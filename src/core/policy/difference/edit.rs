//! Difference between two lists of rules.

/// Maximum number of adjacent changed rules after which the search for common rules continues.
const SKIPPED_MAX: usize = 8;

/// Two lists, split into rules that both have in the same order, and the others.
pub(super) struct Edit<'a, T> {
    /// Common rules, as each list has them.
    pub(super) kept: Vec<(&'a T, &'a T)>,
    /// Other rules of the old list, and of the new one.
    pub(super) changed: [Vec<&'a T>; 2],
}

impl<'a, T> Edit<'a, T> {
    /// Compares the lists in linear time. Common rules behind a large edit can count as changed.
    pub(super) fn of(old: &'a [T], new: &'a [T], are_alike: impl Fn(&T, &T) -> bool) -> Self {
        let from_end = old.iter().rev().zip(new.iter().rev());
        let mut kept = Vec::from_iter(from_end.take_while(|(one, other)| are_alike(one, other)));
        let [mut old, mut new] = [old, new].map(|list| list[..list.len() - kept.len()].iter());
        let (mut removed, mut added) = (Vec::new(), Vec::new());
        while let Some((in_old, in_new)) = next_common(old.as_slice(), new.as_slice(), &are_alike) {
            removed.extend(old.by_ref().take(in_old));
            added.extend(new.by_ref().take(in_new));
            kept.extend(old.next().zip(new.next()));
        }
        removed.extend(old);
        added.extend(new);
        Self { kept, changed: [removed, added] }
    }
}

/// Returns the positions of the common rule that is nearest to the start of both lists.
fn next_common<T>(
    old: &[T],
    new: &[T],
    are_alike: impl Fn(&T, &T) -> bool,
) -> Option<(usize, usize)> {
    let mut positions = (0..=SKIPPED_MAX)
        .flat_map(|skipped| (0..=skipped).map(move |in_old| (in_old, skipped - in_old)));
    positions.find(|(in_old, in_new)| {
        old.get(*in_old).zip(new.get(*in_new)).is_some_and(|(one, other)| are_alike(one, other))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_rules_between_two_small_edits_are_kept() {
        for (new, expected) in [
            ("abcdef", ["", ""]),
            ("XabcdefY", ["", "XY"]),
            ("aXcdf", ["be", "X"]),
            ("bcdefa", ["a", "a"]),
            ("abc0123456789def", ["", "0123456789"]),
            ("", ["abcdef", ""]),
        ] {
            let [old, new] = ["abcdef", new].map(|text| Vec::from_iter(text.chars()));
            let edit = Edit::of(&old, &new, |one, other| one == other);
            assert_eq!(edit.changed.map(String::from_iter), expected);
        }
    }
}
