//! Changes that form one delta, and the time for which the feed collects them.

use std::time::Duration;

use hydrascale_state::Change;
use tokio::time::Instant;

/// Minimum time after a sent delta in which changes are batched into the next one, so that a burst
/// costs one frame per window; a single change is sent at once.
pub(super) const BATCH_WINDOW: Duration = Duration::from_millis(50);
/// Maximum of that time: it delays the revocation of access, and the start of streams.
const BATCH_WINDOW_MAX: Duration = Duration::from_millis(250);
/// Length of the window per open stream: about three times the cost of sending it a delta.
const WINDOW_PER_STREAM: Duration = Duration::from_micros(40);
/// Length of the window per open stream if a node has new paths: its traffic may be interrupted until
/// its peers have them. From 500 streams on, the usual window is shorter.
const PATH_WINDOW_PER_STREAM: Duration = Duration::from_micros(100);
/// Length of the window per changed node in the last delta. Many of them indicate a storm, in
/// which fewer states mean fewer encodings of the same peers.
const WINDOW_PER_NODE: Duration = Duration::from_millis(2);
/// Number of changed nodes in one window from which the changes count as a storm.
const STORM_NODES_MIN: usize = 3;
/// Time without a change at which a storm has ended: longer than the pause between two log entries
/// of reports.
const STORM_GAP: Duration = Duration::from_millis(100);
/// Time per open stream for which the routine changes of a storm are batched, and its maximum. With
/// shorter windows the deltas slow the storm down, and a longer storm needs more deltas.
const STORM_WINDOW_PER_STREAM: Duration = Duration::from_millis(20);
pub(super) const STORM_WINDOW_MAX: Duration = Duration::from_secs(1);

/// Changes that the next item contains.
#[derive(Default)]
pub(super) struct Batch {
    pub(super) change: Change,
    /// Number of new path reports.
    pub(super) reports: usize,
    /// True if anything may have changed.
    pub(super) reset: bool,
    /// True if a change is not routine ([`Change::is_routine`]).
    pub(super) is_urgent: bool,
    /// Time of the last change.
    pub(super) changed_at: Option<Instant>,
}

impl Batch {
    /// Estimates the number of changed nodes.
    pub(super) fn size(&self) -> usize {
        self.change.nodes.len().max(self.reports)
    }

    /// Returns the time until which further changes of a storm are awaited, if there is one.
    pub(super) fn storm_end(&self, start: Instant, streams: usize) -> Option<Instant> {
        let window = times(STORM_WINDOW_PER_STREAM, streams).min(STORM_WINDOW_MAX);
        let end = (self.changed_at? + STORM_GAP).min(start + window);
        let is_storm = self.size() >= STORM_NODES_MIN;
        (is_storm && !self.is_urgent && !self.reset).then_some(end)
    }
}

/// Times until which changes are batched after a delta.
#[derive(Clone, Copy)]
pub(super) struct Window {
    pub(super) end: Instant,
    /// End if a node has new paths.
    pub(super) end_for_paths: Instant,
}

impl Window {
    pub(super) fn after_delta(streams: usize, nodes: usize) -> Self {
        let now = Instant::now();
        let window = batch_window(streams, nodes);
        let for_paths = times(PATH_WINDOW_PER_STREAM, streams) + times(WINDOW_PER_NODE, nodes);
        Self { end: now + window, end_for_paths: now + for_paths.min(window) }
    }
}

/// Returns the time in which changes are batched after a delta of `nodes` to `streams`.
fn batch_window(streams: usize, nodes: usize) -> Duration {
    let window = times(WINDOW_PER_STREAM, streams) + times(WINDOW_PER_NODE, nodes);
    window.clamp(BATCH_WINDOW, BATCH_WINDOW_MAX)
}

fn times(each: Duration, count: usize) -> Duration {
    each.saturating_mul(u32::try_from(count).unwrap_or(u32::MAX))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_batch_window_grows_with_streams_and_changes_up_to_its_maximum() {
        assert_eq!(batch_window(500, 1), BATCH_WINDOW);
        assert_eq!(batch_window(3000, 1), Duration::from_millis(122));
        assert_eq!(batch_window(0, 100), Duration::from_millis(200));
        assert_eq!(batch_window(usize::MAX, usize::MAX), BATCH_WINDOW_MAX);
    }
}
