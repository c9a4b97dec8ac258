//! Lookup of planted bugs ([`Bug`]): the environment or a simulation enables at most one.

use hydrascale_machine::{Bug, PLANTED_BUG, UnknownBug, chosen_bug};

/// Returns true if `bug` is enabled in this process or in this simulation.
pub(crate) fn is_planted(bug: Bug) -> bool {
    #[cfg(test)]
    if crate::world::planted() == Some(bug) {
        return true;
    }
    hydrascale_machine::is_planted(bug)
}

/// Logs a warning if the environment has enabled a bug in this process.
///
/// # Errors
/// The environment names an unknown bug; the error text lists the known ones.
pub(crate) fn announce() -> Result<(), UnknownBug> {
    if let Some(bug) = chosen_bug()? {
        tracing::warn!(
            "PLANTED BUG: {} is enabled by {PLANTED_BUG}; this process loses or corrupts data. Use \
             this build only to verify tests",
            bug.name()
        );
    }
    Ok(())
}
