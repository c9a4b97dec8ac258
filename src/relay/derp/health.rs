//! Relay health, which controls the STUN responses.
//!
//! A client measures relays by STUN and stays with one that responds, even when the relay behind it
//! has failed. STUN must therefore stop before the relay does.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use hydrascale_connections::ConnectionLimiter;

/// Health of a relay, shared by all clones.
#[derive(Clone, Debug, Default)]
pub struct RelayHealth(Arc<Flags>);

#[derive(Debug, Default)]
struct Flags {
    accepting: AtomicBool,
    limiter: ConnectionLimiter,
    quiet: AtomicBool,
}

impl RelayHealth {
    /// Creates the health of a relay that has this limiter and does not accept connections yet.
    pub(crate) fn new(limiter: ConnectionLimiter) -> Self {
        Self(Arc::new(Flags { limiter, ..Flags::default() }))
    }

    /// Returns true if the relay accepts connections, is below its connection limit, and has not
    /// been set to quiet.
    pub fn is_healthy(&self) -> bool {
        let flags = &self.0;
        flags.accepting.load(Ordering::Relaxed)
            && !flags.limiter.is_full()
            && !flags.quiet.load(Ordering::Relaxed)
    }

    /// Marks the accept loop as running or ended.
    pub(crate) fn set_accepting(&self, accepting: bool) {
        self.0.accepting.store(accepting, Ordering::Relaxed);
    }

    /// Marks the relay as quiet, so that new clients choose another one, for example before a
    /// drain.
    pub(crate) fn set_quiet(&self, quiet: bool) {
        self.0.quiet.store(quiet, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn healthy_needs_accepting_and_no_drain() {
        let health = RelayHealth::default();
        assert!(!health.is_healthy(), "not before the relay serves");
        let clone = health.clone();
        clone.set_accepting(true);
        assert!(health.is_healthy());
        health.set_quiet(true);
        assert!(!health.is_healthy());
    }
}
