//! Order of the uploads: the senders take turns. The spool's size bounds the queue.

use std::collections::{HashMap, VecDeque};

use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep_until};

use crate::spool::Entry;

#[derive(Default)]
pub(crate) struct Queue {
    state: Mutex<State>,
    pushed: Notify,
}

#[derive(Default)]
struct State {
    /// The keys of `lanes`.
    turns: VecDeque<u64>,
    lanes: HashMap<u64, Lane>,
}

/// Entries of one sender; never empty.
#[derive(Default)]
struct Lane {
    entries: VecDeque<Entry>,
    held_until: Option<Instant>,
}

impl Queue {
    pub(crate) fn push(&self, entry: Entry) {
        self.state.lock().lane(entry.sender).entries.push_back(entry);
        self.pushed.notify_one();
    }

    /// Puts an entry back in its place, and skips its sender until `until`.
    pub(crate) fn hold(&self, entry: Entry, until: Instant) {
        let mut state = self.state.lock();
        let lane = state.lane(entry.sender);
        lane.entries.push_front(entry);
        lane.held_until = Some(until);
    }

    pub(crate) fn len(&self) -> usize {
        self.state.lock().lanes.values().map(|lane| lane.entries.len()).sum()
    }

    /// Takes the next entry that is due. Otherwise returns the time at which one will be, if any.
    pub(crate) fn pop(&self, now: Instant) -> Result<Entry, Option<Instant>> {
        let mut state = self.state.lock();
        let State { turns, lanes } = &mut *state;
        for _ in 0..turns.len() {
            turns.rotate_left(1);
            let Some(&sender) = turns.back() else { break };
            let Some(lane) = lanes.get_mut(&sender) else { continue };
            if lane.held_until.is_none_or(|until| until <= now)
                && let Some(entry) = lane.entries.pop_front()
            {
                if lane.entries.is_empty() {
                    lanes.remove(&sender);
                    turns.pop_back();
                }
                return Ok(entry);
            }
        }
        Err(lanes.values().filter_map(|lane| lane.held_until).min())
    }

    /// Waits for a new entry, or until `due`. It may return early.
    pub(crate) async fn changed(&self, due: Option<Instant>) {
        tokio::select! {
            () = self.pushed.notified() => {}
            () = sleep_until(due.unwrap_or_else(Instant::now)), if due.is_some() => {}
        }
    }
}

impl State {
    fn lane(&mut self, sender: u64) -> &mut Lane {
        self.lanes.entry(sender).or_insert_with(|| {
            self.turns.push_back(sender);
            Lane::default()
        })
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use hydrascale_types::Timestamp;
    use hydrascale_types::uploads::Ending;

    use super::*;

    #[test]
    fn senders_take_turns_and_a_held_one_is_skipped() {
        let queue = Queue::default();
        for (sender, stem) in [(1, "a"), (1, "b"), (1, "c"), (2, "x"), (2, "y"), (2, "z")] {
            let ended = Timestamp::default();
            let stem = stem.to_owned();
            queue.push(Entry { stem, ended, ending: Ending::Complete, sender, charged: 0 });
        }
        let now = Instant::now();
        let later = now + Duration::from_secs(9);
        let next = |at| queue.pop(at).map(|entry| entry.stem);
        assert_eq!([next(now), next(now)].map(Result::unwrap), ["a", "x"]);
        queue.hold(queue.pop(now).unwrap(), later);
        assert_eq!([next(now), next(now)].map(Result::unwrap), ["y", "z"]);
        assert_eq!(next(now), Err(Some(later)));
        assert_eq!([next(later), next(later)].map(Result::unwrap), ["b", "c"]);
        assert_eq!(next(later), Err(None));
    }
}
