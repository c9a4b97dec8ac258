//! Wall-clock time of the state machine: whole milliseconds since the Unix epoch.

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use serde::{Deserialize, Deserializer, Serialize, Serializer};
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

/// Milliseconds since the Unix epoch; the text form is RFC 3339 in UTC.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Timestamp(i64);

/// Error of parsing a text that is not an RFC 3339 time.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("invalid time {0:?}: expected RFC 3339, such as 2026-01-31T12:00:00Z")]
pub struct TimestampParseError(String);

impl Timestamp {
    /// Go's zero time, `0001-01-01T00:00:00Z`, which the protocol uses for "absent".
    pub const GO_ZERO: Self = Self(-62_135_596_800_000);

    /// Creates a time from milliseconds since the Unix epoch.
    pub const fn from_unix_ms(ms: i64) -> Self {
        Self(ms)
    }

    /// Returns the milliseconds since the Unix epoch.
    pub const fn unix_ms(self) -> i64 {
        self.0
    }

    /// Returns true if this is Go's zero time.
    pub fn is_go_zero(self) -> bool {
        self == Self::GO_ZERO
    }

    /// Returns this time plus `duration`, or the latest time if the sum is out of range.
    #[must_use]
    pub fn saturating_add(self, duration: Duration) -> Self {
        Self(self.0.saturating_add(i64::try_from(duration.as_millis()).unwrap_or(i64::MAX)))
    }

    /// Returns this time minus `duration`, or the earliest time if the difference is out of range.
    #[must_use]
    pub fn saturating_sub(self, duration: Duration) -> Self {
        Self(self.0.saturating_sub(i64::try_from(duration.as_millis()).unwrap_or(i64::MAX)))
    }

    /// Returns the time from `earlier` to this time, or zero if `earlier` is later.
    pub fn saturating_since(self, earlier: Self) -> Duration {
        Duration::from_millis(u64::try_from(self.0.saturating_sub(earlier.0)).unwrap_or(0))
    }

    /// Returns the nearest time in the years 1 to 9999. An offset can move a parsed time out of
    /// them, and RFC 3339 has no form for it in UTC.
    fn to_offset(self) -> OffsetDateTime {
        const END_OF_9999_MS: i64 = 253_402_300_799_999;
        let ms = self.0.clamp(Self::GO_ZERO.0, END_OF_9999_MS);
        OffsetDateTime::from_unix_timestamp_nanos(i128::from(ms) * 1_000_000)
            .unwrap_or(OffsetDateTime::UNIX_EPOCH)
    }
}

impl fmt::Display for Timestamp {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let text = self.to_offset().format(&Rfc3339).map_err(|_| fmt::Error)?;
        f.write_str(&text)
    }
}

impl FromStr for Timestamp {
    type Err = TimestampParseError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let parsed = OffsetDateTime::parse(text, &Rfc3339)
            .map_err(|_| TimestampParseError(text.chars().take(64).collect()))?;
        let ms = parsed.unix_timestamp_nanos().div_euclid(1_000_000);
        i64::try_from(ms)
            .map(Self)
            .map_err(|_| TimestampParseError(text.chars().take(64).collect()))
    }
}

impl Serialize for Timestamp {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for Timestamp {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = String::deserialize(deserializer)?;
        text.parse().map_err(serde::de::Error::custom)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn go_zero_and_offsets_parse_to_utc() {
        assert_eq!("0001-01-01T00:00:00Z".parse(), Ok(Timestamp::GO_ZERO));
        let logout: Timestamp = "1970-01-01T02:02:03+02:00".parse().unwrap();
        assert_eq!(logout.unix_ms(), 123_000);
        assert_eq!(logout.to_string(), "1970-01-01T00:02:03Z");
    }

    #[test]
    fn nonsense_names_the_input() {
        assert!("yesterday".parse::<Timestamp>().unwrap_err().to_string().contains("yesterday"));
    }
}
