//! Indexes over the additional tailnets, so that no request and no task passes over all of them.

use hydrascale_state::{Locator, State};
use hydrascale_types::{TailnetId, Timestamp};
use imbl::OrdSet;

/// A pure function of the states of the additional tailnets.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Index {
    locators: OrdSet<(Locator, TailnetId)>,
    /// Next deadline of each tailnet that has one.
    pub(super) deadlines: OrdSet<(Timestamp, TailnetId)>,
    pub(super) with_work: OrdSet<TailnetId>,
}

impl Index {
    pub(super) fn holders<'a>(&'a self, locator: &'a Locator) -> impl Iterator<Item = TailnetId> {
        let from = self.locators.range((locator.clone(), TailnetId(0))..);
        from.take_while(move |(other, _)| other == locator).map(|(_, id)| *id)
    }

    /// Replaces one state of a tailnet with another. An empty state stands for none.
    pub(super) fn update(&mut self, id: TailnetId, old: &State, new: &State) {
        for locator in new.changed_locators(old) {
            if new.has(&locator) {
                self.locators.insert((locator, id));
            } else {
                self.locators.remove(&(locator, id));
            }
        }
        let [from, to] = [old, new].map(|state| Some((state.next_deadline()?, id)));
        if from != to {
            from.and_then(|from| self.deadlines.remove(&from));
            self.deadlines.extend(to);
        }
        match [old, new].map(State::has_background_work) {
            [false, true] => drop(self.with_work.insert(id)),
            [true, false] => drop(self.with_work.remove(&id)),
            [false, false] | [true, true] => {}
        }
    }
}
