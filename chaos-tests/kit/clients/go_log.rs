//! Recognizes log lines of the Go clients.

use std::time::Duration;

use anyhow::{Result, ensure};

use crate::log::{Log, Mark};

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
pub(super) fn registered(line: &str) -> bool {
    line.contains("RegisterReq: onode=")
}

/// Returns true for the log line that reports the use of a direct path to a peer.
pub fn direct_path_found(line: &str) -> bool {
    line.contains("magicsock: disco: node") && line.contains(" now using ")
}

/// Checks that the client has not requested more map streams after `mark` than a healthy one does.
/// This is the only visible sign of a netmap that the client cannot decode.
pub fn check_no_stream_loop(log: &Log, mark: Mark) -> Result<()> {
    let opened = log.lines_since(mark, stream_opened);
    let mut windows = opened.windows(STREAMS_PER_WINDOW_MAX + 1);
    ensure!(
        windows.all(|window| window[STREAMS_PER_WINDOW_MAX].at - window[0].at >= LOOP_WINDOW),
        "a client requests map streams in a loop: see {}",
        log.path().display()
    );
    Ok(())
}
