//! Release numbers of the official client.

use std::fmt;

use serde::Serialize;

/// Release of the official client, such as 1.102.5.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub struct Release([u16; 3]);

impl Release {
    /// Parses `1.102`, `1.102.5`, or a reported version such as `1.102.5-t0a1b2c3d4`. Returns `None`
    /// for other texts, and for versions below 1.0, which other implementations report.
    pub fn parse(text: &str) -> Option<Self> {
        let mut numbers =
            text.split('-').next()?.split('.').map(|number| number.parse::<u16>().ok());
        let major = numbers.next()??;
        let minor = numbers.next()??;
        let patch = numbers.next().unwrap_or(Some(0))?;
        (major > 0 && numbers.next().is_none()).then_some(Self([major, minor, patch]))
    }

    /// Decodes the result of [`Self::to_number`]; `None` for any other number.
    pub fn from_number(number: u64) -> Option<Self> {
        let parts = [number >> 32, (number >> 16) & 0xffff, number & 0xffff];
        let [major, minor, patch] = parts.map(|part| u16::try_from(part).ok());
        Some(Self([major.filter(|major| *major > 0)?, minor?, patch?]))
    }

    /// Encodes the release with 16 bits for each part, so that a later release is a larger number.
    pub fn to_number(self) -> u64 {
        self.0.into_iter().fold(0, |number, part| (number << 16) | u64::from(part))
    }
}

impl fmt::Display for Release {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [major, minor, patch] = self.0;
        write!(f, "{major}.{minor}.{patch}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn releases_are_ordered_by_their_numbers() {
        let texts = ["1.98", "1.98.3-dev20260101", "1.98.10", "1.102.5-t0a-g1b", "2.0"];
        let releases = texts.map(|text| Release::parse(text).unwrap());
        assert!(releases.is_sorted_by(|one, other| one < other));
        assert_eq!(releases[0].to_string(), "1.98.0");
        for text in ["", "1", "1.", "1.x", "v1.98", "1.2.3.4", "0.3.1", "1.70000"] {
            assert_eq!(Release::parse(text), None, "{text}");
        }
    }
}
