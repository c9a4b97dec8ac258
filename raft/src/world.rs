//! Calls from a replica's code to the simulation that runs on this thread.

use std::cell::Cell;
use std::time::Duration;

/// The simulation, as far as a replica's code depends on it.
pub trait World: Sync {
    /// Returns a seed for the timeouts of elections.
    fn seed(&self) -> u64;

    /// Returns the time after which blocking work runs.
    fn work_delay(&self) -> Duration;

    /// Returns the duration of half a sync of the log.
    fn disk_delay(&self) -> Duration;

    /// Reports that a replica has given its vote. It must never return to an older one.
    fn promised(&self, replica: u64, vote: Vote);
}

/// Vote of a replica; a newer one is greater.
#[derive(Clone, Copy, Debug, PartialEq, PartialOrd)]
pub struct Vote(
    // The type of `log::codec::Vote`; `log` depends on this module.
    pub(crate) openraft::impls::Vote<openraft::impls::leader_id_adv::LeaderId<u64, u64>>,
);

thread_local! {
    static WORLD: Cell<Option<&'static dyn World>> = const { Cell::new(None) };
}

/// Starts a simulation on this thread. From now on replicas use tasks instead of threads.
pub fn enter(world: &'static dyn World) {
    WORLD.set(Some(world));
}

/// Returns the simulation of this thread.
pub(crate) fn current() -> Option<&'static dyn World> {
    WORLD.get()
}
