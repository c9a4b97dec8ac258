//! Times in arguments, requests and tables.

use std::time::Duration;

use anyhow::{Context as _, bail, ensure};
pub(super) use hydrascale_api_types::readable::format_time as format;
use hydrascale_net::clock::now;
pub(super) use hydrascale_types::format_duration as duration;
use hydrascale_types::{DurationError, Timestamp, parse_go_duration, parse_prometheus_duration};
use jiff::tz::TimeZone;

use crate::table::Cell;

/// End of every printed time. An argument without it is a local time.
pub(super) const ZONE: &str = " UTC";

/// Parses a duration such as `30d`, `1h30m` or `1.5h`. Only `0` needs no unit.
pub(super) fn parse_duration(text: &str) -> Result<Duration, DurationError> {
    if text.trim().ends_with(|last: char| last.is_ascii_digit()) {
        return parse_prometheus_duration(text);
    }
    parse_duration_or_nanos(text)
}

/// Like [`parse_duration`], but reads a number without a unit as nanoseconds.
pub(super) fn parse_duration_or_nanos(text: &str) -> Result<Duration, DurationError> {
    parse_prometheus_duration(text).or_else(|error| parse_go_duration(text).map_err(|_| error))
}

/// Parses RFC 3339, a time as tables print it, or a date with an optional time of day in the zone of
/// this host.
fn parse_date(text: &str) -> anyhow::Result<Timestamp> {
    parse_date_in(text, || match (TimeZone::try_system(), std::env::var("TZ")) {
        (Ok(zone), _) => Ok(zone),
        (Err(_), Ok(name)) => {
            bail!("the time zone TZ={name} is unknown; add an offset, as in 2027-01-31T09:30+01:00")
        }
        // Containers often have no zone.
        (Err(_), Err(_)) => Ok(TimeZone::UTC),
    })
}

fn parse_date_in(
    text: &str,
    local_zone: impl FnOnce() -> anyhow::Result<TimeZone>,
) -> anyhow::Result<Timestamp> {
    let text = text.trim().to_uppercase();
    let (text, is_utc) =
        text.strip_suffix(ZONE).map_or((text.as_str(), false), |rest| (rest, true));
    let text = text.replacen(' ', "T", 1).replace(' ', "");
    let with_seconds = text
        .split_at_checked("2027-01-31T09:30".len())
        .map(|(minute, zone)| format!("{minute}:00{zone}"));
    let parse = |complete: String| complete.parse::<Timestamp>().ok();
    if let Some(at) = [text.clone()].into_iter().chain(with_seconds).find_map(parse) {
        return Ok(at);
    }
    let in_utc = ["Z", ":00Z", "T00:00:00Z"]
        .into_iter()
        .find_map(|omitted| parse(format!("{text}{omitted}")))
        .context(
            "use a duration such as 30d, a date such as 2027-01-31, or a time such as \
             2027-01-31T09:30:00Z",
        )?;
    if is_utc {
        return Ok(in_utc);
    }
    let on_clock = jiff::Timestamp::from_millisecond(in_utc.unix_ms()).ok();
    let on_clock = TimeZone::UTC.to_datetime(on_clock.context("the date is too far away")?);
    let at = local_zone()?.to_ambiguous_timestamp(on_clock).unambiguous().ok().context(
        "the local clock skips or repeats this time; add an offset, as in 2027-01-31T09:30+01:00",
    )?;
    Ok(Timestamp::from_unix_ms(at.as_millisecond()))
}

/// Like [`parse_past`], for the start of a period that ends now.
pub(super) fn parse_start(text: &str) -> anyhow::Result<Timestamp> {
    let (start, now) = (parse_past(text)?, now());
    ensure!(start <= now, "{} is in the future: it is now {}", format(start), format(now));
    Ok(start)
}

/// Spells out a duration that has only minutes, because people also write `6m` for months.
pub(super) fn spell_minutes(text: &str) -> Option<String> {
    let count: u32 = text.trim().strip_suffix('m')?.parse().ok()?;
    let plural = if count == 1 { "" } else { "s" };
    (count > 0).then(|| format!("{count} minute{plural}"))
}

/// Parses a date, or a duration that is counted back from now.
pub(super) fn parse_past(text: &str) -> anyhow::Result<Timestamp> {
    match parse_duration(text) {
        Ok(age) => Ok(now().saturating_sub(age).max(Timestamp::from_unix_ms(0))),
        Err(_) => parse_date(text),
    }
}

/// Parses a date, or a duration that is counted forward from now.
pub(super) fn parse_future(text: &str) -> anyhow::Result<Timestamp> {
    let Ok(delay) = parse_duration(text) else { return parse_date(text) };
    // In the settings, 0 means "never".
    ensure!(!delay.is_zero(), "the duration must be greater than zero");
    Ok(now().saturating_add(delay))
}

