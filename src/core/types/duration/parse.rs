//! Durations in settings and arguments, in the formats of Go (`1h30m`) and Prometheus (`180d`).

use std::time::Duration;

use super::go::{GoDuration, GoDurationError, split_number, split_unit};

/// Error of a duration parser.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DurationError {
    /// The text is empty or has no number where one is expected.
    #[error("is not a duration; use a value such as {0}")]
    Syntax(&'static str),
    /// A number has no unit or an unknown one.
    #[error("needs a valid unit after each number; use a value such as {0}")]
    Unit(&'static str),
    /// The duration is negative.
    #[error("must not be negative")]
    Negative,
    /// The duration exceeds the range of the type.
    #[error("is too long")]
    TooLong,
}

const GO_EXAMPLE: &str = "30s, 10m or 1h30m";
const PROMETHEUS_EXAMPLE: &str = "1h30m, 90d or 1y";

/// Units of Prometheus durations in milliseconds, in the order in which they must appear.
const PROMETHEUS_UNITS: [(&str, u64); 7] = [
    ("y", 365 * 86_400_000),
    ("w", 7 * 86_400_000),
    ("d", 86_400_000),
    ("h", 3_600_000),
    ("m", 60_000),
    ("s", 1_000),
    ("ms", 1),
];

/// Parses a Go duration: numbers with units `ns us ms s m h`; a bare whole number means
/// nanoseconds, and a bare sign zero.
///
/// # Errors
/// The text is not a valid duration, or the duration is negative.
pub fn parse_go_duration(text: &str) -> Result<Duration, DurationError> {
    let text = text.trim();
    if let Some(rest) = text.strip_prefix('-') {
        return match parse_go_duration(rest)? {
            Duration::ZERO => Ok(Duration::ZERO),
            _ => Err(DurationError::Negative),
        };
    }
    if text == "+" {
        return Ok(Duration::ZERO);
    }
    if let Ok(nanos) = text.strip_prefix('+').unwrap_or(text).parse::<u64>() {
        return Ok(Duration::from_nanos(nanos));
    }
    match text.parse::<GoDuration>() {
        Ok(duration) => Ok(duration.length),
        Err(GoDurationError::Syntax(_)) => Err(DurationError::Syntax(GO_EXAMPLE)),
        Err(GoDurationError::MissingUnit(_) | GoDurationError::UnknownUnit { .. }) => {
            Err(DurationError::Unit(GO_EXAMPLE))
        }
        Err(GoDurationError::TooLong(_)) => Err(DurationError::TooLong),
    }
}

/// Parses a Prometheus duration: whole numbers with units `y w d h m s ms`, largest first; `0`
/// alone is allowed. A year has 365 days.
///
/// # Errors
/// The text is not a valid duration.
pub fn parse_prometheus_duration(text: &str) -> Result<Duration, DurationError> {
    let text = text.trim();
    if text == "0" {
        return Ok(Duration::ZERO);
    }
    if text.starts_with('-') {
        return Err(DurationError::Negative);
    }
    let mut rest = text;
    let mut total_ms = 0_u64;
    let mut position = 0;
    while !rest.is_empty() {
        let (number, after) =
            split_number(rest).ok_or(DurationError::Syntax(PROMETHEUS_EXAMPLE))?;
        let (unit, after) = split_unit(after);
        let offset = PROMETHEUS_UNITS
            .iter()
            .skip(position)
            .position(|(name, _)| *name == unit)
            .ok_or(DurationError::Unit(PROMETHEUS_EXAMPLE))?;
        let (_, unit_ms) = PROMETHEUS_UNITS[position + offset];
        position += offset + 1;
        let number: u64 = number.parse().map_err(|_| DurationError::Syntax(PROMETHEUS_EXAMPLE))?;
        total_ms = number
            .checked_mul(unit_ms)
            .and_then(|part| total_ms.checked_add(part))
            .ok_or(DurationError::TooLong)?;
        rest = after;
    }
    if text.is_empty() {
        return Err(DurationError::Syntax(PROMETHEUS_EXAMPLE));
    }
    Ok(Duration::from_millis(total_ms))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn go_durations_read_as_in_go() {
        for (text, nanos) in [
            ("0", 0),
            ("30m", 1_800_000_000_000),
            ("1h30m", 5_400_000_000_000),
            ("1.5h", 5_400_000_000_000),
            (".5s", 500_000_000),
            ("100ms", 100_000_000),
            ("5µs", 5_000),
            ("800", 800),
        ] {
            assert_eq!(parse_go_duration(text), Ok(Duration::from_nanos(nanos)), "{text}");
        }
    }

    #[test]
    fn go_durations_know_no_days_and_no_negatives() {
        assert_eq!(parse_go_duration("180d"), Err(DurationError::Unit(GO_EXAMPLE)));
        assert_eq!(parse_go_duration("-5s"), Err(DurationError::Negative));
        assert_eq!(parse_go_duration(""), Err(DurationError::Syntax(GO_EXAMPLE)));
        assert_eq!(parse_go_duration("99999999999h"), Err(DurationError::TooLong));
    }

    #[test]
    fn prometheus_durations_go_from_years_to_milliseconds() {
        let day = 86_400;
        for (text, secs) in
            [("0", 0), ("180d", 180 * day), ("1y2w", 379 * day), ("1h30m", 5_400), ("90s", 90)]
        {
            assert_eq!(parse_prometheus_duration(text), Ok(Duration::from_secs(secs)), "{text}");
        }
        assert!(parse_prometheus_duration("30m1h").is_err());
        assert!(parse_prometheus_duration("1.5h").is_err());
        assert!(parse_prometheus_duration("12").is_err());
    }

    proptest::proptest! {
        #[test]
        fn no_text_panics_either_parser(text in "\\PC{0,40}") {
            let _ = parse_go_duration(&text);
            let _ = parse_prometheus_duration(&text);
        }
    }
}
