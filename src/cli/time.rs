//! Times in requests and tables.

use std::time::Duration;

use hydrascale_core::types::Timestamp;
use time::OffsetDateTime;

pub(super) use hydrascale_net::clock::now;

use super::table::Cell;
use super::value::Value;

/// Converts a lifetime for a request. The replica computes the expiry, because the clock of this
/// host may be wrong.
pub(super) fn lifetime_ms(lifetime: Duration) -> u64 {
    u64::try_from(lifetime.as_millis()).unwrap_or(u64::MAX)
}

/// Returns the time in a member; `None` if it is absent or Go's zero time.
pub(super) fn of(value: &Value, name: &str) -> Option<Timestamp> {
    value
        .text(name)
        .parse()
        .ok()
        .filter(|time: &Timestamp| !time.is_go_zero())
}

/// Formats the time in a member as `2006-01-02 15:04:05` in UTC; empty if it is absent.
pub(super) fn shown(value: &Value, name: &str) -> String {
    of(value, name).map(format).unwrap_or_default()
}

/// Creates a cell for the expiry time in a member.
pub(super) fn expiry(value: &Value, name: &str, absent: &str) -> Cell {
    match of(value, name) {
        Some(at) => expiry_cell(at),
        None if value.text(name).is_empty() => absent.into(),
        None => Cell::status("0001-01-01 00:00:00", false),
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
    format!(
        "{} {:02}:{:02}:{:02}",
        time.date(),
        time.hour(),
        time.minute(),
        time.second()
    )
}
