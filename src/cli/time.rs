//! Times in requests and tables.

use std::time::Duration;

use anyhow::Context as _;
use hydrascale_config::parse_prometheus_duration;
use hydrascale_net::clock::now;
use hydrascale_types::Timestamp;
pub(super) use hydrascale_types::format_duration as duration;
use time::OffsetDateTime;

use crate::table::Cell;

/// Parses an age, or a time in RFC 3339 format.
pub(super) fn parse_past(text: &str) -> anyhow::Result<Timestamp> {
    match parse_prometheus_duration(text) {
        Ok(age) => Ok(now().saturating_sub(age).max(Timestamp::from_unix_ms(0))),
        Err(_) => text
            .parse()
            .ok()
            .context("use an age such as 30m, or a time such as 2027-01-31T09:30:00Z"),
    }
}

/// Converts a lifetime for a request. The replica computes the expiry, because the clock of this
/// host may be wrong.
pub(super) fn lifetime_ms(lifetime: Duration) -> u64 {
    u64::try_from(lifetime.as_millis()).unwrap_or(u64::MAX)
}

/// Formats a time as `2006-01-02 15:04:05` in UTC; empty if it is absent or Go's zero time.
pub(super) fn shown(at: impl Into<Option<Timestamp>>) -> String {
    let at = at.into().filter(|at| !at.is_go_zero());
    at.map(format).unwrap_or_default()
}

/// Formats an expiry time; `never` if there is none.
pub(super) fn or_never(at: Option<Timestamp>) -> String {
    let at = at.filter(|at| !at.is_go_zero());
    at.map_or_else(|| "never".to_owned(), format)
}

/// Creates a cell for an expiry time, with the text `absent` if there is none.
pub(super) fn expiry(at: Option<Timestamp>, absent: &str) -> Cell {
    match at {
        None => absent.into(),
        Some(at) if at.is_go_zero() => Cell::status("0001-01-01 00:00:00", false),
        Some(at) => expiry_cell(at),
    }
}

/// Creates a cell for an expiry time: green if it is in the future, red if it has passed.
pub(super) fn expiry_cell(at: Timestamp) -> Cell {
    Cell::status(format(at), at > now())
}

/// Formats a time as `2006-01-02 15:04:05` in UTC.
pub(super) fn format(at: Timestamp) -> String {
    let seconds = at.unix_ms().div_euclid(1000);
    let Ok(time) = OffsetDateTime::from_unix_timestamp(seconds) else {
        return at.to_string();
    };
    format!("{} {:02}:{:02}:{:02}", time.date(), time.hour(), time.minute(), time.second())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lifetime_is_shown_as_it_can_be_given() {
        for text in ["0s", "1h", "1h30m", "90d", "1d1s500ms"] {
            assert_eq!(duration(parse_prometheus_duration(text).unwrap()), text);
        }
    }
}
