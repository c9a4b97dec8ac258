//! Linearizability search: looks for an order in which overlapping operations could have happened
//! one after another.
//!
//! The algorithm is by Wing and Gong with the memoization of Lowe: take operations that may
//! come next, in the order of their invocation, until an operation that has ended should have been
//! taken before; then backtrack. A pair of (operations taken, state) is searched only once.
//!
//! An operation without an end may take effect at any time after its invocation, or never. The
//! search tries these operations last, because most of them never took effect. It also skips a pair
//! that it has reached before with a subset of them: the earlier visit had all of its choices.

use std::{
    collections::{BTreeSet, HashMap},
    hash::Hash,
};

/// Sequential specification of the operations.
pub trait Model {
    /// State that operations read and change.
    type State: Clone + Eq + Hash;
    /// An operation with its result, if the result is known.
    type Step;

    /// Returns the state before the first operation.
    fn initial(&self) -> Self::State;

    /// Returns the state after `step`, or `None` if `step` cannot have its result in `state`.
    fn apply(&self, state: &Self::State, step: &Self::Step) -> Option<Self::State>;
}

/// An operation with its invocation and completion times.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Interval<S> {
    /// Operation and result.
    pub step: S,
    /// Time of the invocation.
    pub call: u64,
    /// Time of the completion; `None` if the operation may take effect later or never.
    pub end: Option<u64>,
}

/// Result of a search.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Search {
    /// A valid order exists.
    Linearizable,
    /// No valid order exists.
    Impossible {
        /// Largest number of operations that could be ordered.
        placed: usize,
        /// Index of the operation that has no valid place after those.
        stuck: usize,
    },
    /// The search reached its limit of states.
    GaveUp {
        /// Number of states visited.
        states: usize,
    },
}

/// Looks for a valid order of `operations`. Visits at most `states_max` states.
pub fn search<M: Model>(model: &M, operations: &[Interval<M::Step>], states_max: usize) -> Search {
    Searching::new(model, operations).run(states_max)
}

/// Index of the list head, before the first event.
const HEAD: usize = 0;

/// Invocation or completion of an operation, or the head of the list.
#[derive(Clone, Copy)]
enum Event {
    Head,
    Call(usize),
    End(usize),
}

struct Searching<'a, M: Model> {
    model: &'a M,
    operations: &'a [Interval<M::Step>],
    /// Calls and ends of operations that have an end, ordered by time.
    events: Events,
    /// Operations without an end, ordered by call.
    open: Vec<usize>,
    /// Operations taken that have an end.
    taken: Bits,
    /// Operations taken that have no end.
    taken_open: BTreeSet<usize>,
    state: M::State,
    /// Operations taken, each with the state before it.
    trail: Vec<(usize, M::State)>,
    /// For each pair of `taken` and `state`, the values of `taken_open` with which it was reached.
    seen: HashMap<(Bits, M::State), Vec<BTreeSet<usize>>>,
    visited: usize,
    /// Number of operations with an end that are not taken.
    left: usize,
    deepest: (usize, usize),
}

/// Next position of the search.
#[derive(Clone, Copy)]
enum Cursor {
    /// Index of an event.
    Event(usize),
    /// Index in the list of operations without an end.
    Open(usize),
}

impl<'a, M: Model> Searching<'a, M> {
    fn new(model: &'a M, operations: &'a [Interval<M::Step>]) -> Self {
        let is_open = |index: &usize| operations.get(*index).is_none_or(|one| one.end.is_none());
        let mut open: Vec<usize> = (0..operations.len()).filter(is_open).collect();
        open.sort_by_key(|index| operations.get(*index).map(|one| one.call));
        Self {
            model,
            operations,
            events: Events::of(operations),
            left: operations.len() - open.len(),
            open,
            taken: Bits::new(operations.len()),
            taken_open: BTreeSet::new(),
            state: model.initial(),
            trail: Vec::new(),
            seen: HashMap::new(),
            visited: 0,
            deepest: (0, 0),
        }
    }

    fn run(mut self, states_max: usize) -> Search {
        let mut cursor = Cursor::Event(self.events.after(HEAD));
        while self.left > 0 {
            if self.visited >= states_max {
                let states = self.visited;
                return Search::GaveUp { states };
            }
            let next = match cursor {
                Cursor::Event(place) => self.look(place),
                Cursor::Open(place) => self.look_open(place),
            };
            let Some(next) = next.or_else(|| self.go_back()) else {
                let (placed, stuck) = self.deepest;
                return Search::Impossible { placed, stuck };
            };
            cursor = next;
        }
        Search::Linearizable
    }

    /// Processes the event at `place` and returns the next position, or `None` at a dead end.
    fn look(&mut self, place: usize) -> Option<Cursor> {
        match self.events.at(place) {
            Event::Call(index) if self.take(index) => {
                self.events.lift(index);
                self.left -= 1;
                Some(Cursor::Event(self.events.after(HEAD)))
            }
            Event::Call(_) => Some(Cursor::Event(self.events.after(place))),
            // All operations that may come before this completion were tried.
            Event::End(index) => {
                if self.trail.len() >= self.deepest.0 {
                    self.deepest = (self.trail.len(), index);
                }
                Some(Cursor::Open(0))
            }
            Event::Head => None,
        }
    }

    fn look_open(&mut self, place: usize) -> Option<Cursor> {
        let index = *self.open.get(place)?;
        let begun = self.operations.get(index)?.call <= self.events.first_end(self.operations);
        if begun && !self.taken_open.contains(&index) && self.take(index) {
            return Some(Cursor::Event(self.events.after(HEAD)));
        }
        Some(Cursor::Open(place + 1))
    }

