//! The numbers that labels of the form `base-number` use. Thousands of nodes can have the host name
//! `localhost` or `runner`, so a search for a free number would be slow.

use imbl::OrdMap;

use crate::names::split_number;

/// Runs of consecutive numbers: the last number of each, by its base and its first number.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct LabelNumbers(OrdMap<(String, u64), u64>);

impl LabelNumbers {
    /// Returns the lowest number from 1 on for which no node has the label `base-number`.
    pub(crate) fn lowest_free(&self, base: &str) -> u64 {
        self.run_with(base, 1).map_or(1, |(_, last)| last.saturating_add(1))
    }

    /// Adds a label that was free.
    pub(crate) fn take(&mut self, label: &str) {
        let Some((base, number)) = split_number(label) else {
            return;
        };
        let first = self.run_with(base, number - 1).map_or(number, |(first, _)| first);
        let after = number.checked_add(1).and_then(|next| self.0.remove(&(base.to_owned(), next)));
        self.0.insert((base.to_owned(), first), after.unwrap_or(number));
    }

    /// Removes a label.
    pub(crate) fn free(&mut self, label: &str) {
        let Some((base, number)) = split_number(label) else {
            return;
        };
        let Some((first, last)) = self.run_with(base, number) else {
            return;
        };
        self.0.remove(&(base.to_owned(), first));
        if first < number {
            self.0.insert((base.to_owned(), first), number - 1);
        }
        if number < last {
            self.0.insert((base.to_owned(), number + 1), last);
        }
    }

    /// Returns the first and the last number of the run that contains a number.
    fn run_with(&self, base: &str, number: u64) -> Option<(u64, u64)> {
        let ((found, first), last) = self.0.get_prev(&(base.to_owned(), number))?;
        (found == base && number <= *last).then_some((*first, *last))
    }
}
