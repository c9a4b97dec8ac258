//! Durations as Go's `time.ParseDuration` reads them and `Duration.String` writes them.

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

/// Units of Go durations, in nanoseconds.
const UNITS: [(&str, u64); 8] = [
    ("ns", 1),
    ("us", 1_000),
    ("µs", 1_000),
    ("μs", 1_000),
    ("ms", 1_000_000),
    ("s", 1_000_000_000),
    ("m", 60_000_000_000),
    ("h", 3_600_000_000_000),
];

/// Duration with a sign, such as `1h30m`, `-5s` or `0`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct GoDuration {
    /// True if it is below zero.
    pub is_negative: bool,
    /// Absolute value.
    pub length: Duration,
}

impl FromStr for GoDuration {
    type Err = GoDurationError;

    fn from_str(text: &str) -> Result<Self, GoDurationError> {
        let syntax = || GoDurationError::Syntax(text.to_owned());
        let too_long = || GoDurationError::TooLong(text.to_owned());
        let mut rest = match text.strip_prefix(['-', '+']).unwrap_or(text) {
            "" => return Err(syntax()),
            "0" => "",
            unsigned => unsigned,
        };
        let mut length = Duration::ZERO;
        while !rest.is_empty() {
            let (number, after) = split_number(rest).ok_or_else(syntax)?;
            let (unit, after) = split_unit(after);
            if unit.is_empty() {
                return Err(GoDurationError::MissingUnit(text.to_owned()));
            }
            let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
            if number == "." || fraction.contains('.') {
                return Err(syntax());
            }
            let Some((_, unit_nanos)) = UNITS.iter().find(|(name, _)| *name == unit) else {
                let unit = unit.to_owned();
                return Err(GoDurationError::UnknownUnit { unit, text: text.to_owned() });
            };
            let part = scaled(whole, fraction, *unit_nanos).ok_or_else(too_long)?;
            length = length.checked_add(part).ok_or_else(too_long)?;
            rest = after;
        }
        Ok(Self { is_negative: text.starts_with('-') && !length.is_zero(), length })
    }
}

pub(super) fn split_number(text: &str) -> Option<(&str, &str)> {
    let end = text.find(|c: char| !(c.is_ascii_digit() || c == '.')).unwrap_or(text.len());
    text.split_at_checked(end).filter(|(number, _)| !number.is_empty())
}

pub(super) fn split_unit(text: &str) -> (&str, &str) {
    let end = text.find(|c: char| c.is_ascii_digit() || c == '.').unwrap_or(text.len());
    text.split_at_checked(end).unwrap_or((text, ""))
}

/// Returns a decimal number times `unit_nanos`; `None` if that exceeds 64 bits of nanoseconds.
fn scaled(whole: &str, fraction: &str, unit_nanos: u64) -> Option<Duration> {
    let whole: u64 = if whole.is_empty() { 0 } else { whole.parse().ok()? };
    // From the last digit to the first, so that only the sum is rounded down.
    let digits = fraction.chars().rev().filter_map(|digit| digit.to_digit(10));
    let part = digits.fold(0, |part, digit| (part + u64::from(digit) * unit_nanos) / 10);
    whole.checked_mul(unit_nanos)?.checked_add(part).map(Duration::from_nanos)
}

/// Formats as Go does from one second up: `168h0m1s`, `-1m0s`, `0s`.
impl fmt::Display for GoDuration {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let sign = if self.is_negative { "-" } else { "" };
        let total = self.length.as_secs();
        let hours = total / 3600;
        let minutes = total / 60 % 60;
        let seconds = total % 60;
        let nanos = self.length.subsec_nanos();
        let mut fraction = String::new();
        if nanos > 0 {
            let digits = format!("{nanos:09}");
            fraction = format!(".{}", digits.trim_end_matches('0'));
        }
        match (hours, minutes) {
            (0, 0) => write!(f, "{sign}{seconds}{fraction}s"),
            (0, _) => write!(f, "{sign}{minutes}m{seconds}{fraction}s"),
            _ => write!(f, "{sign}{hours}h{minutes}m{seconds}{fraction}s"),
        }
    }
}

/// Error in a duration, in Go's wording. Each variant has the whole text.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum GoDurationError {
    /// A number is missing or malformed.
    #[error("time: invalid duration {0:?}")]
    Syntax(String),
    /// A number is too large.
    #[error("time: invalid duration {0:?}")]
    TooLong(String),
    /// The last number has no unit.
    #[error("time: missing unit in duration {0:?}")]
    MissingUnit(String),
    /// A unit is not one of Go's.
    #[error("time: unknown unit {unit:?} in duration {text:?}")]
    UnknownUnit {
        /// The unit.
        unit: String,
        /// The duration.
        text: String,
    },
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_are_parsed_and_formatted_as_in_go() {
        let shown = |text: &str| text.parse::<GoDuration>().map(|duration| duration.to_string());
        assert_eq!(shown("0.16666666666666667h").unwrap(), "10m0s");
        assert_eq!(shown("168h1s").unwrap(), "168h0m1s");
        assert_eq!(shown("200h").unwrap(), "200h0m0s");
        assert_eq!(shown("-1m").unwrap(), "-1m0s");
        assert_eq!(shown("0s").unwrap(), "0s");
        assert_eq!(shown("0").unwrap(), "0s");
        assert_eq!(shown("1.5h").unwrap(), "1h30m0s");
        assert_eq!(shown("abc").unwrap_err().to_string(), "time: invalid duration \"abc\"");
        assert!(shown("5").unwrap_err().to_string().contains("missing unit"));
        assert!(shown("5d").unwrap_err().to_string().contains("unknown unit"));
        assert!(shown("").is_err());
        assert!(shown("99999999999h").is_err());
    }
}
