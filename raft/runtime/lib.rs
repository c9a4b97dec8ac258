//! What the tasks of a replica share without depending on Raft: timers that expire together, rate
//! limits, and the text of an error for a log line.

pub mod rate;
pub mod timers;

use std::error::Error;

/// Formats an error and its causes on one line.
pub fn chain(error: &(dyn Error + 'static)) -> String {
    let mut text = error.to_string();
    let mut cause = error.source();
    while let Some(error) = cause {
        text.push_str(": ");
        text.push_str(&error.to_string());
        cause = error.source();
    }
    text
}
