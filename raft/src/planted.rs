//! Warning about a planted bug.

use hydrascale_machine::{PLANTED_BUG, UnknownBug, chosen_bug};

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