    /// Takes an operation as the next one. Returns false if it does not fit the state or leads to a
    /// pair that was searched before.
    fn take(&mut self, index: usize) -> bool {
        let step = self.operations.get(index).map(|one| &one.step);
        let Some(state) = step.and_then(|step| self.model.apply(&self.state, step)) else {
            return false;
        };
        self.mark(index, true);
        let visits = self.seen.entry((self.taken.clone(), state.clone())).or_default();
        if visits.iter().any(|open| open.is_subset(&self.taken_open)) {
            self.mark(index, false);
            return false;
        }
        visits.retain(|open| !open.is_superset(&self.taken_open));
        visits.push(self.taken_open.clone());
        self.visited += 1;
        let before = std::mem::replace(&mut self.state, state);
        self.trail.push((index, before));
        true
    }

    fn mark(&mut self, index: usize, is_taken: bool) {
        if self.operations.get(index).is_some_and(|one| one.end.is_some()) {
            self.taken.set(index, is_taken);
        } else if is_taken {
            self.taken_open.insert(index);
        } else {
            self.taken_open.remove(&index);
        }
    }

    /// Backtracks: undoes the last operation and continues after it.
    fn go_back(&mut self) -> Option<Cursor> {
        let (index, before) = self.trail.pop()?;
        self.state = before;
        self.mark(index, false);
        if let Ok(place) =
            self.open.binary_search_by_key(&self.order(index), |one| self.order(*one))
        {
            return Some(Cursor::Open(place + 1));
        }
        self.left += 1;
        self.events.unlift(index);
        Some(Cursor::Event(self.events.after(self.events.call_of(index))))
    }

    /// Returns the sort key of `open`: call time, then index.
    fn order(&self, index: usize) -> (Option<u64>, usize) {
        (self.operations.get(index).map(|one| one.call), index)
    }
}

/// Doubly linked list of calls and ends from which operations can be removed and restored.
struct Events {
    events: Vec<Event>,
    next: Vec<usize>,
    previous: Vec<usize>,
    /// Positions of call and end of each operation; both [`HEAD`] for an operation without an end.
    places: Vec<(usize, usize)>,
}

impl Events {
    fn of<S>(operations: &[Interval<S>]) -> Self {
        // Calls sort before ends of the same time: those operations overlap.
        let mut order = Vec::new();
        for (index, operation) in operations.iter().enumerate() {
            if let Some(end) = operation.end {
                order.push((operation.call, false, index));
                order.push((end, true, index));
            }
        }
        order.sort_unstable();
        let mut places = vec![(HEAD, HEAD); operations.len()];
        let mut events = vec![Event::Head];
        for (_, is_end, index) in order {
            let place = events.len();
            if let Some((call, end)) = places.get_mut(index) {
                *(if is_end { end } else { call }) = place;
            }
            events.push(if is_end { Event::End(index) } else { Event::Call(index) });
        }
        let len = events.len();
        Self {
            events,
            next: (1..=len).map(|place| place % len).collect(),
            previous: (0..len).map(|place| (place + len - 1) % len).collect(),
            places,
        }
    }

    fn at(&self, place: usize) -> Event {
        self.events.get(place).copied().unwrap_or(Event::Head)
    }

    fn after(&self, place: usize) -> usize {
        self.next.get(place).copied().unwrap_or(HEAD)
    }

    fn call_of(&self, index: usize) -> usize {
        self.places.get(index).map_or(HEAD, |(call, _)| *call)
    }

    /// Returns the earliest end time of the operations in the list.
    fn first_end<S>(&self, operations: &[Interval<S>]) -> u64 {
        let mut place = self.after(HEAD);
        loop {
            match self.at(place) {
                Event::Call(_) => place = self.after(place),
                Event::End(index) => {
                    let end = operations.get(index).and_then(|one| one.end);
                    return end.unwrap_or(u64::MAX);
                }
                Event::Head => return u64::MAX,
            }
        }
    }

    fn lift(&mut self, index: usize) {
        let (call, end) = self.places.get(index).copied().unwrap_or_default();
        self.unlink(call);
        self.unlink(end);
    }

    fn unlift(&mut self, index: usize) {
        let (call, end) = self.places.get(index).copied().unwrap_or_default();
        self.link(end);
        self.link(call);
    }

    fn unlink(&mut self, place: usize) {
        let (previous, next) = self.neighbours(place);
        self.join(previous, next);
    }

    /// Undoes the last [`Self::unlink`].
    fn link(&mut self, place: usize) {
        let (previous, next) = self.neighbours(place);
        self.join(previous, place);
        self.join(place, next);
    }

    fn neighbours(&self, place: usize) -> (usize, usize) {
        let previous = self.previous.get(place).copied().unwrap_or(HEAD);
        (previous, self.after(place))
    }

    fn join(&mut self, one: usize, two: usize) {
        if let Some(next) = self.next.get_mut(one) {
            *next = two;
        }
        if let Some(previous) = self.previous.get_mut(two) {
            *previous = one;
        }
    }
}

/// Bit set of small numbers.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Bits(Vec<u64>);

impl Bits {
    fn new(len: usize) -> Self {
        Self(vec![0; len.div_ceil(64)])
    }

    fn set(&mut self, index: usize, on: bool) {
        if let Some(word) = self.0.get_mut(index / 64) {
            let bit = 1 << (index % 64);
            *word = if on { *word | bit } else { *word & !bit };
        }
    }
}

#[cfg(test)]
mod tests;
