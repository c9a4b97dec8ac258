//! The reason why a write through a replica does not commit, and what follows for its clients.

use std::time::Duration;

/// Period in which a write through this replica does not commit.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Outage {
    /// What fails, and what to check.
    pub reason: String,
    /// Time since the outage began, without the time in which this process was frozen.
    pub duration: Duration,
    /// Replicas that have an outage too.
    pub scope: Scope,
    /// True if proposals and reads fail at once, so that the caller can try another replica. If all
    /// replicas are only slow, they are still tried.
    pub refuses_requests: bool,
}

/// Extent of an outage, as far as this replica knows it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scope {
    /// Another replica has shown that it commits since the outage began.
    Own,
    /// A majority of the voters responds, and no replica has shown that it commits.
    Shared,
    /// Too few voters respond to tell.
    Unknown,
}

impl Outage {
    /// Creates the outage of a replica that hears neither a leader nor a majority of the voters.
    pub fn without_leader(duration: Duration) -> Self {
        Self {
            reason: format!(
                "no leader for {:.1} s: too few replicas are running, or this one cannot reach them",
                duration.as_secs_f64()
            ),
            duration,
            scope: Scope::Unknown,
            refuses_requests: true,
        }
    }

    /// Returns true if clients should use another replica: one is known to commit, or nothing has
    /// been known about the majority for `patience`.
    pub fn should_move_clients(&self, patience: Duration) -> bool {
        match self.scope {
            Scope::Own => true,
            Scope::Shared => false,
            Scope::Unknown => self.duration >= patience,
        }
    }
}
