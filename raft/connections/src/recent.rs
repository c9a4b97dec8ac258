//! Bounded sets of sources that forget with time.

use std::collections::HashSet;
use std::time::Duration;

use tokio::time::Instant;

use crate::Source;

/// Minimum time for which an authenticated source stays preferred: a night.
const GENERATION: Duration = Duration::from_secs(16 * 3600);
/// Maximum number of sources in each of two generations, at about 30 bytes each.
const GENERATION_SOURCES_MAX: usize = 32_768;
/// Minimum time between two log lines about one source.
const LOG_INTERVAL: Duration = Duration::from_secs(60);
/// Maximum number of sources that are logged in that time, so that a flood does not fill the disk.
const LOGGED_SOURCES_MAX: usize = 1024;

/// Sources with a recent authenticated connection.
#[derive(Debug, Default)]
pub(crate) struct AuthenticatedSources {
    current: HashSet<Source>,
    previous: HashSet<Source>,
    current_since: Option<Instant>,
}

impl AuthenticatedSources {
    pub(crate) fn insert(&mut self, source: Source, now: Instant) {
        let age = now - *self.current_since.get_or_insert(now);
        if age >= GENERATION || self.current.len() >= GENERATION_SOURCES_MAX {
            self.previous = std::mem::take(&mut self.current);
            self.current_since = Some(now);
        }
        self.current.insert(source);
    }

    pub(crate) fn contains(&self, source: Source) -> bool {
        self.current.contains(&source) || self.previous.contains(&source)
    }
}

/// Sources that were logged in the current interval.
#[derive(Debug, Default)]
pub(crate) struct LoggedSources {
    sources: HashSet<Source>,
    since: Option<Instant>,
}

impl LoggedSources {
    /// Returns true if a line about `source` can be logged now.
    pub(crate) fn insert(&mut self, source: Source, now: Instant) -> bool {
        if self.since.is_none_or(|since| now - since >= LOG_INTERVAL) {
            self.sources.clear();
            self.since = Some(now);
        }
        self.sources.len() < LOGGED_SOURCES_MAX && self.sources.insert(source)
    }
}
