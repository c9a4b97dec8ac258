//! Access that a policy gives to the present nodes and routes, by its rules.
//!
//! Each pair of a source and a destination of a rule is one [`region::Region`]. Address families are not
//! distinguished, and SSH users are compared as written: `autogroup:nonroot` includes no other name.

mod citation;
mod entries;
mod filter;
mod hosts;
mod list;
mod permits;
pub(crate) mod region;
pub(super) mod report;
pub(crate) mod services;

use hydrascale_state::State;
use hydrascale_types::Timestamp;

use self::entries::Entries;
pub use self::filter::AccessFilter;
use self::hosts::active_nodes;
pub use self::list::{AccessEnd, AccessEntry, AccessList, HostsReport};
pub use self::region::Owners;
use crate::Engine;

/// Lists the access that the policy gives at the time `now`. `engine` must be the engine of `state`.
pub fn access(engine: &Engine, state: &State, filter: &AccessFilter, now: Timestamp) -> AccessList {
    let active = active_nodes(engine, state, now);
    let mut entries = Entries::of(engine, active.clone());
    filter.apply(&mut entries, engine, state, &active);
    AccessList::of(&entries, engine.table())
}
