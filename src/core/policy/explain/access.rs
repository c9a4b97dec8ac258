//! Access that a policy gives to the present nodes and routes, by its rules.
//!
//! Each pair of a source and a destination of a rule is one [`region::Region`]. Address families are not
//! distinguished, and SSH users are compared as written: `autogroup:nonroot` includes no other name.

mod citation;
mod entries;
mod hosts;
mod list;
mod permits;
pub(crate) mod region;
pub(super) mod report;
pub(crate) mod services;

use self::entries::Entries;
pub use self::list::{AccessEnd, AccessEntry, AccessList, HostsReport};
pub use self::region::Owners;
use hydrascale_state::State;

use crate::Engine;

/// Lists the access that the policy in force gives.
pub fn access(state: &State) -> AccessList {
    let engine = Engine::of(state);
    AccessList::of(&Entries::of(&engine), engine.table())
}
