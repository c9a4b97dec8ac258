//! Randomness, time and observations of the simulation that runs on this thread.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use hydrascale_raft::simulation::{self, Vote};

use super::entropy;

/// Longest duration of half a sync of a healthy disk.
pub(super) const DISK: Duration = Duration::from_millis(2);
/// More violations add no information.
const VIOLATIONS_MAX: usize = 5;

thread_local! {
    static RANDOM: Cell<u64> = const { Cell::new(0) };
    static PASSED: Cell<Duration> = const { Cell::new(Duration::ZERO) };
    /// Digest of all events and their times.
    static TRACE: Cell<u64> = const { Cell::new(0) };
    /// Longest duration of half a sync on the host that runs now.
    static DISK_NOW: Cell<Duration> = const { Cell::new(DISK) };
    static VIOLATIONS: RefCell<Vec<String>> = const { RefCell::new(Vec::new()) };
    static COUNTS: RefCell<BTreeMap<String, u64>> = const { RefCell::new(BTreeMap::new()) };
    /// Highest vote that each replica has given.
    static PROMISED: RefCell<BTreeMap<u64, Vote>> = const { RefCell::new(BTreeMap::new()) };
}

struct World;

impl simulation::World for World {
    fn seed(&self) -> u64 {
        random(0..u64::MAX)
    }

    fn work_delay(&self) -> Duration {
        Duration::from_micros(random(0..5_000))
    }

    fn disk_delay(&self) -> Duration {
        DISK_NOW.get() * u32::try_from(random(0..1_000)).unwrap_or(0) / 1_000
    }

    fn promised(&self, replica: u64, vote: Vote) {
        PROMISED.with_borrow_mut(|promised| {
            let before = promised.entry(replica).or_insert(vote);
            if vote > *before {
                *before = vote;
            }
        });
    }
}

/// Starts a simulation on this thread.
pub(super) fn begin(seed: u64) {
    entropy::fix(mix(seed, 1));
    RANDOM.set(mix(seed, 2));
    simulation::enter(&World);
    hydrascale_runtime::blocking::simulate(|| Duration::from_micros(random(0..3_000)));
}

/// Returns the simulated time since the start.
pub(crate) fn passed() -> Duration {
    PASSED.get()
}

pub(super) fn advance(by: Duration) {
    PASSED.set(passed() + by);
}

/// Sets the longest duration of half a sync, for the host that runs next.
pub(super) fn set_disk(longest: Duration) {
    DISK_NOW.set(longest);
}

/// Returns a number that the seed determines.
pub(crate) fn random(range: Range<u64>) -> u64 {
    let mut dice = Dice(RANDOM.get());
    let number = dice.random(range);
    RANDOM.set(dice.0);
    number
}

/// Returns true with a probability of `percent`.
pub(crate) fn chance(percent: u64) -> bool {
    random(0..100) < percent
}

/// Returns one of the elements.
pub(crate) fn choose<T: Copy>(from: &[T]) -> Option<T> {
    Dice(random(0..u64::MAX)).choose(from)
}

pub(crate) fn millis(range: Range<u64>) -> Duration {
    Duration::from_millis(random(range))
}

/// Random numbers that do not depend on the other events of a simulation.
pub(super) struct Dice(pub(super) u64);

impl Dice {
    pub(super) fn random(&mut self, range: Range<u64>) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        range.start + mix(self.0, 0) % range.end.saturating_sub(range.start).max(1)
    }

    pub(super) fn chance(&mut self, percent: u64) -> bool {
        self.random(0..100) < percent
    }

    pub(super) fn choose<T: Copy>(&mut self, from: &[T]) -> Option<T> {
        let place = usize::try_from(self.random(0..from.len() as u64)).ok()?;
        from.get(place).copied()
    }

    pub(super) fn millis(&mut self, range: Range<u64>) -> Duration {
        Duration::from_millis(self.random(range))
    }

    pub(super) fn shuffled(&mut self, mut ids: Vec<u64>) -> Vec<u64> {
        ids.sort_by_cached_key(|_| self.random(0..u64::MAX));
        ids
    }
}

/// Combines two numbers into a hash.
pub(crate) const fn mix(one: u64, two: u64) -> u64 {
    let mixed = (one ^ two.rotate_left(32)).wrapping_add(0x9e37_79b9_7f4a_7c15);
    let mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    mixed ^ (mixed >> 31)
}

/// Adds an event to the digest, so that two runs of a seed can be compared.
pub(crate) fn note(event: &[u64]) {
    let at = u64::try_from(passed().as_millis()).unwrap_or(u64::MAX);
    let trace = mix(TRACE.get(), at);
    TRACE.set(event.iter().fold(trace, |trace, part| mix(trace, *part)));
}

pub(super) fn trace() -> u64 {
    mix(TRACE.get(), RANDOM.get())
}

/// Adds one to a figure of the report.
pub(crate) fn count(name: &str) {
    COUNTS.with_borrow_mut(|counts| *counts.entry(name.to_owned()).or_default() += 1);
}

pub(super) fn counts() -> BTreeMap<String, u64> {
    COUNTS.with_borrow(Clone::clone)
}

/// Reports a violated invariant, as its name, a colon and the details. It stops the simulation.
pub(crate) fn violation(what: String) {
    VIOLATIONS.with_borrow_mut(|violations| {
        if violations.len() < VIOLATIONS_MAX {
            violations.push(format!("{what} (at {:?})", passed()));
        }
    });
}

pub(super) fn violations() -> Vec<String> {
    VIOLATIONS.with_borrow(Clone::clone)
}

pub(super) fn has_violation() -> bool {
    VIOLATIONS.with_borrow(|violations| !violations.is_empty())
}

/// Checks the vote that a replica has on its disk at its start.
pub(super) fn check_promise(replica: u64, vote: Option<Vote>) {
    let promised = PROMISED.with_borrow(|promised| promised.get(&replica).copied());
    if promised > vote {
        violation(format!(
            "promises: replica {replica} starts with vote {vote:?} after it had given {promised:?}"
        ));
    }
}
