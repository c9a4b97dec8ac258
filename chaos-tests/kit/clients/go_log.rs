//! Recognizes log lines of the Go clients.

use std::time::Duration;

use crate::log::{Line, Log, Mark};

/// Largest number of map stream requests within [`LOOP_WINDOW`] of a healthy client. More mean that
/// the client discards the netmaps that it receives.
const STREAMS_PER_WINDOW_MAX: usize = 3;
const LOOP_WINDOW: Duration = Duration::from_secs(60);

/// Returns true for the log line of a map stream request.
pub fn stream_opened(line: &str) -> bool {
    line.contains("PollNetMap: stream=true")
}

/// Returns true for the log line of a netmap received on the map stream.
pub fn netmap_received(line: &str) -> bool {
    line.contains("mapRoutine: netmap received")
}

/// Returns true for the log line of a registration request.
pub fn registered(line: &str) -> bool {
    line.contains("RegisterReq: onode=")
}

/// Returns true for the log line that reports the use of a direct path to a peer.
pub fn direct_path_found(line: &str) -> bool {
    line.contains("magicsock: disco: node") && line.contains(" now using ")
}

/// Returns the first line of each window after `mark` in which the client requested more map
/// streams than a healthy one does. This is the only visible sign of a netmap that the client
/// cannot decode.
pub fn stream_loops(log: &Log, mark: Mark) -> Vec<Line> {
    let opened = log.lines_since(mark, stream_opened);
    let crowded = opened.windows(STREAMS_PER_WINDOW_MAX + 1).filter(|window| {
        let (Some(first), Some(last)) = (window.first(), window.last()) else {
            return false;
        };
        last.at - first.at < LOOP_WINDOW
    });
    crowded
        .filter_map(|window| window.first().cloned())
        .collect()
}
