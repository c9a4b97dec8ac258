//! Randomness, time and observations of the simulation that runs on this thread. The replica's code
//! calls it in tests; `simulation` starts it and reads its results.

mod entropy;

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use hydrascale_machine::Bug;
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use tokio::task::JoinHandle;
use tokio::time::sleep;

pub(crate) use self::entropy::set_clocks;

/// The type of `log::codec::Vote`; `log` depends on this module.
type Vote = openraft::impls::Vote<openraft::impls::leader_id_adv::LeaderId<u64, u64>>;

/// State shared by everything in one simulation; a thread runs one simulation at a time.
pub(crate) struct World {
    random: StdRng,
    planted: Option<Bug>,
    /// Longest duration of half a sync.
    pub(crate) disk: Duration,
    /// Time of the last clock reading.
    passed: Duration,
    /// Digest of all events and their times.
    trace: u64,
    /// Violated invariants.
    violations: Vec<String>,
    /// Highest vote that each replica has given.
    promised: BTreeMap<u64, Vote>,
    /// Receives the replica's id for every vote that a replica writes.
    pub(crate) voted: Option<tokio::sync::mpsc::Sender<u64>>,
}

thread_local! {
    static WORLD: RefCell<Option<World>> = const { RefCell::new(None) };
}

pub(crate) fn with<T>(use_it: impl FnOnce(&mut World) -> T) -> Option<T> {
    WORLD.with_borrow_mut(|world| world.as_mut().map(use_it))
}

/// Starts a simulation on this thread.
pub(crate) fn begin(seed: u64, planted: Option<Bug>) {
    entropy::fix();
    let world = World {
        random: StdRng::seed_from_u64(seed),
        planted,
        disk: DISK,
        passed: Duration::ZERO,
        trace: 0,
        violations: Vec::new(),
        promised: BTreeMap::new(),
        voted: None,
    };
    WORLD.set(Some(world));
}

/// Ends the simulation; returns the digest of its events.
pub(crate) fn end() -> u64 {
    WORLD.take().map_or(0, |world| world.trace)
}

/// Returns true if this thread runs a simulation.
pub(crate) fn is_on() -> bool {
    with(|_| ()).is_some()
}

/// Returns the bug planted in this simulation.
pub(crate) fn planted() -> Option<Bug> {
    with(|world| world.planted).flatten()
}

/// Returns a number that the seed determines.
pub(crate) fn random(range: Range<u64>) -> u64 {
    let start = range.start;
    with(|world| {
        if range.is_empty() {
            start
        } else {
            world.random.random_range(range)
        }
    })
    .unwrap_or(start)
}

/// Returns true with a probability of `percent`.
pub(crate) fn chance(percent: u64) -> bool {
    random(0..100) < percent
}

/// Returns one of the elements.
pub(crate) fn choose<T: Copy>(from: &[T]) -> Option<T> {
    let place = usize::try_from(random(0..from.len() as u64)).ok()?;
    from.get(place).copied()
}

pub(crate) fn millis(range: Range<u64>) -> Duration {
    Duration::from_millis(random(range))
}

/// Adds an event to the digest, so that two runs of a seed can be compared.
pub(crate) fn note(event: &[u64]) {
    let at = u64::try_from(passed().as_micros()).unwrap_or(u64::MAX);
    with(|world| {
        world.trace = mix(world.trace, at);
        for part in event {
            world.trace = mix(world.trace, *part);
        }
    });
}

/// Combines two numbers into a hash.
pub(crate) fn mix(one: u64, two: u64) -> u64 {
    let mixed = (one ^ two.rotate_left(32)).wrapping_add(0x9e37_79b9_7f4a_7c15);
    let mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb)
}

/// Returns the simulated time since the start. Each host has its own clock, so that an instant of
/// one host has no meaning on another.
pub(crate) fn passed() -> Duration {
    let now = turmoil::sim_elapsed();
    with(|world| {
        // Between two steps this is the time of the last reading.
        world.passed = now.unwrap_or(world.passed);
        world.passed
    })
    .unwrap_or_default()
}

/// Reports a violated invariant.
pub(crate) fn violation(what: String) {
    with(|world| {
        if world.violations.len() < VIOLATIONS_MAX && !world.violations.contains(&what) {
            world.violations.push(what);
        }
    });
}

pub(crate) fn violations() -> Vec<String> {
    with(|world| world.violations.clone()).unwrap_or_default()
}

/// Records a vote that a replica has sent: the replica must never return to an older one.
pub(crate) fn promised(replica: u64, vote: Vote) {
    with(|world| {
        let before = world.promised.entry(replica).or_insert(vote);
        if vote > *before {
            *before = vote;
        }
    });
}

/// Checks the vote that a replica has on its disk at its start.
pub(crate) fn check_promise(replica: u64, vote: Option<Vote>) {
    let promised = with(|world| world.promised.get(&replica).copied()).flatten();
    if promised > vote {
        violation(format!(
            "promises: replica {replica} starts with vote {vote:?} after it had given {promised:?}"
        ));
    }
}

/// Reports that a replica has written its vote.
pub(crate) fn voted(replica: u64) {
    with(|world| {
        if let Some(listener) = &world.voted {
            // A receiver that is full or closed misses the vote.
            let _ = listener.try_send(replica);
        }
    });
}

/// Runs blocking work as a task after a short delay.
pub(crate) fn run_later<T, F>(work: F) -> JoinHandle<T>
where
    T: Send + 'static,
    F: FnOnce() -> T + Send + 'static,
{
    tokio::spawn(async move {
        sleep(Duration::from_micros(random(0..5_000))).await;
        work()
    })
}

/// Waits for the duration of half a sync.
pub(crate) async fn disk_delay() {
    let most = with(|world| world.disk).unwrap_or(DISK);
    let most = u64::try_from(most.as_micros()).unwrap_or(u64::MAX);
    sleep(Duration::from_micros(random(0..most))).await;
}

/// Longest duration of half a sync of a healthy disk.
pub(crate) const DISK: Duration = Duration::from_millis(2);
/// More violations add no information.
const VIOLATIONS_MAX: usize = 5;
