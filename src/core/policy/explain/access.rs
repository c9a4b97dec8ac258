//! Access that a policy gives to the present nodes and routes, and what another policy would change.
//!
//! Each pair of a source and a destination of a rule is one [`Region`]. A policy gains what is left
//! of its regions after the regions of the other policy are subtracted. Address families are not
//! distinguished, and SSH users are compared as written: `autogroup:nonroot` includes no other name.

mod entries;
mod hosts;
mod list;
mod permits;
mod region;
pub(super) mod report;
mod services;

use std::collections::BTreeSet;
use std::sync::Arc;

use self::entries::Entries;
pub use self::list::{AccessEnd, AccessEntry, AccessList, HostsReport};
pub use self::region::Owners;
use hydrascale_state::State;

use self::region::Region;
use crate::{Document, Engine, PolicyErrors, PolicyUsers};

/// Effect of replacing the policy in force.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AccessChanges {
    /// Access that only the new policy gives, by its rules.
    pub gained: AccessList,
    /// Access that only the policy in force gives, by its rules.
    pub lost: AccessList,
}

/// Lists the access that the policy in force gives.
pub fn access(state: &State) -> AccessList {
    let engine = Engine::of(state);
    AccessList::of(&Entries::of(&engine), engine.table())
}

/// Compares a policy with the one in force.
///
/// # Errors
/// The text is not a valid policy.
pub fn access_changes(text: &str, state: &State) -> Result<AccessChanges, PolicyErrors> {
    let document = Document::parse(text, &PolicyUsers::of(state))?;
    Ok(compare(&Engine::of(state), &Engine::new(Arc::new(document), state)))
}

/// Compares two new engines of one state, whose nodes therefore have the same indexes.
pub(super) fn compare(old: &Engine, new: &Engine) -> AccessChanges {
    let (before, after) = (Entries::of(old), Entries::of(new));
    AccessChanges {
        gained: AccessList::of(&subtract(&after, &before), new.table()),
        lost: AccessList::of(&subtract(&before, &after), old.table()),
    }
}

/// Returns the parts of `entries` that are not in `other`.
fn subtract(entries: &Entries, other: &Entries) -> Entries {
    let holes: BTreeSet<&Region> = other.list.iter().map(|entry| &entry.region).collect();
    let mut left = Entries::default();
    left.is_cut = entries.is_cut || other.is_cut;
    for entry in entries.list.iter().filter(|entry| !holes.contains(&entry.region)) {
        left.push_outside(entry, &holes);
    }
    left
}