/// Parses a duration, or the date on which it began.
pub(super) fn parse_age(text: &str) -> anyhow::Result<Duration> {
    parse_duration(text)
        .or_else(|_| interval(parse_date(text)?, now()).context("the date must be in the past"))
}

/// Parses a duration, or the date on which it ends.
pub(super) fn parse_lifetime(text: &str) -> anyhow::Result<Duration> {
    parse_duration(text)
        .or_else(|_| interval(now(), parse_date(text)?).context("the date must be in the future"))
}

/// Returns the time from `start` to `end`, rounded up to seconds; `None` unless `end` is later.
fn interval(start: Timestamp, end: Timestamp) -> Option<Duration> {
    let seconds = lifetime_ms(end.saturating_since(start)).div_ceil(1000);
    (seconds > 0).then_some(Duration::from_secs(seconds))
}

/// Converts a lifetime for a request. The replica computes the expiry, because the clock of this
/// host may be wrong.
pub(super) fn lifetime_ms(lifetime: Duration) -> u64 {
    u64::try_from(lifetime.as_millis()).unwrap_or(u64::MAX)
}

/// Formats a measured time. From one second on, it omits the milliseconds.
pub(super) fn age(ms: u64) -> String {
    if ms < 1000 { format!("{ms} ms") } else { duration(Duration::from_secs(ms / 1000)) }
}

/// Returns a warning if a new key has no lifetime. In the settings, 0 means "never" instead.
pub(super) fn zero_lifetime_warning(lifetime: Duration) -> Option<String> {
    let text = "the key has already expired, because --expiration is 0; create another with a \
                lifetime such as 90d";
    lifetime.is_zero().then(|| text.to_owned())
}

/// Formats a time as `2006-01-02 15:04:05 UTC`; empty if it is absent or Go's zero time.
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
        Some(at) if at.is_go_zero() => Cell::status("0001-01-01 00:00:00 UTC", false),
        Some(at) => expiry_cell(at),
    }
}

/// Creates a cell for an expiry time: green if it is in the future, red if it has passed.
pub(super) fn expiry_cell(at: Timestamp) -> Cell {
    Cell::status(format(at), at > now())
}

/// Returns true if `text` is a time as tables print it.
pub(super) fn is_formatted(text: &str) -> bool {
    text.bytes()
        .map(|byte| if byte.is_ascii_digit() { b'0' } else { byte })
        .eq(*b"0000-00-00 00:00:00 UTC")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_number_without_a_unit_is_refused() {
        for text in ["30", "+30", "30 ", "20270131"] {
            assert!(parse_future(text).is_err() && parse_lifetime(text).is_err(), "{text}");
            assert!(parse_past(text).is_err() && parse_age(text).is_err(), "{text}");
        }
        assert_eq!(parse_duration("0").unwrap(), Duration::ZERO);
    }

    fn in_berlin(text: &str) -> anyhow::Result<String> {
        parse_date_in(text, || Ok(TimeZone::posix("CET-1CEST,M3.5.0,M10.5.0/3")?)).map(format)
    }

    #[test]
    fn a_date_without_a_zone_is_local() {
        for (text, expected) in [
            ("2026-12-29", "2026-12-28 23:00:00 UTC"),
            ("2026-12-29 09:30", "2026-12-29 08:30:00 UTC"),
            ("2026-07-29 09:30:15", "2026-07-29 07:30:15 UTC"),
            ("2026-12-29 09:30 utc", "2026-12-29 09:30:00 UTC"),
            ("2026-12-29 09:30 +02:00", "2026-12-29 07:30:00 UTC"),
            ("2026-12-29T09:30:00Z", "2026-12-29 09:30:00 UTC"),
        ] {
            assert_eq!(in_berlin(text).unwrap(), expected, "{text}");
            assert_eq!(in_berlin(expected).unwrap(), expected);
        }
    }

    #[test]
    fn a_local_time_at_a_change_of_the_clock_is_refused() {
        for text in ["2026-03-29 02:30", "2026-10-25 02:30"] {
            assert!(in_berlin(text).unwrap_err().to_string().contains("add an offset"), "{text}");
        }
    }

    #[test]
    fn a_time_in_the_wrong_direction_is_refused() {
        assert!(parse_lifetime("2001-01-01").unwrap_err().to_string().contains("future"));
        assert!(parse_age("2999-01-01").unwrap_err().to_string().contains("past"));
        assert!(
            parse_start("2999-01-01").unwrap_err().to_string().contains("UTC is in the future")
        );
        assert!(parse_future("0").unwrap_err().to_string().contains("zero"));
    }

    #[test]
    fn a_lifetime_is_shown_as_it_can_be_given() {
        for text in ["0s", "1h", "1h30m", "90d", "1d1s500ms"] {
            assert_eq!(duration(parse_prometheus_duration(text).unwrap()), text);
        }
    }
}
