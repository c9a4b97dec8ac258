//! Text form of durations.

mod go;
mod parse;

use std::time::Duration;

pub use self::go::{GoDuration, GoDurationError};
pub use self::parse::{DurationError, parse_go_duration, parse_prometheus_duration};

/// Formats a duration as users write it, such as `1h30m`. Audit records store this text.
pub fn format_duration(duration: Duration) -> String {
    const UNITS: [(&str, u128); 5] =
        [("d", 86_400_000), ("h", 3_600_000), ("m", 60_000), ("s", 1000), ("ms", 1)];
    let mut text = String::new();
    let mut rest = duration.as_millis();
    for (unit, ms) in UNITS {
        if rest >= ms {
            text += &format!("{}{unit}", rest / ms);
            rest %= ms;
        }
    }
    if text.is_empty() { "0s".to_owned() } else { text }
}
