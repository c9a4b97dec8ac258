//! Time with the precision of Go's `time.Time`.

use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::Timestamp;

/// Time in nanoseconds; the text form is RFC 3339 in UTC.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PreciseTime {
    time: Timestamp,
    /// Nanoseconds after `time`, less than a millisecond.
    nanos: u32,
}

impl PreciseTime {
    /// Creates a time within the millisecond `time`. Only the last six digits of `nanos` count.
    pub const fn new(time: Timestamp, nanos: u32) -> Self {
        let nanos = nanos % 1_000_000;
        Self { time, nanos }
    }
}

impl Serialize for PreciseTime {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        if self.nanos == 0 {
            return self.time.serialize(serializer);
        }
        let formatted = self.time.to_string();
        let text = formatted.trim_end_matches('Z');
        let (seconds, millis) = text.split_once('.').unwrap_or((text, ""));
        serializer.collect_str(&format_args!("{seconds}.{millis:0<3}{:06}Z", self.nanos))
    }
}

impl<'de> Deserialize<'de> for PreciseTime {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = String::deserialize(deserializer)?;
        let time = text.parse().map_err(serde::de::Error::custom)?;
        let (_, fraction) = text.split_once('.').unwrap_or_default();
        let digits = fraction
            .chars()
            .map_while(|character| character.to_digit(10))
            .chain(std::iter::repeat(0))
            .take(9);
        Ok(Self::new(time, digits.fold(0, |sum, digit| sum * 10 + digit)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nanoseconds_follow_the_milliseconds() {
        for (ms, nanos, text) in [
            (1000, 0, r#""1970-01-01T00:00:01Z""#),
            (1000, 7, r#""1970-01-01T00:00:01.000000007Z""#),
            (1500, 9_123_450, r#""1970-01-01T00:00:01.500123450Z""#),
        ] {
            let time = PreciseTime::new(Timestamp::from_unix_ms(ms), nanos);
            assert_eq!(serde_json::to_string(&time).unwrap(), text);
            assert_eq!(serde_json::from_str::<PreciseTime>(text).unwrap(), time);
        }
    }
}
