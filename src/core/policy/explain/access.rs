//! Access that a policy gives to the present nodes and routes, and what another policy would change.
//!
//! Each pair of a source and a destination of a rule is one [`Region`]. A policy gains what is left
//! of its regions after those of the other policy are subtracted. Address families are not
//! distinguished, and SSH users and capabilities are compared by their names.

mod entries;
mod list;
mod region;
mod services;

use std::collections::BTreeSet;
use std::sync::Arc;

use self::entries::{Entries, Entry};
pub use self::list::{AccessEnd, AccessEntry, AccessList, HostsReport};
pub use self::region::Owners;
use self::region::Region;
use crate::policy::{Document, Engine, PolicyErrors, PolicyUsers};
use crate::state::State;

/// Maximum effort of a subtraction, in compared ranges: about a second.
const EFFORT_MAX: usize = 20_000_000;
/// Maximum number of parts into which a region is split.
const PARTS_MAX: usize = 1000;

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
    Ok(compare(
        &Engine::of(state),
        &Engine::new(Arc::new(document), state),
    ))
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
    let mut left = Entries {
        list: Vec::new(),
        is_complete: entries.is_complete && other.is_complete,
    };
    let mut effort = 0;
    let changed = entries.list.iter().filter(|it| !holes.contains(&it.region));
    for entry in changed {
        let Some(parts) = remainder(&entry.region, &holes, &mut effort) else {
            left.is_complete = false;
            break;
        };
        for region in parts {
            let origin = entry.origin.clone();
            left.push(Entry { origin, region });
        }
    }
    left
}

/// Returns the parts of a region outside all holes; `None` at a limit.
fn remainder(
    region: &Region,
    holes: &BTreeSet<&Region>,
    effort: &mut usize,
) -> Option<Vec<Region>> {
    let mut parts = vec![region.clone()];
    for hole in holes {
        let sizes = parts.iter().map(|part| part.ranges() + hole.ranges());
        *effort += sizes.sum::<usize>();
        if *effort > EFFORT_MAX || parts.len() > PARTS_MAX {
            return None;
        }
        if parts.iter().any(|part| part.intersects(hole)) {
            parts = parts.iter().flat_map(|part| part.minus(hole)).collect();
        }
    }
    Some(parts)
}
